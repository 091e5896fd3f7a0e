package lastingdata

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/agents/fleet"
)

// A restore forgets the owners that were created after the backup. If one is created again, it has another UID, and would start empty
// although data with its name exists. Only an operator knows whether that data is still wanted, so the unit waits until it is adopted or
// given up.

// orphan is a directory whose owner a restore has lost.
type orphan struct {
	agentapi.DataDirectory
	agent string
}

// orphanedBy reports whether a directory is from before a restore, and no unit has had it since.
func orphanedBy(e *dataEpoch, r *agentapi.DataRecord, c agentapi.DataCopy) bool {
	wasOwned := (r.Existed || r.PerAgent != nil) && !c.Stray
	return !wasOwned && r.Intact(c) && e.precedes(c.Generation)
}

// orphansOf returns the orphans with the name of a unit, the latest last. For a perAgent set, those are on the unit's machine.
func (d *Keeper) orphansOf(ctx context.Context, e *dataEpoch, unit kind.Instance) (orphans []orphan, _ error) {
	if e.Cluster == 0 {
		return nil, nil
	}
	leases, err := d.namesakes(ctx, unit, e.newest)
	own, site := d.dataOwner(unit), unit.GetAnnotations()[agentapi.AgentAnnotation]
	for _, lease := range leases {
		r := agentapi.DataRecordOf(lease)
		for _, c := range r.Copies {
			isOwn := r.Owner == own && !c.Stray
			isOrphan := !isOwn && orphanedBy(e, r, c)
			if isOrphan && (!d.PerAgent(unit) || c.Agent == site) {
				dir := agentapi.DataDirectory{Owner: r.Owner, Generation: c.Generation}
				orphans = append(orphans, orphan{DataDirectory: dir, agent: c.Agent})
			}
		}
	}
	slices.SortFunc(orphans, func(a, b orphan) int { return cmp.Compare(a.Generation, b.Generation) })
	return orphans, err
}

// namesakes returns the records with the name of a unit, or of its perAgent set, as of a revision or later.
func (d *Keeper) namesakes(ctx context.Context, unit kind.Instance, revision int64) (records []*coordinationv1.Lease, _ error) {
	if err := d.records.awaitCache(ctx, revision); err != nil {
		return nil, err
	}
	if !d.PerAgent(unit) {
		return d.records.indexedData(d.dataByUnit(), controller.KeyOf(unit).String()), nil
	}
	set, site := controller.OwnerOf(unit), unit.GetAnnotations()[agentapi.AgentAnnotation]
	for _, lease := range d.records.indexedData(d.records.dataByAgent(), site) {
		r := agentapi.DataRecordOf(lease)
		hasName := r.Owner.Resource == d.Units.String() && r.Owner.Namespace == unit.GetNamespace() && r.Set().Name == set.Name
		if hasName && r.Set().UID != set.UID {
			records = append(records, lease)
		}
	}
	if len(records) == 0 {
		return nil, nil
	}
	lease, err := d.Leases().Get(ctx, agentapi.LeaseNamespace, d.LeaseName(site), client.Cached())
	if err != nil {
		return records, client.IgnoreNotFound(err)
	}
	if kept, err := d.keptBySet(ctx, unit, site, fleet.MachineOf(lease)); len(kept) > 0 || err != nil { // the unit inherits that directory
		return nil, err
	}
	return records, nil
}

// hasOrphans reports whether the cache has an orphan with the name of a unit or a set.
func (d *Keeper) hasOrphans(ctx context.Context, obj kind.Instance) bool {
	e, err := d.records.readDataEpoch(ctx)
	return err == nil && slices.ContainsFunc(d.recordsNamed(obj), func(lease *coordinationv1.Lease) bool {
		r := agentapi.DataRecordOf(lease)
		return slices.ContainsFunc(r.Copies, func(c agentapi.DataCopy) bool { return orphanedBy(&e, r, c) })
	})
}

// describeOrphans asks for the decision about the latest of some orphans.
func (d *Keeper) describeOrphans(unit kind.Instance, orphans []orphan) string {
	latest := orphans[len(orphans)-1]
	giveUp := fmt.Sprintf("data give-up %s/%s", d.Units.Singular, unit.GetName())
	if namespace := unit.GetNamespace(); namespace != "" {
		giveUp += " -n " + namespace
	}
	return fmt.Sprintf("the control plane was restored, and %s %s has data with the unit's name that nothing owns; "+
		"run %q to use that, or %q to start empty", d.Kind.Name, latest.agent, "data adopt "+latest.Name(), giveUp)
}

// mayStartEmpty reports whether a unit has been ordered to start empty, although it has had no directory to give up.
func mayStartEmpty(unit kind.Instance) bool {
	return unit.GetAnnotations()[agentapi.GiveUpDataAnnotation] == string(unit.GetUID())
}

// accessToNewData returns why an unbound unit without a directory must not get one. The caller writes the record.
func (d *Keeper) accessToNewData(ctx context.Context, unit kind.Instance, record *dataRecord) (dataAccess, error) {
	if mayStartEmpty(unit) {
		return dataAccess{}, d.giveUpOrphans(ctx, unit, record)
	}
	return d.mayHaveOtherData(ctx, unit, record)
}

// withAdvice adds the remedies for a unit whose own directory is gone. An orphan may have replaced that directory since the backup.
func (d *Keeper) withAdvice(ctx context.Context, unit kind.Instance, record *dataRecord, a dataAccess) (dataAccess, error) {
	other, err := d.mayHaveOtherData(ctx, unit, record)
	a.recheck = a.recheck || other.why != ""
	if other.reason == agentapi.DataUndecided {
		cause, _, _ := strings.Cut(a.why, "; ")
		a.why = cause + "; " + other.why
	} else if a.lost {
		a.why += `; the unit waits for it, or starts empty after "data give-up"; ` + agentapi.BackupAdvice
		if advice := record.LeftoverAdvice(); advice != "" {
			a.why += "; " + advice
		}
	}
	return a, err
}

// giveUpOrphans records the decision to start empty, which thus also holds for the next unit with the name. The caller writes own.
func (d *Keeper) giveUpOrphans(ctx context.Context, unit kind.Instance, own *dataRecord) error {
	e, err := d.records.readDataEpoch(ctx)
	if err != nil {
		return err
	}
	orphans, err := d.orphansOf(ctx, &e, unit)
	if err != nil {
		return err
	}
	for _, o := range orphans {
		if o.Owner == own.Owner {
			own.GivenUp = max(own.GivenUp, o.Generation)
			continue
		}
		record, err := d.records.readData(ctx, o.Owner)
		if err != nil {
			return err
		}
		record.GivenUp = max(record.GivenUp, o.Generation)
		if err := d.records.writeData(ctx, record); err != nil {
			return err
		}
	}
	return nil
}
