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
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

// An owner that is created again, after its deletion or a restore, has another UID. It would start empty although data with its name
// exists. Only an operator knows whether that data is still wanted, so the unit waits until it is adopted or given up.

// orphan is a directory that has outlived its owner, or was imported.
type orphan struct {
	agentapi.DataDirectory
	agent string
}

// isOrphan reports whether a directory stays when another owner gets its name. That of a deleted unit is about to be removed.
func isOrphan(r *agentapi.DataRecord, c agentapi.DataCopy) bool {
	goesWithUnit := r.Existed && r.SetName() == "" && !c.Stray
	return !goesWithUnit && r.Intact(c)
}

// orphansOf returns the orphans with the name of a unit, the latest last. For a perAgent set, those are on the unit's machine. It omits
// those that precede a directory in the unit's own record, since the unit has already started without them.
func (d *Keeper) orphansOf(ctx context.Context, e *dataEpoch, unit kind.Instance, own *dataRecord) (orphans []orphan, _ error) {
	leases, err := d.namesakes(ctx, unit, e.newest)
	if err != nil {
		return nil, err
	}
	decided, site := own.GivenUp, unit.GetAnnotations()[agentapi.AgentAnnotation]
	if current := own.Current(); current != nil {
		decided = current.Generation
	}
	for _, lease := range leases {
		r := agentapi.DataRecordOf(lease)
		if r.Owner != own.Owner {
			set, err := d.ReadSet(ctx, r.Owner.Namespace, r.Set().Name, r.Set().UID)
			if err != nil {
				return nil, err
			} else if set != nil { // it retains the data for a later member
				continue
			}
		}
		for _, c := range r.Copies {
			isOwn := r.Owner == own.Owner && !c.Stray
			isUndecided := !isOwn && c.Generation > decided && isOrphan(r, c)
			if isUndecided && (!d.PerAgent(unit) || c.Agent == site) {
				dir := agentapi.DataDirectory{Owner: r.Owner, Generation: c.Generation}
				orphans = append(orphans, orphan{DataDirectory: dir, agent: c.Agent})
			}
		}
	}
	slices.SortFunc(orphans, func(a, b orphan) int { return cmp.Compare(a.Generation, b.Generation) })
	return orphans, nil
}

// namesakes returns the records with the name of a unit or of its set, as of a revision or later.
func (d *Keeper) namesakes(ctx context.Context, unit kind.Instance, revision int64) (records []*coordinationv1.Lease, _ error) {
	if err := d.records.awaitCache(ctx, revision); err != nil {
		return nil, err
	}
	if !d.PerAgent(unit) {
		return slices.Concat(d.records.indexedData(d.dataByUnit(), controller.KeyOf(unit).String()), d.unnumbered(unit)), nil
	}
	set, site := controller.OwnerOf(unit), unit.GetAnnotations()[agentapi.AgentAnnotation]
	for _, lease := range d.records.indexedData(d.records.dataByAgent(), site) {
		r := agentapi.DataRecordOf(lease)
		hasName := r.Owner.Resource == d.Units.String() && r.Owner.Namespace == unit.GetNamespace() && r.SetName() == set.Name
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

// unnumbered returns for a member of an ordered set the records of earlier sets with its set's name that were not ordered. Any member may
// adopt their directories.
func (d *Keeper) unnumbered(unit kind.Instance) (records []*coordinationv1.Lease) {
	if setOfMember(unit) == "" {
		return nil
	}
	key := ownerKey(d.Units.String(), unit.GetNamespace(), agentapi.SetOfName(unit.GetName()))
	for _, lease := range d.records.indexedData(d.records.dataByName(), key) {
		if r := agentapi.DataRecordOf(lease); r.PerAgent != nil || r.ReplicaOf != nil {
			records = append(records, lease)
		}
	}
	return records
}

// describeOrphans asks for the decision about the latest of some orphans.
func (d *Keeper) describeOrphans(unit kind.Instance, orphans []orphan) string {
	latest := orphans[len(orphans)-1]
	adoption := "data adopt " + latest.Name()
	if latest.Owner.Name != unit.GetName() && !d.PerAgent(unit) {
		adoption += " --to " + unit.GetName()
	}
	text := fmt.Sprintf("%s %s has data with the unit's name that nothing owns; run %q to use that, or %q to start empty",
		d.Kind.Name, latest.agent, adoption, dataCommand("give-up", d.Units, unit.GetNamespace(), unit.GetName()))
	if d.PerAgent(unit) || (d.InSet(unit) && setOfMember(unit) != "") {
		text += "; for the whole set, run " + d.setCommands(unit.GetNamespace(), controller.OwnerOf(unit).Name)
	}
	return text
}

// setCommands names the two commands that decide about the earlier data of a set.
func (d *Keeper) setCommands(namespace, name string) string {
	sets := d.Sets.Kind()
	return fmt.Sprintf("%q or %q", dataCommand("adopt", sets, namespace, name), dataCommand("give-up", sets, namespace, name))
}

func dataCommand(verb string, k *kind.Kind, namespace, name string) string {
	return strings.TrimSuffix(fmt.Sprintf("data %s %s/%s -n %s", verb, k.Singular, name, namespace), " -n ")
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
	orphans, err := d.orphansOf(ctx, &e, unit, own)
	if err != nil {
		return err
	}
	for _, o := range orphans {
		if o.Owner == own.Owner {
			own.GivenUp = max(own.GivenUp, o.Generation)
			continue
		}
		if user, err := d.unitOf(ctx, o.Owner); err != nil {
			return err
		} else if user != nil && !d.InSet(user) { // the deletion of its set has left it running, and the order does not name it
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
