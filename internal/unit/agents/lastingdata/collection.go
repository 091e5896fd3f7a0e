package lastingdata

import (
	"context"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// collect orders the removal of the data that a deleted unit has owned, and deletes an empty record. hasUnit is from the cache.
func (r *dataController) collect(ctx context.Context, record *dataRecord, hasUnit bool) error {
	// A machine that returns reports its directories, which are then listed again.
	r.dropUnreachable(record, hasUnit)
	if hasUnit {
		record.dropUnreported(true)
		return r.records.writeData(ctx, record)
	}
	hasSet, err := r.findSet(ctx, record)
	if err != nil {
		return err
	}
	// The owner existed before the record was read, so a consistent read that does not find it proves its deletion.
	if goesWithUnit := record.Set().UID == "" && record.Existed; goesWithUnit {
		if unit, err := r.unitOf(ctx, record.Owner); unit != nil || err != nil {
			return err
		}
		if err := r.orderRemoval(ctx, record); err != nil {
			return err
		}
	}
	if record.PerAgent != nil && !record.Owner.Member {
		record.Existed = false // the absence of its unit is no reason to remove it
	}
	record.dropUnreported(hasSet)
	mayReturn := hasSet && record.PerAgent == nil // the record must then show what the member has given up
	mustKeep := mayReturn || (len(record.Copies) > 0 && (hasSet || !r.exceedsListing(record)))
	if mustKeep {
		return r.records.writeData(ctx, record)
	}
	return r.Leases().Delete(ctx, record.lease.Namespace, record.lease.Name, client.IfVersion(record.lease.ResourceVersion))
}

// dropUnreachable drops the directories that no unit would get, and whose machines have no agent any more.
func (r *dataController) dropUnreachable(record *dataRecord, hasUnit bool) {
	record.Drop(func(c agentapi.DataCopy) bool {
		lease, exists := r.env.Leases.Get(agentapi.LeaseNamespace, r.LeaseName(c.Agent))
		gone := !exists || (fleet.Live(lease) && !c.On(c.Agent, fleet.MachineOf(lease)))
		isLeftByMove := c.MovedTo != 0 && c.Generation <= record.GivenUp
		return gone && (c.Remove || c.Stray || isLeftByMove || (record.Set().Ephemeral && !hasUnit))
	})
}

// findSet reports whether a record has a set that exists. It also sets DataRecord.PerAgent, which a report cannot determine, and which
// release 2ca0ad0b drops.
func (d *Keeper) findSet(ctx context.Context, record *dataRecord) (bool, error) {
	want := record.Set()
	if d.Sets == nil || want.Name == "" {
		return record.PerAgent != nil, nil // a binary without the kind of sets does not know that one was deleted
	}
	set, err := d.ReadSet(ctx, record.Owner.Namespace, want.Name, want.UID)
	if set == nil {
		return false, err
	}
	if unitset.IsPerAgent(set) {
		record.PerAgent = &want
	}
	return true, nil
}

// unitOf returns the unit of an owner, or nil.
func (d *Keeper) unitOf(ctx context.Context, owner agentapi.DataOwner) (kind.Instance, error) {
	unit, err := client.For(d.Client, kind.Untyped(d.Units)).Get(ctx, owner.Namespace, owner.Name)
	if err != nil || (d.dataOwner(unit) != owner && unit.GetUID() != owner.UID) {
		return nil, client.IgnoreNotFound(err)
	}
	return unit, nil
}

// orderRemoval marks the directories of a deleted unit. It spares those that an idle unit had before a restore: the unit may have been
// claimed after the backup, and its set has then deleted it by mistake.
func (r *dataController) orderRemoval(ctx context.Context, record *dataRecord) error {
	if stays, err := r.outlivesSet(ctx, record); stays || err != nil {
		record.Existed = false
		return err
	}
	e, err := r.records.readDataEpoch(ctx)
	if err != nil {
		return err
	}
	for i, c := range record.Copies {
		if !record.Idle || !e.precedes(c.Generation) {
			record.Copies[i].Remove = true
		}
	}
	return nil
}

// exceedsListing reports whether the record of a set's data is dropped once the set is gone. A tenant could otherwise multiply records
// by deleting sets. The data stays, and its agent reports it again when the listing has space.
func (r *dataController) exceedsListing(record *dataRecord) bool {
	return (record.Owner.Member || record.PerAgent != nil) && !slices.ContainsFunc(record.Copies, func(c agentapi.DataCopy) bool {
		return c.Remove || len(r.records.indexedData(r.records.dataByAgent(), c.Agent)) <= agentapi.MaxReportedData
	})
}
