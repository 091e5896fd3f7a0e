package lastingdata

import (
	"context"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// lossSteps is how often the time of a loss is written before it is over. A failover repeats at most one step.
const lossSteps = 10

// lossTimer is the part of a loss that this process has seen.
type lossTimer struct {
	generation int64
	total      time.Duration
	checked    time.Time
}

// countLoss advances DataRecord.LostFor, and reports whether that has reached a limit. It adds up the intervals between its calls, so
// neither an outage of the control plane nor a change of the clock counts.
func (r *dataController) countLoss(key controller.Key, record *dataRecord, lost bool, limit time.Duration) (due bool) {
	if !lost || limit <= 0 {
		r.losses.Delete(key)
		record.LostFor = 0
		return false
	}
	now, generation := time.Now(), record.Current().Generation
	stored, _ := r.losses.Load(key)
	timer, _ := stored.(lossTimer)
	if timer.generation != generation {
		timer = lossTimer{generation: generation, total: record.LostFor, checked: now}
	}
	heard := r.monitor.Trusted()
	if heard {
		timer.total += min(now.Sub(timer.checked), r.Timeout/2)
	}
	timer.checked = now
	r.losses.Store(key, timer)
	if timer.total >= min(limit, record.LostFor+limit/lossSteps) {
		record.LostFor = min(timer.total, limit)
	}
	return record.LostFor >= limit
}

// giveUpIfSafe gives up data whose timeout has expired, or returns why that is not safe.
func (r *dataController) giveUpIfSafe(ctx context.Context, unit kind.Instance, needs *agent.Needs, record *dataRecord) (string, error) {
	switch {
	case needs.Suspended || unitstatus.Extended(r.Status(unit)).Asleep:
		return "the unit does not need it now", nil
	case !r.monitor.Trusted():
		return "no other agent is heard", nil
	}
	if other, err := r.mayHaveOtherData(ctx, unit, record); other.why != "" || err != nil {
		return other.why, err
	}
	if record.Owner.Member && !r.PerAgent(unit) {
		r.givingUp <- struct{}{}
		defer func() { <-r.givingUp }()
		if why, err := r.whySetNeedsData(ctx, unit, record); why != "" || err != nil {
			return why, err
		}
	}
	return "", r.giveUp(ctx, unit, record, "after "+needs.Data.GiveUpAfter.String())
}

// whySetNeedsData returns why a member's set cannot spare its data now, or "". It reads consistently, since another member may just
// have given up its own.
func (r *dataController) whySetNeedsData(ctx context.Context, unit kind.Instance, record *dataRecord) (why string, _ error) {
	inSet := client.Labels(labels.SelectorFromSet(labels.Set{agent.SetLabel: unit.GetLabels()[agent.SetLabel]}))
	page, err := client.For(r.Client, kind.Untyped(r.Units)).List(ctx, client.InNamespace(unit.GetNamespace()), inSet)
	if err != nil {
		return "", err
	}
	members, err := r.dueMembers(ctx, record)
	if err != nil {
		return "", err
	}
	for _, other := range page.Items {
		if r.dataOwner(other).UID == record.Owner.UID {
			members[other.GetName()] = other
		}
	}
	delete(members, record.Owner.Name)
	why = "no other member of its set is available"
	for _, name := range slices.Sorted(maps.Keys(members)) {
		owner := record.Owner
		owner.Name = name
		theirs, err := r.records.readData(ctx, owner)
		if err != nil {
			return "", err
		}
		if theirs.Recovering {
			return name + " has not recovered from the loss of its own", nil
		}
		if theirs.Current() != nil && r.serves(members[name]) {
			why = ""
		}
	}
	return why, nil
}

// dueMembers returns a nil entry for each due member of a record's set, so that a member counts even while it has no unit.
func (r *dataController) dueMembers(ctx context.Context, record *dataRecord) (map[string]kind.Instance, error) {
	members := map[string]kind.Instance{}
	set, err := r.ReadSet(ctx, record.Owner.Namespace, record.Set().Name, record.Set().UID)
	if set != nil {
		for _, name := range unitset.DueMembers(set) {
			members[name] = nil
		}
	}
	return members, err
}

// serves reports whether a unit is available on an agent that is ready. The unit may be nil.
func (r *dataController) serves(unit kind.Instance) bool {
	if unit == nil || unit.GetDeletionTimestamp() != nil {
		return false
	}
	s := r.Status(unit)
	host, exists := r.env.Agents.Get("", s.Agent)
	return s.Available() && exists && agent.Ready(host)
}

func (r *dataController) giveUp(ctx context.Context, unit kind.Instance, record *dataRecord, how string) error {
	where := record.Current().Agent
	record.GiveUp()
	record.GivenUpIn = r.RestoredCluster()
	if err := r.giveUpOrphans(ctx, unit, record); err != nil {
		return err
	}
	if err := r.records.writeData(ctx, record); err != nil {
		return err
	}
	r.env.Recorder.Event(unit, corev1.EventTypeWarning, "DataGivenUp", "The data on %s was given up %s, and stays there", where, how)
	return nil
}
