package unitset

import (
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/agentapi"
)

// A drain and a rollout share one surge. A rollout that is stuck yields: it is halted until the drain is over, which then replaces its
// units with stable ones. Its deadline runs only while those are no better, and begins again afterwards.

// holdsUpDrain reports whether a rollout has to yield.
func (p *plan) holdsUpDrain() bool {
	neverYields := p.status.Progress == nil || p.set.Spec.PerAgent || p.ruling.overruled
	if neverYields || !p.drainsToStable() {
		return false
	}
	if p.yielded() { // the units that showed why are gone
		return true
	}
	since := p.status.Progress.Time
	left := remaining(since, proofPeriod(p.set)+startPatience, p.now)
	p.wake(left)
	proving := func(m *member) bool { return p.updated(m) && m.ready() && p.untilAvailable(m) > 0 }
	return since != nil && left == 0 && !slices.ContainsFunc(p.members, proving)
}

// drainsToStable reports whether a drain waits for a successor, which would get the stable template if the rollout were halted.
func (p *plan) drainsToStable() bool {
	return p.fallback().Hash != p.current.Hash &&
		slices.ContainsFunc(p.members, func(m *member) bool { return m.departure >= leaves && p.idle(m) })
}

func (p *plan) yielded() bool {
	return reasonOf(&p.set.Status) == agentapi.WaitingForDrain && p.status.Revision == p.set.Status.Revision
}

// awaitsDrain reports whether a rollout has yielded before its deadline, and no stable unit is starting or failing.
func (p *plan) awaitsDrain() bool {
	return p.yields && p.yielded() && !slices.ContainsFunc(p.members, func(m *member) bool {
		starting := m.active() && m.online() && m.status.Agent != "" && m.departure == stays && !p.serves(m)
		failing := m.failed() && remaining(m.status.EndedAt, m.backoff()+time.Minute, p.now) > 0 // until its replacement has started
		return m.hash == p.stable.Hash && (starting || failing)
	})
}

// drainAdvanced reports whether the drain to which a rollout has yielded is over, or has got a further unit since Progress.Time.
func (p *plan) drainAdvanced() bool {
	arrived := func(m *member) bool { return p.available(m) && p.status.Progress.Time.Before(m.status.AvailableAt) }
	return p.yielded() && (!p.yields || slices.ContainsFunc(p.members, arrived))
}

// inWayOfDrain returns the test for the units on which a halted rollout has spent what a drain needs.
func (p *plan) inWayOfDrain() func(*member) bool {
	reclaims := p.halted && p.drainsToStable()
	useless := p.verdict == awaitsRequests && p.requests.Unserved && !p.requests.Blameless // ready, but no successor of a drained unit
	return func(m *member) bool {
		return reclaims && m.active() && p.updated(m) && (useless || !p.serves(m)) && !m.suspect()
	}
}

// holdsDrainByData reports whether a drain waits for a member of an ordered set that withdraw cannot return to the stable template.
func (p *plan) holdsDrainByData(m *member) bool {
	return p.set.Spec.Ordered && p.updated(m) && m.heldByData() && !m.offline() && !p.up(m) && p.inWayOfDrain()(m)
}
