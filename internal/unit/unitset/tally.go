package unitset

import "slices"

// tally is the state of a rollout on the agents that it can reach.
type tally struct {
	// Updated units.
	available, resting, starting int32
	retried                      int32     // those of the available ones that are on trial
	sleeping                     int32     // those of the resting ones that sleep
	failed                       []*member // those that wait to be replaced or restarted

	// Old units.
	old     int32 // those that the set could remove, or that are terminating
	oldBusy int32
	oldHeld int32 // see outcome.heldBack

	complete    bool
	harmed      bool // casualties take up the budget, or an agent is silent
	unreachable bool // no agent could try the template, or only a silent one keeps it from being stable
	awaitsBusy  bool // nothing is left to do until an old unit is no longer busy
}

// done returns how many places the current template covers.
func (t *tally) done() int32 { return t.available + t.resting }

// countScope fills in the numbers of the tally.
func (r *report) countScope() {
	r.failed = slices.Concat(
		filter(r.backingOff, func(m *member) bool { return m.failed() && r.updated(m) && !m.claimed() }),
		filter(r.scope, func(m *member) bool { return m.crashed() && r.updated(m) }))

	for _, m := range r.scope {
		switch updated := r.updated(m); {
		case !m.active() && (updated || m.class != terminating):
		case updated && m.available():
			r.available++
			if r.onTrial(m) {
				r.retried++
			}
		case updated && r.rests(m):
			r.resting++
			if m.sleeps() {
				r.sleeping++
			}
		case m.suspect(): // it is neither done nor starting, until its agent returns or is lost
		case updated:
			r.starting++
		case m.busy && !m.deleted:
			r.oldBusy++
		case r.heldBack[m]:
			r.oldHeld++
		default:
			r.old++
		}
	}
}

// judgeProgress derives the rest of the tally from its numbers.
func (r *report) judgeProgress() {
	silent := slices.ContainsFunc(r.members, (*member).suspect)
	r.harmed = r.verdict == awaitsAgents || silent
	settled := r.old == 0 && !r.harmed && len(r.creations) == 0 && !slices.ContainsFunc(r.removals, (*member).active)
	replaced := settled && r.oldBusy+r.oldHeld == 0 && r.done()+r.excusedPlaces >= r.target && !r.unmatched() && !r.shrinking

	// A rollout that has replaced all that it can reach is not complete if that was nothing, or if requests have yet to decide.
	reachedNone := replaced && r.untried && (r.set.Spec.PerAgent || r.status.DesiredReplicas > 0)
	onlySilence := silent && r.old+r.starting == 0 && r.verdict.leavesBudget()
	r.unreachable = reachedNone || onlySilence || (r.awaitsAgent && !r.harmed)
	r.complete = replaced && !r.unreachable && (r.verdict != awaitsRequests || r.target == 0)

	// Once the set has its size, its busy units may hold the capacity that its surge waits for.
	notExpected := count(r.scope, func(m *member) bool { return m.active() && r.excused[m] })
	if r.oldBusy+r.done() >= r.target {
		notExpected += count(r.scope, func(m *member) bool { return m.active() && r.updated(m) && m.status.Agent == "" })
	}
	backsOff := slices.ContainsFunc(r.backingOff, func(m *member) bool { return r.updated(m) && !r.excused[m] })
	r.awaitsBusy = settled && r.oldBusy+r.oldHeld > 0 && r.starting <= notExpected && !backsOff
}
