package unitset

import (
	"cmp"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// placementPatience is how long a successor may wait for an agent, or be rejected by the API, before its set proceeds without it.
const placementPatience = 5 * time.Second

// handover decides when the available units that a rollout or a drain replaces may stop. Its counts omit offline units, and follow the
// removals of its plan.
type handover struct {
	*plan
	limits rollout.Limits

	serving int32 // units that are available or resting
	held    int32 // busy outgoing units and ailing ones, which do not serve; no idle unit has to stay in their place
	idle    int32 // available units that could be given work

	replaced bool // all successors exist
	sleeps   bool // a successor is asleep, and would wake for new work
	underWay bool // a successor may yet become available without a further removal
	unplaced bool // a successor finds no agent
	rejected bool // the API does not accept successors, as when a quota is used up
	suspect  bool // successors have an untried template, and those of the stable one might do better
}

// handOver stops the outgoing units that are due to stop. The plan must already have its creations.
func (p *plan) handOver(limits rollout.Limits, kept, outgoing []*member) {
	if len(outgoing) == 0 {
		return
	}
	all := slices.Concat(kept, outgoing)
	h := &handover{
		plan: p, limits: limits, serving: count(all, p.serves), idle: count(all, p.idle), replaced: int32(len(kept)) >= limits.Desired,
		held: count(outgoing, func(m *member) bool { return m.busy && !p.serves(m) }),
	}
	h.suspect = p.untried && !p.halted && p.fallback().Hash != p.current.Hash
	h.examineSuccessors(kept)
	h.stopCrashLoops(outgoing)

	// These may be restarting with their agent, so each stays until another unit serves in its place.
	unsure := filter(outgoing, func(m *member) bool { return m.departure == mayLeave && !m.busy && !p.serves(m) })
	p.stopFirst(h.serving+h.held+int32(len(unsure))-limits.Desired, unsure)

	candidates := filter(outgoing, p.idle)
	slices.SortStableFunc(candidates, func(a, b *member) int { return cmp.Compare(b.departure, a.departure) }) // drains come first
	for _, m := range candidates {
		stop := p.replace
		if h.hasSurplus() {
			stop = p.stop
		}
		if h.allows(m) && stop(m) {
			h.serving--
			h.idle--
			h.underWay = h.underWay || m.departure == stays // it frees capacity
		}
	}
}

func (h *handover) examineSuccessors(kept []*member) {
	h.rejected = len(h.create) > 0 && h.writesRejected()
	freesCapacity := func(m *member) bool { return m.departure == stays && (m.terminating() || (m.removed && m.active())) }
	h.underWay = (len(h.create) > 0 && !h.rejected) || slices.ContainsFunc(h.scope, freesCapacity)
	var ailing int32
	for _, m := range kept {
		h.sleeps = h.sleeps || (m.onCall() && !m.busy)
		switch {
		case m.suspended || h.available(m):
		case m.status.Agent == "" && h.unplaceable(m):
			h.unplaced = true
		case h.ailing(m):
			ailing++
		case !m.busy:
			h.underWay = true
		}
	}
	h.held += min(ailing, h.limits.Unavailable)
}

// stopCrashLoops stops a few old units that keep crashing, if no successor can start: they may hold its capacity or its quota.
func (h *handover) stopCrashLoops(outgoing []*member) {
	if h.underWay || (!h.unplaced && !h.rejected) {
		return
	}
	const minStarts = 3
	looping := filter(outgoing, func(m *member) bool {
		return m.departure == stays && h.outdated(m) && m.crashed() && m.starts() >= minStarts
	})
	h.underWay = len(h.stopFirst(max(1, h.limits.Unavailable), looping)) < len(looping)
}

// ailing reports whether an unavailable unit of the stable template is too old to be a successor that is still starting.
func (h *handover) ailing(m *member) bool {
	if m.hash != h.stable.Hash {
		return false
	}
	left := remaining(new(m.unit.GetCreationTimestamp()), deadlineOf(h.set), h.now)
	h.wake(left)
	return left == 0
}

// overdue reports whether placementPatience has passed, not counting an outage of the control plane.
func (p *plan) overdue(since *metav1.Time) bool {
	patience := min(placementPatience, deadlineOf(p.set)/2)
	left := max(remaining(since, patience, p.now), patience-p.now.Sub(p.started))
	p.wake(left)
	return left == 0
}

// hasSurplus reports whether the set keeps its size without one of its available units.
func (h *handover) hasSurplus() bool { return h.serving+h.held > h.limits.Desired }

// allows reports whether an idle unit may stop, as far as the disruption budget lets it.
func (h *handover) allows(m *member) bool {
	drained := m.departure >= leaves
	blocked := h.unplaced || h.rejected
	stuck := blocked && !h.underWay
	surplus := h.hasSurplus()
	covered := h.replaced || (h.sleeps && !h.underWay) // a busy unit may keep the place of a further successor indefinitely
	needsLastIdle := h.idle == 1 && h.limits.Surge > 0 && !stuck && (!surplus || !covered)
	drainIsLimited := drained && h.limitsDrains
	noCapacity := h.unplaced && stuck
	blocksSuccessor := blocked && (!drained || h.suspect)
	switch {
	case needsLastIdle: // new work would find no unit until a successor starts
		m.lastIdle = surplus
		return false
	case surplus: // its successor is available
		return true
	case !drained && !h.outdated(m): // its agent may only be restarting or unhealthy
		return false
	case drainIsLimited && (h.rejected || stuck):
		return h.serving > h.limits.Desired-h.limits.Unavailable
	case drained && noCapacity && !h.suspect: // waiting would not help, and the agent has to be emptied
		return true
	case drained && h.rejected: // the unit may hold the quota that its successor needs
		return h.serving > h.limits.Desired-max(1, h.limits.Unavailable)
	case h.limits.Surge == 0 || blocksSuccessor: // the unit has to free capacity for its successor
		return h.serving > h.limits.Desired-h.limits.Unavailable
	}
	return false
}
