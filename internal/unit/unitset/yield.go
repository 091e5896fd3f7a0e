package unitset

import (
	"slices"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// A drain and a rollout share one surge. A rollout that is stuck yields: it is halted until the drain is over, which then replaces its
// units with stable ones. Its deadline runs only while those are no better, and begins again afterwards.

// holdsUpDrain reports whether a rollout has to yield.
func (j judgment) holdsUpDrain() bool {
	neverYields := j.status.Progress == nil || j.set.Spec.PerAgent || j.ruling.overruled
	if neverYields || !j.drainsToStable() {
		return false
	}
	if j.yielded() { // the units that showed why are gone
		return true
	}

	since := j.status.Progress.Time
	inProof := func(m *member) bool { return j.updated(m) && m.ready() && j.untilAvailable(m) > 0 }
	return since != nil && !j.within(since, proofPeriod(j.set)+startPatience) && !slices.ContainsFunc(j.members, inProof)
}

// drainsToStable reports whether a drain waits for a successor, which would get the stable template if the rollout were halted.
func (a *assessment) drainsToStable() bool {
	return a.fallback().Hash != a.current.Hash &&
		slices.ContainsFunc(a.members, func(m *member) bool { return m.departure >= leaves && m.idle() })
}

func (a *assessment) yielded() bool {
	return reasonOf(&a.set.Status) == agentapi.WaitingForDrain && !a.begins()
}

// inWayOfDrain returns the test for the units on which a halted rollout has spent what a drain needs.
func (a *assessment) inWayOfDrain() func(*member) bool {
	reclaims := a.halted && a.drainsToStable()
	useless := a.unserved() && !a.requests.Blameless // ready, but no successor of a drained unit
	return func(m *member) bool {
		return reclaims && m.active() && a.updated(m) && (useless || !a.covers(m)) && !m.suspect()
	}
}
