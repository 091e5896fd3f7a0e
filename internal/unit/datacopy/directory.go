package datacopy

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// anySet is a set of any kind of units.
type anySet = agent.Set[json.RawMessage]

// directory is the directory that an ID names, as it was read.
type directory struct {
	agentapi.DataDirectory
	lease  *coordinationv1.Lease
	record *agentapi.DataRecord
	place  *agentapi.DataCopy // nil if the record has only other directories of the owner
}

func unknownID(id string) error { return fmt.Errorf(`no directory has the ID %q: see "data list"`, id) }

// lookUp reads the record of the owner in an ID. It returns nil if there is none.
func lookUp(ctx context.Context, c client.Client, id string) (*directory, error) {
	if !IsID(id) {
		return nil, unknownID(id)
	}
	owner, generation, _ := strings.Cut(id, "-")
	lease, err := client.For(c, kind.Lease).Get(ctx, agentapi.LeaseNamespace, agentapi.DataLeaseOf(owner))
	if err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	d := &directory{lease: lease, record: agentapi.DataRecordOf(lease)}
	if d.record == nil {
		return nil, nil
	}
	d.Owner = d.record.Owner
	d.Generation, _ = strconv.ParseInt(generation, 10, 64) // IsID has checked it
	d.place = d.record.Find(d.Generation)
	return d, nil
}

// holders are the objects that the record of a directory names.
type holders struct {
	agentapi.DataHolders
	unit    kind.Instance // nil unless HasUnit
	status  *agent.UnitStatus
	ordered bool // the data outlives the deletion of its unit and its set
}

func (p Pool) holdersOf(ctx context.Context, record *agentapi.DataRecord) (h holders, _ error) {
	owner := record.Owner
	declared, err := p.declared(owner.Resource)
	if err != nil {
		return h, err
	}
	unit, status, err := p.read(ctx, Unit{Kind: declared.Kind.Kind(), Namespace: owner.Namespace, Name: owner.Name})
	if client.IgnoreNotFound(err) != nil {
		return h, err
	}
	if err == nil && ownerOf(owner.Resource, unit, status) == owner {
		h.HasUnit, h.unit, h.status = true, unit, status
	}
	set, err := p.readSet(ctx, declared, owner.Namespace, record.Set().Name)
	if err != nil {
		return h, err
	}
	h.HasSet = set.UID != "" && set.UID == record.Set().UID
	if h.HasSet && set.UID == owner.UID {
		h.Replicas = int(*cmp.Or(set.Spec.Replicas, new(int32(1))))
	}
	perAgent := record.PerAgent != nil || record.Claimed || (h.HasSet && set.Spec.PerAgent)
	h.ordered = owner.Member && !perAgent
	return h, nil
}

// ownerOf returns the owner of a unit's data, even before the unit's status shows it.
func ownerOf(resource string, unit kind.Instance, s *agent.UnitStatus) agentapi.DataOwner {
	set := types.UID(unit.GetAnnotations()[agentapi.MemberAnnotation])
	if data := s.Data(); data != nil {
		set = data.Set
	}
	return agentapi.DataOwnerOf(resource, unit, set)
}

// readSet returns a zero set if there is none with the name.
func (p Pool) readSet(ctx context.Context, declared agent.Units[kind.Instance], namespace, name string) (*anySet, error) {
	set := &anySet{}
	if declared.Sets == nil || name == "" {
		return set, nil
	}
	obj, err := client.For(p.Client, kind.Untyped(declared.Sets)).Get(ctx, namespace, name)
	if err != nil {
		return set, client.IgnoreNotFound(err)
	}
	text, err := json.Marshal(obj)
	if err != nil {
		return nil, err
	}
	return set, json.Unmarshal(text, set)
}

// MachineIsGone reports whether no agent would get an order about a directory on a machine, whose ID may be unknown.
func (p Pool) MachineIsGone(ctx context.Context, agentName, machine string) (bool, error) {
	id := agentapi.ID{Resource: p.Agents.String(), Name: agentName}
	lease, err := client.For(p.Client, kind.Lease).Get(ctx, agentapi.LeaseNamespace, id.Lease())
	if err != nil {
		return true, client.IgnoreNotFound(err)
	}
	return lease.Spec.RenewTime != nil && machine != "" && machine != lease.Annotations[agentapi.MachineAnnotation], nil
}
