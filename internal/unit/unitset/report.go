package unitset

import (
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// report turns the actions and the outcome of a policy into the conditions and the progress of a status.
type report struct {
	*actions
	outcome
	tally

	late bool // the rollout has exceeded its deadline
}

func newReport(a *actions, result outcome) *report {
	r := &report{actions: a, outcome: result}
	r.countScope()
	r.judgeProgress()
	return r
}

// write completes the status, apart from what depends on the result of the plan's writes.
func (r *report) write() *plan {
	p := &plan{actions: r.actions, obstacle: r.obstacle}
	r.writeAvailable()
	r.writeReplicaData()
	if r.verdict == worse {
		r.writeWorse()
	} else {
		r.writeProgress()
		p.degraded = r.shortfall()
	}

	r.status.UnavailableSince = r.outages.longest()
	pruneHistory(&r.status, r.set.Spec.RevisionHistoryLimit, baselineOf(&r.status, r.members).Number)
	return p
}

func (r *report) writeAvailable() {
	// Resting units lower the minimum, but only sleeping ones lower it to zero, since only they would serve a request.
	minimum := max(min(1, r.minimum)-count(r.scope, (*member).sleeps), r.minimum-count(r.scope, r.rests), 0)
	n := r.status.AvailableReplicas - r.leftBehind((*member).available) // the minimum is about the agents that match

	message := fmt.Sprintf("%s, and the minimum is %d", r.share(n, "available"), minimum)
	if n >= minimum {
		r.setCondition(agentapi.Available, metav1.ConditionTrue, "MinimumReplicasAvailable", message)
	} else {
		r.setCondition(agentapi.Available, metav1.ConditionFalse, "MinimumReplicasUnavailable", message)
	}
}

// writeWorse gives Progressing the only reason that halts a leader of an earlier release, and fails its command "rollout status".
func (r *report) writeWorse() {
	message := revisionPrefix(&r.status) + r.describeWorse()
	r.setCondition(agentapi.Progressing, metav1.ConditionFalse, agentapi.DeadlineExceeded, message)
	r.setCondition(agentapi.Updated, metav1.ConditionFalse, agentapi.Worse, message)
}

// writeProgress sets the conditions Progressing and Updated.
func (r *report) writeProgress() {
	reason, progressing, updated := r.reason(), metav1.ConditionTrue, metav1.ConditionFalse
	if reason == agentapi.RolloutComplete {
		updated = metav1.ConditionTrue
	}

	switch r.late = r.trackProgress(); {
	case r.set.Spec.Paused:
		reason, progressing = agentapi.Paused, metav1.ConditionUnknown
	case r.late:
		reason, progressing, updated = agentapi.DeadlineExceeded, metav1.ConditionFalse, metav1.ConditionFalse
	}

	prefix := revisionPrefix(&r.status)
	if updated == metav1.ConditionTrue && r.done() < r.target {
		prefix = fmt.Sprintf("revision %d, which was complete: ", r.status.Revision)
	}
	message := prefix + r.describeUnits() + r.describeWaits()
	r.setCondition(agentapi.Progressing, progressing, reason, message)
	r.setCondition(agentapi.Updated, updated, reason, message)
}

// reason returns the reason of the conditions of a set that is neither paused nor late.
func (r *report) reason() string {
	if r.complete {
		return agentapi.RolloutComplete
	}
	if at := slices.IndexFunc(waits, func(w wait) bool { return w.holds != nil && w.holds(r) }); at >= 0 {
		return waits[at].reason
	}

	// Without a rollout and old units, a set has too few or too many.
	rolling := r.status.Progress != nil || r.old+r.oldBusy+r.oldHeld > 0
	switch last := meta.FindStatusCondition(r.set.Status.Conditions, agentapi.Progressing); {
	case rolling, last == nil:
		return agentapi.RollingOut
	case last.Reason == agentapi.RollingOut || last.Reason == agentapi.WaitingForBusy: // the last successors are starting
		return agentapi.RollingOut
	case last.Reason == agentapi.RolloutComplete && last.ObservedGeneration == r.set.Generation: // Available reports the loss of units
		return agentapi.RolloutComplete
	}
	return agentapi.Scaling
}

// trackProgress updates Progress and StableRevision, and reports whether the rollout has exceeded its deadline.
func (r *report) trackProgress() (late bool) {
	s := &r.status
	switch {
	case s.Progress == nil:
		return false
	case r.succeeded() || r.needsNoProof():
		closeRuling(s)
		s.Progress, s.Casualties, s.StableRevision = nil, nil, s.Revision
		return false
	case !r.set.Spec.Paused && r.exceeded():
		return true
	case r.set.Spec.Paused || r.complete || r.deadlinePauses():
		s.Progress.Time = nil
		return false
	}

	// The deadline begins again with each step forward, and if the clock was set back.
	advanced := s.Progress.Time == nil || r.drainAdvanced() || r.done() > s.Progress.AvailableReplicas
	if advanced || s.Progress.Time.Sub(r.now) > maxSkew {
		s.Progress.AvailableReplicas, s.Progress.Time = max(s.Progress.AvailableReplicas, r.done()), stamp(r.now)
	}
	return r.overdue(s.Progress.Time, deadlineOf(r.set))
}

// succeeded reports whether the current template serves wherever it can.
func (r *report) succeeded() bool {
	// Under steady claims, a set with Spare never has all its units.
	inUse := func(m *member) bool { return m.busy && r.updated(m) && m.available() }
	provenInUse := r.set.Spec.Spare != nil && slices.ContainsFunc(r.scope, inUse)
	everywhere := r.awaitsBusy || r.done()+r.oldBusy+r.excusedPlaces >= r.target || provenInUse

	undisputed := !r.harmed && !r.retainsUnits() && r.verdict != awaitsRequests
	return r.available+r.sleeping > 0 && r.old == 0 && undisputed && everywhere
}

func (r *report) retainsUnits() bool {
	return slices.ContainsFunc(r.members, func(m *member) bool { return m.retained })
}

// scaledToZero reports whether a set neither has nor wants a unit.
func (r *report) scaledToZero() bool {
	return !r.set.Spec.PerAgent && r.status.DesiredReplicas == 0 && r.status.Replicas == 0
}

// needsNoProof reports whether a set that is scaled to zero has no use for an earlier template. A rollout that began while it had units
// continues when it has some again.
func (r *report) needsNoProof() bool {
	beginsEmpty := r.begins() && r.set.Status.Replicas == 0 && !r.exceeded()
	return r.scaledToZero() && (beginsEmpty || r.status.StableRevision == 0 || r.trusts(r.current.Hash))
}

// shortfall returns why the units that are online are not as they should be, or "".
func (r *report) shortfall() (reason string) {
	missing := r.target - r.done()
	switch {
	case missing > 0 && len(r.failed) > 0, r.retried > 0 && missing+r.retried > r.tolerated:
		return agentapi.UnitsFailing
	case missing > r.tolerated, r.status.DesiredReplicas > 0 && r.status.AvailableReplicas+r.resting == 0:
		return agentapi.UnitsUnavailable
	}
	return ""
}

// share returns how many of the desired units are in a state. A surge can make them more than all.
func (r *report) share(n int32, state string) string {
	desired := r.status.DesiredReplicas
	text := fmt.Sprintf("%d of %d units are %s", min(n, desired), desired, state)
	if n > desired {
		text += fmt.Sprintf(", plus %d extra", n-desired)
	}
	return text
}

// describeUnits returns how far the rollout has come.
func (r *report) describeUnits() string {
	s := &r.status
	text := r.share(r.available, "updated and available")
	if r.sleeping > 0 {
		text = r.share(r.available+r.sleeping, "updated and available or asleep") + fmt.Sprintf(" (%d asleep)", r.sleeping)
	}

	resting := filter(r.scope, func(m *member) bool { return r.updated(m) && r.rests(m) })
	failing, prepared := count(r.successors, (*member).crashed), count(r.successors, (*member).prepared)
	text += describeGroups([]group{
		{n: r.starting - count(r.failed, (*member).crashed), state: "not available yet"},
		{n: int32(len(r.successors)) - failing - prepared, state: "being prepared"},
		{n: prepared, state: "prepared"},
		{n: r.retried, state: "just started after repeated failures"},
		{n: count(resting, func(m *member) bool { return !m.dormant() }), state: "claimed and not available"},
		{n: count(resting, inClass(suspended)), state: "suspended"},
		{n: count(resting, inClass(crowdedOut)), state: "beyond the capacity"},
		{n: int32(len(r.failed)) + failing, state: "failed"},
		{n: r.old + r.oldHeld, state: "old"},
		{n: r.oldBusy, state: "old and busy"},
		{n: s.OfflineReplicas, state: "on offline agents"},
		{n: r.closedAgents, state: "on agents that take no new units"},
	})

	switch {
	case r.late && s.Progress.Time == nil: // see repeatsStall
		text += "; this template has stalled before, so it replaces no unit until you run " + r.overrule()
	case s.Progress != nil && r.scaledToZero():
		text += "; the template has to prove itself when the set is scaled up"
	}
	return text
}

// group is a number of units in some state.
type group struct {
	n     int32
	state string
}

// describeGroups lists the groups that have units, each after a comma.
func describeGroups(groups []group) (text string) {
	for _, g := range groups {
		if g.n > 0 {
			text += fmt.Sprintf(", %d %s", g.n, g.state)
		}
	}
	return text
}

// describeWorse returns the message of a rollout whose template is worse.
func (r *report) describeWorse() string {
	_, text := storedVerdict(&r.status)
	text = fmt.Sprintf("%s, so it is worse than revision %d", text, r.stable.Number)

	left := filter(r.members, func(m *member) bool { return m.active() && r.matchesSpec(m) })
	held := func(m *member) bool { return m.busy || m.heldByData() }
	note := func(match func(*member) bool, why string) {
		if n := count(left, match); n > 0 {
			text += fmt.Sprintf("; %d of its units stay %s", n, why)
		}
	}
	if stay := filter(left, held); len(stay) > 0 {
		first := slices.MinFunc(stay, func(a, b *member) int { return strings.Compare(a.name(), b.name()) })
		note(held, "because they are busy or have lasting data, such as "+first.name())
	}
	note(func(m *member) bool { return !held(m) && !m.removed() && m.available() }, "until stable ones are available")
	note(func(m *member) bool { return m.status.AgentLost }, "on offline agents")

	if !r.complete {
		text += r.describeWaits()
	} else if r.ruling.worse && len(left) == 0 {
		text += "; the set has gone back to that, but its spec has not"
	}

	undo := "correct the template, restore it with " + r.command("rollout undo", "--to-revision", fmt.Sprint(r.stable.Number))
	return text + "; " + r.unlessOwned(undo) + ", or overrule this with " + r.overrule()
}
