package scheduler

import (
	"slices"

	"github.com/keelson-dev/keelson/internal/private"
)

// A successor is bound to the target of its predecessor, and starts only when that has left. The plugins see the target without the
// predecessor when they decide about it. While the two are there together, they count as the larger of their requests for each resource.
// So the predecessor leaves to others only what its successor does not need.

// succession is the plugin that a verdict about a missing predecessor names.
const succession = "Succession"

// waitsToSucceed reports whether a unit has yet to be bound next to a predecessor. No result is shared between it and other units.
func (u *Unit) waitsToSucceed() bool { return u.Predecessor != "" && u.target() == "" }

// predecessorAmong returns the unit that u replaces, or nil. A unit that was bound again after u is no longer its predecessor.
func (u *Unit) predecessorAmong(units []*Unit) *Unit {
	for _, other := range units {
		boundEarlier := other.Fence != 0 && (u.Fence == 0 || other.Fence < u.Fence)
		if boundEarlier && other.Object.GetUID() == u.Predecessor {
			return other
		}
	}
	return nil
}

// preFilterInPlace is PreFilter, but first takes the predecessor of a waiting successor out of the cycle's snapshot. Users can name any
// unit as a predecessor, so this verifies that the successor may have its resources.
func (c *Cycle) preFilterInPlace() *Verdict {
	u := c.Unit
	if !u.waitsToSucceed() {
		return c.PreFilter()
	}
	t, ok := c.Snapshot.Target(pinnedTo(u.Pod))
	var old *Unit
	if ok {
		old = u.predecessorAmong(t.Units)
	}
	sameOwner := old != nil && old.key.kind == u.key.kind && old.key.Namespace == u.key.Namespace && old.owner() == u.owner()
	if !sameOwner {
		return RejectForGood("its predecessor is not there, or has another owner").by(succession)
	}
	rival := func(other *Unit) bool {
		return other.Predecessor == u.Predecessor && other.key != u.key
	}
	if old.Predecessor != "" || slices.ContainsFunc(t.Units, rival) {
		return RejectForGood("its predecessor has another successor, or is one itself").by(succession)
	}
	vacated := *c.Snapshot
	vacated.Targets = slices.Clone(vacated.Targets)
	vacated.Targets[vacated.index[t.Name]] = t.Keep(func(other *Unit) bool { return other != old })
	c.Snapshot, c.vacated = &vacated, t.Name
	return c.PreFilter()
}

// recount completes Requested after the units of a target have changed from before, and their requests were added and subtracted.
func (t *Target) recount(before *Target) {
	for _, shared := range overlaps(before) {
		t.Requested = t.Requested.plus(shared)
	}
	for _, shared := range overlaps(t) {
		t.Requested = t.Requested.minus(shared)
	}
}

// overlaps returns, for each successor that is with its predecessor, the amounts that both request.
func overlaps(t *Target) (all []Resources) {
	if private.Of(t).Census.Successors == 0 {
		return nil
	}
	for _, u := range t.Units {
		if u.Predecessor == "" {
			continue
		}
		if old := u.predecessorAmong(t.Units); old != nil {
			excess := Resources{}.merge(u.Requests.minus(old.Requests), func(a, b int64) int64 { return max(a, b) })
			all = append(all, u.Requests.minus(excess))
		}
	}
	return all
}
