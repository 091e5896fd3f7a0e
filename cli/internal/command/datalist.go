package command

import (
	"cmp"
	"context"
	"slices"

	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// dataDirectory is one directory of lasting data.
type dataDirectory struct {
	ID          string             `json:"id"`
	Agent       string             `json:"agent"`
	Owner       agentapi.DataOwner `json:"owner"`
	State       string             `json:"state"`
	Unavailable string             `json:"unavailable,omitempty"`
	Reason      string             `json:"reason,omitempty"` // see agent.DataStatus
	Size        agentapi.DataSize  `json:"size"`             // see addSizes

	generation int64
	machine    string
	perAgent   bool
	standalone bool // its unit exists and has no set, as after a deletion with --cascade orphan
	doomed     bool // its unit was deleted, so its removal is about to be ordered
	lease      *coordinationv1.Lease
}

func (d dataDirectory) describeOwner() string { return printable(d.Owner.Describe()) }

func (d dataDirectory) describeState() string {
	if d.State == agentapi.DataOwned && d.Reason != "" {
		return d.State + " (" + printable(d.Reason) + ")"
	}
	return d.State
}

// dataOwners are the owners of one kind that exist.
type dataOwners struct {
	units    map[agentapi.DataOwner]agent.DataStatus
	replicas map[types.UID]int // of each set
	perAgent map[types.UID]bool

	standalone map[agentapi.DataOwner]bool
}

// dataDirectories returns the data of the application's kinds. It fails unless it can determine for each directory whether it is owned.
func (r *remote) dataDirectories(ctx context.Context) ([]dataDirectory, error) {
	records := client.Labels(labels.SelectorFromSet(labels.Set{agentapi.DataLabel: "true"}))
	page, err := client.For(r.client, kind.Lease).List(ctx, client.InNamespace(agentapi.LeaseNamespace), records)
	if err != nil {
		return nil, err
	}
	dirs := []dataDirectory{}
	for _, declared := range r.declaredKinds() {
		var owners *dataOwners
		for _, lease := range page.Items {
			record := agentapi.DataRecordOf(lease)
			if record == nil || record.Owner.Resource != declared.Kind.Kind().String() {
				continue
			}
			if owners == nil {
				if owners, err = r.dataOwners(ctx, declared); err != nil {
					return nil, err
				}
			}
			dirs = append(dirs, directoriesOf(record, lease, owners)...)
		}
	}
	slices.SortStableFunc(dirs, func(a, b dataDirectory) int {
		return cmp.Or(cmp.Compare(a.Owner.Namespace, b.Owner.Namespace), cmp.Compare(a.Owner.Name, b.Owner.Name))
	})
	return dirs, nil
}

func directoriesOf(record *agentapi.DataRecord, lease *coordinationv1.Lease, owners *dataOwners) (dirs []dataDirectory) {
	data, hasUnit := owners.units[record.Owner]
	_, hasSet := owners.replicas[record.Set().UID]
	holders := agentapi.DataHolders{HasUnit: hasUnit, HasSet: hasSet, Replicas: owners.replicas[record.Owner.UID]}
	goesWithUnit := record.Existed && record.Set().UID == ""
	if goesWithUnit && record.ReplicaOf != nil {
		_, goesWithUnit = owners.replicas[record.ReplicaOf.UID]
	}
	for _, c := range record.Copies {
		id := agentapi.DataDirectory{Owner: record.Owner, Generation: c.Generation}.Name()
		d := dataDirectory{ID: id, Agent: c.Agent, Owner: record.Owner, generation: c.Generation, lease: lease}
		d.machine, d.perAgent = c.Machine, record.PerAgent != nil || record.Claimed || owners.perAgent[record.Owner.UID]
		d.standalone, d.doomed = owners.standalone[record.Owner], goesWithUnit && !hasUnit && !c.Stray
		if d.State = record.StateOf(c, holders); d.State == agentapi.DataOwned || d.State == agentapi.DataMissing {
			d.Unavailable, d.Reason = data.Unavailable, data.Reason
		}
		dirs = append(dirs, d)
	}
	return dirs
}

func (r *remote) dataOwners(ctx context.Context, declared agent.Units[kind.Instance]) (*dataOwners, error) {
	units, err := r.listUnits(ctx, declared)
	if err != nil {
		return nil, err
	}
	o := &dataOwners{units: map[agentapi.DataOwner]agent.DataStatus{}, replicas: map[types.UID]int{}, perAgent: map[types.UID]bool{}}
	o.standalone = map[agentapi.DataOwner]bool{}
	for _, u := range units {
		data := dataOf(u.object, u.status)
		owner := agentapi.DataOwnerOf(declared.Kind.Kind().String(), u.object, data.Set)
		o.units[owner], o.standalone[owner] = *data, controller.OwnerOf(u.object) == nil
	}
	if declared.Sets == nil {
		return o, nil
	}
	sets, err := client.For(r.client, kind.Untyped(declared.Sets)).List(ctx)
	for _, obj := range sets.Items {
		set, err := asAnySet(obj)
		if err != nil {
			return nil, err
		}
		o.replicas[obj.GetUID()] = int(*cmp.Or(set.Spec.Replicas, new(int32(1))))
		o.perAgent[obj.GetUID()] = set.Spec.PerAgent
	}
	return o, err
}

// dataOf returns the data in a unit's status, or the data that the status will first show.
func dataOf(unit kind.Instance, s *agent.UnitStatus) *agent.DataStatus {
	return cmp.Or(s.Data(), &agent.DataStatus{Set: types.UID(unit.GetAnnotations()[agentapi.MemberAnnotation])})
}
