package unitset

import (
	"cmp"
	"slices"

	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// handover decides when the available replicas that a rollout or a drain replaces may stop. Its counts omit the units that are set aside,
// and follow the removals of its plan.
type handover struct {
	*replicas

	covered int32 // places whose units are available or resting
	held    int32 // busy outgoing units and ailing ones, which do not serve; no idle unit has to stay in their place
	idle    int32

	sleeps   bool // a successor is asleep, and would wake for new work
	underWay bool // a successor may yet become available without a further removal
	unplaced bool // a successor finds no agent
	rejected bool // the API does not accept successors, as when a quota is used up
	doubted  bool // successors have an untried template, and those of the stable one might do better
}

// handOver removes the outgoing units that are due to stop. The plan must already have its creations.
func (r *replicas) handOver() {
	if len(r.leaving) == 0 {
		return
	}
	all := slices.Concat(r.kept, r.leaving)
	h := &handover{
		replicas: r, covered: count(all, r.covers), idle: count(all, (*member).idle),
		held:    count(r.leaving, func(m *member) bool { return m.busy && !r.covers(m) }),
		doubted: r.untried && !r.halted && r.fallback().Hash != r.current.Hash,
	}
	h.examineSuccessors()
	h.removeHopeless()

	candidates := filter(r.leaving, (*member).idle)
	slices.SortStableFunc(candidates, func(a, b *member) int { return cmp.Compare(b.departure, a.departure) }) // drains come first
	for _, m := range candidates {
		remove := r.replace
		if h.hasSurplus() { // its successor needs no preparation, since it already serves
			remove = r.removeOutgoing
		}
		if !h.allows(m) {
			r.lacksCapacity = h.stuck() && h.unplaced && h.outdated(m)
		} else if remove(m) {
			h.covered--
			h.idle--
			h.underWay = h.underWay || m.departure == stays // it frees capacity
		}
	}
}

// examineSuccessors finds out whether waiting would bring further available units.
func (h *handover) examineSuccessors() {
	h.rejected = len(h.creations) > 0 && h.writesRejected()
	freesCapacity := func(m *member) bool { return m.departure == stays && m.stops() }
	h.underWay = (len(h.creations) > 0 && !h.rejected) || slices.ContainsFunc(h.scope, freesCapacity)

	var ailing int32
	for _, m := range h.kept {
		h.sleeps = h.sleeps || (m.class == asleep && !m.busy)
		switch {
		case m.dormant() || m.available():
		case m.status.Agent == "" && h.unplaceable(m):
			h.unplaced = true
		case m.hash == h.stable.Hash && !h.within(m.createdAt(), deadlineOf(h.set)): // too old to be a successor that is still starting
			ailing++
		case !m.busy:
			h.underWay = true
		}
	}
	h.held += min(ailing, h.limits.Unavailable)
}

// stuck reports whether no successor can start unless a unit stops.
func (h *handover) stuck() bool { return (h.unplaced || h.rejected) && !h.underWay }

// removeHopeless removes a few old units that will not serve, if no successor can start: they may hold its capacity or its quota. Those
// keep crashing, or are not ready with a template that has never become stable.
func (h *handover) removeHopeless() {
	if !h.stuck() {
		return
	}
	const minStarts = 3 // apart from wake-ups
	hopeless := filter(h.leaving, func(m *member) bool {
		loops := m.crashed() && m.status.Starts-m.extended().Sleeps >= minStarts
		hangs := m.class == unready && m.is(unitstate.Started) && m.hash != h.stable.Hash && !h.matchesNoAgent
		return m.departure == stays && h.outdated(m) && (loops || hangs)
	})
	h.underWay = len(takeFirst(max(1, h.limits.Unavailable), hopeless, h.removeOutgoing)) < len(hopeless)
}

// hasSurplus reports whether the set keeps its size without one of its available units.
func (h *handover) hasSurplus() bool { return h.covered+h.held > h.limits.Desired }

// allows reports whether maxSurge and maxUnavailable let an idle unit stop.
func (h *handover) allows(m *member) bool {
	drained, stuck, surplus := m.departure >= leaves, h.stuck(), h.hasSurplus()
	tolerates := func(unavailable int32) bool { return h.covered > h.limits.Desired-unavailable }

	// A busy unit may keep the place of a further successor indefinitely, so a sleeping one is enough.
	replaced := int32(len(h.kept)) >= h.limits.Desired || (h.sleeps && !h.underWay)
	needsLastIdle := h.idle == 1 && h.limits.Surge > 0 && !stuck && (!surplus || !replaced)
	drainIsLimited := drained && h.set.Spec.MaxUnavailable != nil
	noCapacity := h.unplaced && stuck
	blocksSuccessor := (h.unplaced || h.rejected) && (!drained || h.doubted)

	switch {
	case needsLastIdle: // new work would find no unit until a successor starts
		h.heldBack[m] = surplus
		return false
	case surplus: // its successor is available
		return true
	case !drained && !h.outdated(m): // its agent may only be restarting or unhealthy
		return false
	case drainIsLimited && (h.rejected || stuck):
		return tolerates(h.limits.Unavailable)
	case drained && noCapacity && !h.doubted: // waiting would not help, and the agent has to be emptied
		return true
	case drained && h.rejected: // the unit may hold the quota that its successor needs
		return tolerates(max(1, h.limits.Unavailable))
	case h.limits.Surge == 0 || blocksSuccessor: // the unit has to free capacity for its successor
		return tolerates(h.limits.Unavailable)
	}
	return false
}
