package unitset

import (
	"cmp"
	"slices"

	"github.com/keelson-dev/keelson/agent"
)

// removalReason is why a set removes a unit. The package comment defines the reasons.
type removalReason uint8

const (
	forRollout removalReason = iota + 1
	forRollback
	forDrain
	forCasualty
	forCapacity
	forMismatch
	forIndex
	forSurplus
	forSuccessor
	forSpareMax
	forStray
	forUnstarted
	forEnd
)

// protection is a set of the things that can keep a unit from being removed.
type protection uint8

const (
	ifBusy protection = 1 << iota
	ifBudgetNeedsIt
	ifReturning
	ifRetained

	ifAtAllPossible = ifBusy | ifBudgetNeedsIt | ifReturning | ifRetained
)

// removalRules says what each reason spares, and has its text for the log. A removal spends the disruption budget if it spares that.
var removalRules = [...]struct {
	spares protection
	text   string
}{
	forRollout:  {spares: ifAtAllPossible, text: "its template is outdated"},
	forRollback: {spares: ifAtAllPossible, text: "its set returns to the stable template"},
	forDrain:    {spares: ifAtAllPossible, text: "its agent is being drained"},
	forCasualty: {spares: ifAtAllPossible, text: "its agent has failed since it got a new template"},
	forCapacity: {spares: ifAtAllPossible, text: "it does not serve, and another unit needs its place"},
	forMismatch: {spares: ifAtAllPossible, text: "its agent no longer matches"},

	// A verdict must not keep a set from shrinking. If a returning replica were spared, one that serves would go instead.
	forIndex:   {spares: ifBusy | ifBudgetNeedsIt | ifReturning, text: "its set no longer needs it"},
	forSurplus: {spares: ifBusy | ifBudgetNeedsIt, text: "its set no longer needs it"},

	// These leave no place uncovered that the budget counts on.
	forSuccessor: {spares: ifBusy, text: "its template is outdated"},
	forSpareMax:  {spares: ifBusy, text: "its set has more units than spare.max"},
	forStray:     {spares: ifBusy, text: "it has no place in its set"},

	forUnstarted: {text: "it has not started, and its set no longer needs it"},
	forEnd:       {text: "it has ended"},
}

// remove deletes a unit and returns true, unless the reason spares it. No other function deletes one.
func (a *actions) remove(m *member, why removalReason) bool {
	if !a.spend(m, why) {
		return false
	}
	m.removal, a.removals = why, append(a.removals, m)

	// The next plan must not mistake the set's own removal of a casualty for an operator's.
	if at := slices.IndexFunc(a.status.Casualties, func(c agent.Casualty) bool { return c.Unit == m.name() }); at >= 0 && m.casualty() {
		a.status.Casualties[at].Removed = true
	}
	return true
}

// spend charges the stop of a unit to the disruption budget, or returns false if the reason spares the unit. Apart from remove, only
// evictions and removals that wait for a preparation call it.
func (a *actions) spend(m *member, why removalReason) bool {
	spares := func(p protection) bool { return removalRules[why].spares&p != 0 }
	switch {
	case m.ownsData: // whatever the reason
	case spares(ifBusy) && m.busy:
	case spares(ifRetained) && m.retained:
	case spares(ifReturning) && a.returns(m):
	case spares(ifBudgetNeedsIt) && !a.budget.take(m, a.protectedInProof(m)):
	default:
		return true
	}
	m.spared = true
	return false
}

// returns reports whether a unit is about to serve again. A drain would take one that restarts on request for broken.
func (a *actions) returns(m *member) bool {
	return m.returning || (m.departure >= leaves && a.inRestart(m))
}

// whyReplaced returns the reason for removing a unit that is outgoing.
func (a *actions) whyReplaced(m *member) removalReason {
	switch {
	case m.departure != stays:
		return forDrain
	case m.worse:
		return forRollback
	}
	return forRollout
}

// removeOutgoing is remove for a unit that is outgoing.
func (a *actions) removeOutgoing(m *member) bool { return a.remove(m, a.whyReplaced(m)) }

// removeSurplus is remove for a replica that needs no successor.
func (a *actions) removeSurplus(m *member) bool { return a.remove(m, forSurplus) }

// takeFirst offers units to take until it has accepted n, and returns the others.
func takeFirst(n int32, members []*member, take func(*member) bool) (kept []*member) {
	for _, m := range members {
		if n > 0 && take(m) {
			n--
		} else {
			kept = append(kept, m)
		}
	}
	return kept
}

// removalOrder sorts first the units whose removal costs least.
func (s *snapshot) removalOrder(a, b *member) int {
	if order := cmp.Or(byLoss(a, b), byWakeUp(a, b), byFirstStart(a, b)); order != 0 {
		return order
	}
	return cmp.Or(
		cmp.Compare(s.connections[a.unit.GetUID()], s.connections[b.unit.GetUID()]),
		b.unit.GetCreationTimestamp().Compare(a.unit.GetCreationTimestamp().Time),
		cmp.Compare(a.name(), b.name()),
	)
}

// byWakeUp sorts first the waking unit that is furthest from being ready.
func byWakeUp(a, b *member) int {
	if a.class != waking || b.class != waking {
		return 0
	}
	return b.status.QueuedAt.Compare(a.status.QueuedAt.Time)
}

// byFirstStart sorts first the sleeper that has never started. One that has can also wake on an agent that lacks a need it has gained.
func byFirstStart(a, b *member) int {
	if !a.sleeps() || !b.sleeps() {
		return 0
	}
	return cmp.Compare(min(1, a.status.Starts), min(1, b.status.Starts))
}
