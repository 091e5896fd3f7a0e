package restores

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/lastingdata"
	"github.com/keelson-dev/keelson/internal/unit/matching"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// unit is a version of a unit, from the store or from an agent. It is read-only.
type unit struct {
	kind.Instance
	kind   *unitKind
	status *agent.UnitStatus
	needs  agent.Needs
}

type unitKind struct {
	*lastingdata.Keeper
	versions map[string]*kind.Kind // by apiVersion
}

// decode converts a unit from the version of an agent's runner to the storage version.
func (k *unitKind) decode(ctx context.Context, data []byte) (kind.Instance, error) {
	var head struct{ APIVersion string }
	if err := json.Unmarshal(data, &head); err != nil {
		return nil, err
	}
	version := k.versions[head.APIVersion]
	if version == nil {
		return nil, fmt.Errorf("%s have no version %.100q", k.Units.Plural, head.APIVersion)
	}
	obj := version.New()
	if err := json.Unmarshal(data, obj); err != nil {
		return nil, err
	}
	return version.ToStored(ctx, obj)
}

func (k *unitKind) wrap(obj kind.Instance) *unit {
	needs, _ := k.Needs(obj) // the scheduler reports a panic
	return &unit{obj, k, k.Status(obj), needs}
}

// get returns nil if there is no such unit.
func (k *unitKind) get(ctx context.Context, namespace, name string) (*unit, error) {
	obj, err := client.For(k.Client, kind.Untyped(k.Units)).Get(ctx, namespace, name)
	if err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	return k.wrap(obj), nil
}

// withOwnFieldsOf returns a copy of a unit whose status has the application's own fields as an agent has reported them. They are a part of
// a result, and a run that continues would not write them again.
func (u *unit) withOwnFieldsOf(reported kind.Instance) kind.Instance {
	next := u.kind.Units.Copy(u.Instance)
	statusOf(next).Set(statusOf(reported))
	*u.kind.Status(next) = *u.status
	return next
}

// statusOf returns a unit's whole status, of which agent.UnitStatus may be only a part.
func statusOf(unit kind.Instance) reflect.Value {
	return reflect.ValueOf(unit).Elem().FieldByName("Status")
}

func (u *unit) name() string {
	return u.kind.Units.Singular + " " + controller.KeyOf(u.Instance).String()
}
func (u *unit) binding() string  { return agentapi.BindingID(u.GetUID(), u.status.Fence) }
func (u *unit) claim() string    { return u.GetLabels()[agentapi.ClaimLabel] }
func (u *unit) template() string { return u.GetLabels()[agentapi.RevisionLabel] }
func (u *unit) ordered() bool {
	return u.setUID() != "" && u.GetAnnotations()[agentapi.MemberAnnotation] != ""
}
func (u *unit) active() bool { return !u.unwanted() && unitstatus.Is(u.status, unitstate.Active) }

func (u *unit) unwanted() bool {
	return u.GetDeletionTimestamp() != nil || u.needs.Canceled || u.needs.Suspended || u.status.Ended()
}

func (u *unit) revision() int64 {
	revision, _ := strconv.ParseInt(u.GetResourceVersion(), 10, 64) // without a revision, it counts as the oldest
	return revision
}

// pinnedTo ignores a pin that only the machine's report of its data has caused: the store must know that the unit has last run there.
func (u *unit) pinnedTo(agentName string) bool {
	data, stop := u.status.Data(), u.status.LastStop()
	return data != nil && data.Pinned && data.Agent == agentName && stop != nil && stop.Agent == agentName
}

func (u *unit) setUID() types.UID { return u.kind.SetUID(u.Instance) }

// readSet returns nil unless the unit has a set that exists.
func (u *unit) readSet(ctx context.Context) (kind.Instance, error) {
	if u.setUID() == "" {
		return nil, nil
	}
	return u.kind.ReadSet(ctx, u.GetNamespace(), controller.OwnerOf(u.Instance).Name, u.setUID())
}

func (u *unit) inSetOf(other *unit) bool { return u.setUID() != "" && u.setUID() == other.setUID() }

// replaces reports whether two units of a machine have the same name, or the same place in a perAgent set. Only those can share data.
func (u *unit) replaces(other *unit) bool {
	return (u.kind == other.kind && u.name() == other.name()) || (u.inSetOf(other) && u.kind.PerAgent(u.Instance))
}

func (u *unit) holding() matching.Holding {
	return matching.Holding{Resources: u.needs.Resources, Devices: unitstatus.Extended(u.status).Devices}
}

func (u *unit) sharesDevice(other *unit) bool {
	for resource, ids := range u.holding().Devices {
		if slices.ContainsFunc(other.status.Devices(resource), func(id string) bool { return slices.Contains(ids, id) }) {
			return true
		}
	}
	return false
}
