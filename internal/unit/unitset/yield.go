package unitset

import (
	"slices"

	"github.com/keelson-dev/keelson/internal/agentapi"
)

// A drain and a rollout share one surge. A rollout that is stuck yields: it is halted until the drain is over, which then replaces its
// units with stable ones. Its deadline keeps running, in case those are no better, and begins again afterwards.

// holdsUpDrain reports whether a rollout has to yield.
func (p *plan) holdsUpDrain() bool {
	if p.status.Progress == nil || p.set.Spec.PerAgent || p.ruling.overruled || !p.drainsToStable() {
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

func (p *plan) drainEnded() bool { return p.yielded() && !p.yields }

// inWayOfDrain returns the test for the units on which a halted rollout has spent what a drain needs.
func (p *plan) inWayOfDrain() func(*member) bool {
	reclaims := p.halted && p.drainsToStable()
	return func(m *member) bool { return reclaims && m.active() && p.updated(m) && !p.serves(m) }
}
