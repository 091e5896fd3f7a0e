package lastingdata

import (
	"context"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// The data of an idle replica is disposable only if its set says so, by spec.spare or agentapi.DisposableDataAnnotation. The unit does not
// show that. So the data controller and a binding read the set, and everything else follows agent.DataStatus.Pinned.

// isReplica reports whether a unit is one of the interchangeable units of a set.
func (d *Keeper) isReplica(unit kind.Instance) bool {
	return d.InSet(unit) && agent.Index(unit) < 0 && !d.PerAgent(unit) && !d.dataOwner(unit).Member
}

// alwaysPins reports whether a unit must stay with its data, whatever its set says.
func (d *Keeper) alwaysPins(unit kind.Instance, needs *agent.Needs) bool {
	return !d.isReplica(unit) || needs.Busy || claimed(unit)
}

// dataPins reports whether a unit must stay with its data, as far as its object shows.
func (d *Keeper) dataPins(unit kind.Instance, needs *agent.Needs) bool {
	data := d.Status(unit).Data()
	return d.alwaysPins(unit, needs) || (data != nil && data.Pinned)
}

// decidePin reports whether a unit must stay with its data, and updates DataRecord.ReplicaOf. The caller may write the record.
func (d *Keeper) decidePin(ctx context.Context, unit kind.Instance, needs *agent.Needs, record *dataRecord) (bool, error) {
	if !d.isReplica(unit) || claimed(unit) {
		record.ReplicaOf = nil
		return true, nil
	}
	owner := controller.OwnerOf(unit)
	set, err := client.For(d.Client, kind.Untyped(d.Sets.Kind())).Get(ctx, unit.GetNamespace(), owner.Name, client.Cached())
	if err != nil || set.GetUID() != owner.UID { // the cache may be behind
		set, err = d.ReadSet(ctx, unit.GetNamespace(), owner.Name, owner.UID)
	}
	switch {
	case set == nil: // its deletion changes nothing
		return d.dataPins(unit, needs), err
	case unitset.PinsReplicas(set):
		record.ReplicaOf = &agentapi.DataSet{Name: owner.Name, UID: owner.UID}
		return true, nil
	}
	record.ReplicaOf = nil
	return needs.Busy, nil
}

// outlivesSet reports whether a deleted unit has gone with a set whose data stays, so that an ordered set can adopt it.
func (d *Keeper) outlivesSet(ctx context.Context, record *dataRecord) (bool, error) {
	if record.ReplicaOf == nil {
		return false, nil
	}
	set, err := d.ReadSet(ctx, record.Owner.Namespace, record.ReplicaOf.Name, record.ReplicaOf.UID)
	return set == nil || set.GetDeletionTimestamp() != nil, err
}
