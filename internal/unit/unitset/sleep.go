package unitset

import (
	"cmp"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// connectTime lets a waiting connection reach a unit that has woken. It counts from a time that is rounded down to a second.
const connectTime = 2 * time.Second

// asleep reports whether a unit sleeps. A plan treats it as suspended, except that its template works and it serves the next connection.
func (m *member) asleep() bool { return m.active() && unitstatus.Sleeps(m.status) }

// onCall reports whether a unit sleeps, and could wake. The disruption budget counts it, or a unit in use could never be replaced while the
// others sleep.
func (m *member) onCall() bool { return m.asleep() && !m.offline() }

// markWaking marks the units that a connection waits for. Such a unit is not available, so it allows no other to stop. But it is not broken
// either, so rollouts and drains leave it alone until it is ready, fails, finds no agent, or has taken longer than a short outage.
func (p *plan) markWaking() {
	for _, m := range p.members {
		expected := unitstatus.JustWoken(m.status, p.now) && m.active() && !m.suspended && !m.offline() && !m.crashed() && !m.casualty()
		starting := expected && !m.ready()
		if !starting || (m.is(unitstate.InQueue) && p.unplaceable(m)) {
			continue
		}
		left := remaining(m.status.QueuedAt, min(shortOutage, deadlineOf(p.set)/4), p.now) // a proof may take half of the deadline
		m.waking = left > 0
		p.wake(left)
	}
}

// markSettling marks the units at the two edges of a sleep, which rollouts and drains also leave alone. One that is stopping for it is not
// broken. One that has just become ready has yet to get the connection that woke it.
func (p *plan) markSettling() {
	for _, m := range p.members {
		m.settling = m.active() && !m.offline() && m.is(unitstate.StoppingToSleep)
		if m.ready() && unitstatus.ReadyAfterSleep(m.status) {
			left := remaining(m.status.AvailableAt, connectTime, p.now)
			m.settling = left > 0
			p.wake(left)
		}
	}
}

// byWakeUp sorts first the waking unit that is furthest from being ready.
func byWakeUp(a, b *member) int {
	if !a.waking || !b.waking {
		return 0
	}
	return b.status.QueuedAt.Compare(a.status.QueuedAt.Time)
}

// byFirstStart sorts first the sleeper that has never started. One that has can also wake on an agent that lacks a need it has gained.
func byFirstStart(a, b *member) int {
	if !a.asleep() || !b.asleep() {
		return 0
	}
	return cmp.Compare(min(1, a.status.Starts), min(1, b.status.Starts))
}

// blockedSleeper returns an old unit that has been woken and finds no agent while no unit serves, or nil. The units of an untried template
// may have taken the resources that it had freed, and may never become ready.
func (p *plan) blockedSleeper() *member {
	if !p.untried || slices.ContainsFunc(p.members, (*member).ready) {
		return nil
	}
	for _, m := range p.members {
		wakingOnOldTemplate := m.active() && !p.updated(m) && m.is(unitstate.Waking)
		if wakingOnOldTemplate && p.unplaceable(m) {
			return m
		}
	}
	return nil
}

// mayBlock reports whether an updated unit has to free capacity for the result of blockedSleeper. A unit that was created after the wake-up
// was behind it in the queue, so a sleeper that fits nowhere interrupts a rollout only once.
func (p *plan) mayBlock(m, sleeper *member) bool {
	if sleeper == nil || !p.updated(m) || !unitstatus.Holds(m.status) {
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
