package unitset

import (
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// A plan passes over all units of its set. So a change that can only affect the status waits for a time that is proportional to their
// number, which makes the cost of a change independent of it.
const (
	delayPerUnit   = 500 * time.Microsecond
	maxStatusDelay = 10 * time.Second
	maxUnpaced     = 50 // units
)

// pace is a plan's record of which changes need the next plan at once. With the zero value, all do.
type pace struct {
	delay     time.Duration
	replacing bool               // idle units wait for successors, or for the disruption budget
	awaited   map[types.UID]bool // the units that are to be removed
}

func (p *plan) pace() pace {
	if p.set.Spec.Completions != nil {
		return p.arrayPace()
	}
	if len(p.members) <= maxUnpaced || len(p.creations) == maxBatch {
		return pace{}
	}
	next := pace{delay: min(time.Duration(len(p.members))*delayPerUnit, maxStatusDelay), awaited: map[types.UID]bool{}}
	for _, m := range p.members {
		outgoing := m.active() && (m.spared || p.outgoing(m))
		if outgoing {
			next.awaited[m.unit.GetUID()] = true
			next.replacing = next.replacing || !m.busy
		}
	}
	return next
}

// delayFor returns how long the next plan may wait after a change of a unit. was is nil if it has entered the set, and m if it has left.
func (p pace) delayFor(was, m *member, now time.Time) time.Duration {
	var urgent bool
	switch {
	case was == nil || was.status.Ended(): // usually caused by the set itself
	case m == nil || (m.deleted && m.class != was.class):
		urgent = true
	case m.status.Ended() && !p.replacing && !p.awaited[m.unit.GetUID()]:
		return min(p.delay, m.untilReplaced(now))
	case m.status.Ended() || m.status.AgentLost != was.status.AgentLost || m.reassignedSince(was):
		urgent = true
	case was.busy && !m.busy && p.awaited[m.unit.GetUID()]:
		urgent = true
	default:
		urgent = p.replacing && (m.class != was.class || m.confirmed != was.confirmed || m.prepared() != was.prepared())
	}
	if urgent {
		return 0
	}
	return p.delay
}

func (m *member) reassignedSince(was *member) bool {
	return m.hash != was.hash || m.agent != was.agent
}

// covers reports whether p treats every change as urgent that next does.
func (p pace) covers(next pace) bool {
	if p.delay == 0 {
		return true
	}
	for uid := range next.awaited {
		if !p.awaited[uid] {
			return false
		}
	}
	return next.delay > 0 && (p.replacing || !next.replacing)
}
