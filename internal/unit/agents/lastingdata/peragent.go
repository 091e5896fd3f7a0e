package lastingdata

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// The data of a perAgent set belongs to the set and the machine. Each unit still has a record and a directory name of its own, so that
// members and agents of release 2ca0ad0b can continue with it. DataRecord.PerAgent keeps the directory after the unit, and the set's next
// unit on the machine inherits it.

func claimed(unit kind.Instance) bool { return unit.GetLabels()[agentapi.ClaimLabel] != "" }

// GuardPerAgent returns why a write may not give a unit the data of a perAgent set, or "". old may be nil.
func (d *Keeper) GuardPerAgent(user *authn.User, unit, old kind.Instance) string {
	site := func(unit kind.Instance) string {
		if unit == nil || !d.PerAgent(unit) {
			return ""
		}
		owner := controller.OwnerOf(unit)
		return owner.Name + "/" + string(owner.UID) + "/" + unit.GetAnnotations()[agentapi.AgentAnnotation]
	}
	if now := site(unit); now == "" || now == site(old) || user.In(authn.GroupMasters) { // the set controller is in this group
		return ""
	}
	if needs, _ := d.Needs(unit); !needs.Data.Keep {
		return ""
	}
	return "only a perAgent set gives a unit with data its owner reference and the annotation " + agentapi.AgentAnnotation +
		": keep them in an update, and omit them from a copy"
}

// setOfNewData returns agent.DataStatus.Set for a perAgent unit that has no directory yet.
func (d *Keeper) setOfNewData(ctx context.Context, unit kind.Instance, agentName string) (types.UID, error) {
	host, err := client.For(d.Client, kind.Untyped(d.Kind)).Get(ctx, "", agentName, client.Cached())
	if err != nil || fleet.Ephemeral(host) { // an ephemeral agent gets no member
		return "", err
	}
	return controller.OwnerOf(unit).UID, nil
}

// noteOwner marks in the record of a perAgent unit whether its set keeps the data. That includes the directories of release 2ca0ad0b.
// pending is true while the unit's agent has no object.
func (d *Keeper) noteOwner(ctx context.Context, unit kind.Instance, record *dataRecord) (pending bool, _ error) {
	switch {
	case !d.PerAgent(unit):
		return false, nil
	case claimed(unit) || record.Claimed:
		record.PerAgent, record.Claimed, record.Existed = nil, true, true
		return false, nil
	case record.PerAgent != nil:
		return false, nil
	}
	owner := controller.OwnerOf(unit)
	set := &agentapi.DataSet{Name: owner.Name, UID: owner.UID}
	if !record.Owner.Member {
		if d.Status(unit).Ended() { // its successor may have data of its own
			return false, nil
		}
		name := unit.GetAnnotations()[agentapi.AgentAnnotation]
		host, err := client.For(d.Client, kind.Untyped(d.Kind)).Get(ctx, "", name, client.Cached())
		if err != nil {
			return true, client.IgnoreNotFound(err)
		}
		set.Ephemeral = fleet.Ephemeral(host)
	}
	record.PerAgent = set
	return false, nil
}

// BeforeDeletion brings the record of a perAgent unit up to date. The controller may not have seen an upgrade or a claim yet, and
// afterwards nothing shows which owner the data belongs to.
func (d *Keeper) BeforeDeletion(ctx context.Context, unit kind.Instance) error {
	if d.Status(unit).Data() == nil || !d.PerAgent(unit) {
		return nil
	}
	for {
		record, err := d.records.readData(ctx, d.dataOwner(unit))
		if err == nil {
			_, err = d.noteOwner(ctx, unit, record)
		}
		if err == nil {
			err = d.records.writeData(ctx, record)
		}
		if !apierrors.IsConflict(err) {
			return client.IgnoreNotFound(err)
		}
	}
}

// keptBySet returns the records of the other units of a set whose current directories are on a machine, the latest first. It reads
// consistently, or a unit could start empty.
func (d *Keeper) keptBySet(ctx context.Context, unit kind.Instance, agentName, machine string) (kept []*dataRecord, _ error) {
	set, own := controller.OwnerOf(unit).UID, d.dataOwner(unit)
	sites := []string{agentapi.DataSite(set, machine), agentapi.DataSite(set, agentName)}
	here, err := labels.NewRequirement(agentapi.DataSiteLabel, selection.In, sites)
	if err != nil {
		return nil, err
	}
	page, err := d.Leases().List(ctx, client.InNamespace(agentapi.LeaseNamespace), client.Labels(labels.NewSelector().Add(*here)))
	for _, lease := range page.Items {
		r := agentapi.DataRecordOf(lease)
		isOther := r != nil && r.Owner != own && r.Owner.Resource == own.Resource && r.Owner.Namespace == own.Namespace
		if !isOther || r.Set().UID != set {
			continue
		}
		if c := r.Current(); c != nil && (c.Machine == machine || c.On(agentName, machine)) {
			kept = append(kept, &dataRecord{*r, lease})
		}
	}
	slices.SortFunc(kept, func(a, b *dataRecord) int { return cmp.Compare(b.Current().Generation, a.Current().Generation) })
	return kept, err
}

// inherit gives a perAgent unit whose directory is absent the latest one of its set on this machine. It returns nil if there is none.
// After a restore, that directory can be from a later unit.
func (r *dataReporter) inherit(ctx context.Context, d *Keeper, unit kind.Instance, record *dataRecord) (*agentapi.DataTransfer, error) {
	kept, err := d.keptBySet(ctx, unit, r.id.Name, r.machine)
	if len(kept) == 0 {
		return nil, err
	}
	var transfer *agentapi.DataTransfer
	var writes []*client.Request
	for _, other := range kept {
		if err := r.requireReleased(ctx, d, other); err != nil {
			return nil, err
		}
		generation := other.Current().Generation
		hadLater := slices.ContainsFunc(record.Copies, func(c agentapi.DataCopy) bool {
			return c.Generation > generation && c.On(r.id.Name, r.machine)
		})
		if transfer != nil || hadLater || other.Claimed { // no later unit may mistake it for the latest
			other.GiveUp()
		} else {
			other.Current().Agent = r.id.Name
			transfer = record.Take(&other.DataRecord, generation, d.Status(unit).Data().Generation)
			writes = append(writes, r.writeRequest(record))
		}
		writes = append(writes, r.writeRequest(other))
	}
	_, err = client.Transact(ctx, r.Client, writes...)
	return transfer, err
}

// requireReleased fails unless the unit of a record will not run again.
func (r *dataReporter) requireReleased(ctx context.Context, d *Keeper, record *dataRecord) error {
	unit, err := d.unitOf(ctx, record.Owner)
	if unit == nil {
		return err
	}
	if s := d.Status(unit); unitstatus.Holds(s) || (!s.Ended() && unit.GetDeletionTimestamp() == nil) {
		return r.tooEarly(r.id, unit.GetName()+" still has the set's data on this machine")
	}
	_, err = d.noteOwner(ctx, unit, record)
	return err
}

// requireReport fails while a restored cluster does not know the directories of this machine.
func (r *dataReporter) requireReport(ctx context.Context, e *dataEpoch) error {
	if e.Settled && !slices.Contains(e.Unheard, r.id.Name) {
		return nil
	}
	kv, _, err := r.Store.Get(ctx, []byte(r.dataReportsPrefix()+r.id.Name))
	if err == nil && string(kv.Value) != strconv.FormatUint(e.Cluster, 10) {
		return r.tooEarly(r.id, "the control plane was restored, and waits until this agent has reported its data")
	}
	return err
}
