package unitset

import (
	"slices"

	"github.com/keelson-dev/keelson/internal/cluster/unitstate"
)

// asleep reports whether a unit sleeps. A plan treats it as suspended, except that it has been ready and serves the next connection.
func (m *member) asleep() bool { return m.active() && unitstate.Sleeps(m.status) }

// onCall reports whether a unit sleeps, and could wake. The disruption budget counts it, or a unit in use could never be replaced while the
// others sleep.
func (m *member) onCall() bool { return m.asleep() && !m.offline() }

// markWaking marks the units that a connection waits for. Such a unit is not available, so it lets no other go. But it is not broken
// either, so rollouts and drains leave it alone until it is ready, fails, finds no agent, or has taken longer than a short outage.
func (p *plan) markWaking() {
	for _, m := range p.members {
		expected := unitstate.JustWoken(m.status, p.now) && m.active() && !m.suspended && !m.offline() && !m.crashed() && !m.casualty()
		if !expected || m.ready() || m.is(unitstate.InQueue) && p.unplaceable(m) {
			continue
		}
		left := remaining(m.status.QueuedAt, p.outagePatience(), p.now)
		m.waking = left > 0
		p.wake(left)
	}
}

// readyAfterSleep reports whether a unit has been ready since it woke. It counted while it slept, so minReadySeconds does not apply again.
func (m *member) readyAfterSleep() bool {
	return m.status.AvailableAt != nil && unitstate.JustWoken(m.status, m.status.AvailableAt.Time)
}

// blockedSleeper returns an old unit that has been woken and finds no agent while no unit serves, or nil. The units of an untried template
// may have taken the resources that it had freed, and may never become ready.
func (p *plan) blockedSleeper() *member {
	if !p.untried || slices.ContainsFunc(p.members, (*member).ready) {
		return nil
	}
	for _, m := range p.members {
		if m.active() && !p.updated(m) && m.is(unitstate.Waking) && p.unplaceable(m) {
			return m
		}
	}
	return nil
}

// mayBlock reports whether an updated unit has to make room for the result of blockedSleeper. One that was created after the wake-up was
// behind it in the queue, so a sleeper that fits nowhere interrupts a rollout only once.
func (p *plan) mayBlock(m, sleeper *member) bool {
	if sleeper == nil || !p.updated(m) || !unitstate.Holds(m.status) {
		return false
	}
	woken := sleeper.status.QueuedAt
	return woken != nil && !m.unit.GetCreationTimestamp().After(woken.Time)
}

// starts returns how often a unit has started, apart from wake-ups.
func (m *member) starts() int32 { return m.status.Starts - m.extended().Sleeps }

// sleeping returns how many of tally.resting are asleep.
func (p *plan) sleeping() int32 {
	return count(p.scope, func(m *member) bool { return p.updated(m) && m.asleep() && p.resting(m) })
}
