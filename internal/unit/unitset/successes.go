package unitset

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// An array keeps the units that have succeeded last, for their statuses and logs. They must not keep any work out, so they give way well
// before a quota is reached: they take nothing of the second half of a count/ quota, or of the last storageHeadroom of the storage quota.
const (
	keptSuccesses   = 32
	storageHeadroom = 8 << 20
	quotaInterval   = time.Minute // how often an array that keeps some looks at the quotas
)

// successLifetime applies if the kind has no Units.ExpireAfter. Arrays never expire, so those of a schedule would fill the storage quota.
const successLifetime = 24 * time.Hour

// archivedAnnotation has the UID of a unit that Units.Archive has taken, so that neither a template nor a copy can pass it on.
const archivedAnnotation = "agent.keelson.dev/archived"

// Archived reports whether MarkArchived was applied to a unit.
func Archived(unit kind.Instance) bool {
	uid, marked := unit.GetAnnotations()[archivedAnnotation]
	return marked && uid == string(unit.GetUID())
}

// MarkArchived completes Pool.Archive. It also removes the array's finalizer, so that the mark takes no write of its own.
func MarkArchived(unit kind.Instance) {
	edit{release: true}.applyTo(unit)
	annotate(unit, archivedAnnotation, string(unit.GetUID()))
}

// awaitsArchive reports whether a success has yet to be archived. Applications collect results that way, so it does not wait for expiry.
func (a *array) awaitsArchive(m *member) bool {
	return a.unitsAreArchived && m.is(unitstate.Succeeded) && !m.deleted && !Archived(m.unit)
}

// keepsData reports whether a success stays until an order removes it, such as its expiry or the array's deletion.
func (a *array) keepsData(m *member) bool {
	return m.is(unitstate.Succeeded) && !m.deleted && m.status.Data() != nil && !disposable(a.set)
}

// keepSuccesses returns the units that stay, and takes them out of the backlog. It omits those for which keepsData holds. A unit with
// disposable data is removed, or it would keep that data too.
func (a *array) keepSuccesses() []*member {
	a.backlog = slices.DeleteFunc(a.backlog, func(m *member) bool { return !isHeld(m.unit) && a.keepsData(m) })
	kept := filter(a.backlog, func(m *member) bool {
		tooOld := !a.unitsExpire && a.now.Sub(m.endedAt()) >= successLifetime
		return m.is(unitstate.Succeeded) && !m.deleted && m.status.Data() == nil && !tooOld
	})
	slices.SortFunc(kept, func(x, y *member) int {
		return cmp.Or(y.endedAt().Compare(x.endedAt()), cmp.Compare(a.index(y), a.index(x)))
	})
	kept = kept[:min(keptSuccesses, max(0, int64(len(kept))-a.excessUnits))]
	if len(kept) > 0 {
		a.wake(quotaInterval)
	}
	a.backlog = slices.DeleteFunc(a.backlog, func(m *member) bool { return !isHeld(m.unit) && slices.Contains(kept, m) })
	return kept
}

// excessUnits returns how many of its successes an array must give up for the quotas.
func (r *reconciler) excessUnits(ctx context.Context, set *set) (excess int64) {
	if set.Spec.Completions == nil {
		return 0
	}
	if r.pool.Fits != nil && !r.pool.Fits(storageHeadroom) {
		return maxCompletions
	}
	for _, q := range r.countQuotas(ctx, set.Namespace) {
		excess = max(excess, q.used-q.limit/2)
	}
	return excess
}

// reclaimSuccesses requeues the arrays in the namespace of a set that is at its quota, so that they check the quota now.
func (r *reconciler) reclaimSuccesses(blocked *set) {
	for _, obj := range r.sets.List() {
		if obj.GetNamespace() != blocked.Namespace || obj.GetName() == blocked.Name || !isArray(obj) {
			continue
		}
		succeeded := func(unit kind.Instance) bool { return unitstatus.Is(r.unitStatus(unit), unitstate.Succeeded) }
		if slices.ContainsFunc(r.owned.By(obj), succeeded) {
			r.queue.EnqueueAfter(controller.KeyOf(obj), time.Second) // two blocked arrays must not keep each other busy
		}
	}
}
