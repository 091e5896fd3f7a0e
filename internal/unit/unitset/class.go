package unitset

import (
	"cmp"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// class is what a unit is to its set. The package comment defines the classes.
type class uint8

const (
	unready class = iota
	available
	proving
	asleep
	stranded
	waking
	stoppingToSleep
	crowdedOut
	suspended
	ended
	terminating
	gone
)

// classes says what each class counts toward.
var classes = [...]struct {
	active, ready, budget, works bool

	dormant bool // the unit is unavailable on purpose
	worth   int  // how much it is missed; a set removes the lowest first
}{
	available:       {active: true, ready: true, budget: true, works: true, worth: 4},
	proving:         {active: true, ready: true, worth: 1},
	asleep:          {active: true, budget: true, works: true, dormant: true, worth: 2},
	stranded:        {active: true, works: true, dormant: true},
	waking:          {active: true, worth: 3},
	stoppingToSleep: {active: true},
	crowdedOut:      {active: true, dormant: true},
	suspended:       {active: true, dormant: true},
	unready:         {active: true},
	ended:           {},
	terminating:     {},
	gone:            {},
}

func (m *member) active() bool { return classes[m.class].active }

func (m *member) ready() bool { return classes[m.class].ready }

func (m *member) available() bool { return m.class == available }

// inBudget includes a unit that is asleep, or one that is in use could never be replaced while the others sleep.
func (m *member) inBudget() bool { return classes[m.class].budget }

// works is false if m is nil.
func (m *member) works() bool { return m != nil && classes[m.class].works }

func (m *member) dormant() bool { return classes[m.class].dormant }

func (m *member) sleeps() bool { return m.class == asleep || m.class == stranded }

func (m *member) idle() bool { return m.available() && !m.busy }

// offline is false if m is nil.
func (m *member) offline() bool {
	return m != nil && (m.status.AgentLost || unitstatus.DataObstacle(m.status) != "")
}

func inClass(c class) func(*member) bool {
	return func(m *member) bool { return m.class == c }
}

// classOf returns a class as far as the unit's object shows it. The rest depends on the set: classifyReady finds the available units
// among those that are proving, and classifyWaking and classifyCrowdedOut look at the others.
func classOf(m *member) class {
	switch sleeps := unitstatus.Sleeps(m.status); {
	case m.deleted && unitstatus.Holds(m.status):
		return terminating
	case m.deleted:
		return gone
	case m.status.Ended():
		return ended
	case m.status.Available() && !m.restarting:
		return proving
	case sleeps && m.offline():
		return stranded
	case sleeps:
		return asleep
	case m.suspends:
		return suspended
	case m.is(unitstate.StoppingToSleep) && !m.offline():
		return stoppingToSleep
	}
	return unready
}

// classifyReady decides which units need a proof, and which of the ready ones are available.
func (a *assessment) classifyReady() {
	for _, m := range a.members {
		m.worse = a.ruling.worse && m.hash == latestOf(&a.status).Hash
		m.watched = a.mayHarm(m)
		m.silent = m.silent && m.watched

		// The units that an earlier release has created lack the annotation that asks for a proof.
		m.unproven = !a.trusts(m.hash) && (m.proof > 0 || a.set.Spec.Ordered || (a.updated(m) && !a.hasPassed()))
		passed := m.class == proving && !m.silent && a.untilAvailable(m) == 0 && !a.awaitsAgentOf(m)
		if passed {
			m.class = available
		}
	}
}

// connectTime lets a waiting connection reach a unit that has woken. It counts from a time that is rounded down to a second.
const connectTime = 2 * time.Second

// classifyWaking finds the units that a connection waits for. Such a unit is not available, so it allows no other to stop. But it is not
// broken either, until it fails, finds no agent, or has taken longer than a short outage.
func (a *assessment) classifyWaking() {
	patience := min(shortOutage, deadlineOf(a.set)/4) // a proof may take half of the deadline
	for _, m := range a.members {
		starts := (m.class == unready || m.class == stoppingToSleep) && unitstatus.JustWoken(m.status, a.now)
		expected := starts && !m.offline() && !m.crashed() && !m.casualty() && !a.fitsNowhere(m)
		if expected && a.within(m.status.QueuedAt, patience) {
			m.class = waking
		}

		// A unit that has just become ready has yet to get the connection that woke it.
		justWoken := m.ready() && unitstatus.ReadyAfterSleep(m.status) && a.within(m.status.AvailableAt, connectTime)
		m.returning = m.class == waking || m.class == stoppingToSleep || justWoken
	}
}

// classifyCrowdedOut finds the replicas that count as sleeping because the machines are full. For a set whose replicas sleep, the size is
// only a ceiling. But a unit that has lost its agent is missing, and so is a successor while the unit that it is to replace still serves.
func (a *assessment) classifyCrowdedOut() {
	if !a.createsAsleep || slices.ContainsFunc(a.members, a.needsSuccessor) || !a.servesEnough() {
		return
	}

	for _, m := range filter(a.members, inClass(unready)) {
		stop := m.status.LastStop()
		optional := (stop == nil || stop.Reason == unitstate.ReasonAsleep) && !m.keptAwake() && !m.offline()
		if optional && a.fitsNowhere(m) {
			m.class = crowdedOut
		}
	}
}

// servesEnough reports whether a set of replicas has an available unit, and keeps its budget.
func (a *assessment) servesEnough() bool {
	return slices.ContainsFunc(a.members, (*member).available) &&
		count(a.members, (*member).inBudget) >= minAvailable(a.set.Spec.MinAvailable, *a.set.Spec.Replicas, false)
}

// needsSuccessor reports whether a unit is outgoing, and is awake for new work.
func (a *assessment) needsSuccessor(m *member) bool {
	return a.outgoing(m) && !m.busy && (m.ready() || m.returning)
}

// rests reports whether a unit keeps its place although it is unavailable. Units of an untried template do not, or one that suspends all
// its units would take over.
func (a *assessment) rests(m *member) bool {
	mayRest := m.dormant() || (m.active() && !m.available() && m.claimed())
	switch {
	case !mayRest:
		return false
	case a.updated(m):
		return !a.untried
	}
	return m.busy || a.halted
}

// covers reports whether the place of a unit takes up no maxUnavailable.
func (a *assessment) covers(m *member) bool { return m.available() || a.rests(m) }

// byLoss sorts first the units that are missed least.
func byLoss(a, b *member) int {
	worth := func(m *member) int {
		if classes[m.class].worth == 0 && m.status.Agent == "" {
			return -1
		}
		return classes[m.class].worth
	}
	return cmp.Or(cmp.Compare(worth(a), worth(b)), cmp.Compare(a.cost, b.cost))
}
