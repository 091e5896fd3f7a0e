package unitset

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

func deadlineOf(set *set) time.Duration {
	return seconds(cmp.Or(set.Spec.ProgressDeadlineSeconds, 600))
}

// count fills in the numbers of the status.
func (p *plan) count() {
	s := &p.status
	s.ObservedGeneration, s.DesiredReplicas = p.set.Generation, 0
	if p.set.Spec.Replicas != nil {
		s.DesiredReplicas = *p.set.Spec.Replicas
	}
	active := filter(p.members, (*member).active)
	online := filter(active, (*member).online)
	s.OfflineReplicas = int32(len(active) - len(online))
	number := func(match func(*member) bool) int32 { return count(online, match) }
	if p.set.Spec.PerAgent { // an agent counts once, even if it has two units or none
		s.OfflineReplicas = 0
		for _, host := range p.machines {
			if host.matches {
				s.DesiredReplicas++
			}
			if host.matches && !host.online {
				s.OfflineReplicas++
			}
		}
		number = func(match func(*member) bool) int32 {
			return p.countAgents(func(host machine, m *member) bool { return host.matches && m.online() && match(m) }) + p.leftBehind(match)
		}
	}
	s.Replicas, s.BusyReplicas = int32(len(active)+len(p.successors)), count(active, func(m *member) bool { return m.busy })
	s.UpdatedReplicas, s.ReadyReplicas, s.AvailableReplicas = number(p.matchesSpec), number((*member).ready), number(p.available)
	s.SleepingReplicas = number((*member).onCall)
	for _, m := range filter(online, (*member).ready) {
		p.wake(p.untilAvailable(m))
	}
}

// leftBehind counts the online agents that the template of a perAgent set excludes, and that still have an old unit in some state.
func (p *plan) leftBehind(inState func(*member) bool) int32 {
	return p.countAgents(func(host machine, m *member) bool {
		excluded := !host.matches && !host.evacuated
		return excluded && m.online() && !p.updated(m) && inState(m)
	})
}

// report sets the conditions, and follows the progress of the rollout.
func (p *plan) report() {
	s := &p.status
	minimum := max(min(1, p.minimum)-count(p.scope, (*member).asleep), p.minimum-count(p.scope, p.resting), 0)
	available := s.AvailableReplicas - p.leftBehind(p.available) // the minimum is about the agents that match
	message := fmt.Sprintf("%s, and the minimum is %d", p.share(available, "available"), minimum)
	if available >= minimum {
		p.setCondition(agentapi.Available, metav1.ConditionTrue, "MinimumReplicasAvailable", message)
	} else {
		p.setCondition(agentapi.Available, metav1.ConditionFalse, "MinimumReplicasUnavailable", message)
	}

	if p.verdict == worse {
		p.reportWorse()
		return
	}
	t := p.tally()
	reason, progressing, updated := agentapi.RollingOut, metav1.ConditionTrue, metav1.ConditionFalse
	switch {
	case t.complete:
		reason, updated = agentapi.RolloutComplete, metav1.ConditionTrue
	case p.yields:
		reason = agentapi.WaitingForDrain
	case t.unreachable:
		reason = agentapi.WaitingForAgents
	case t.waiting:
		reason = agentapi.WaitingForBusy
	case s.Progress == nil && t.idle+t.busy+t.lastIdle == 0:
		if reason = p.reasonWithoutOldUnits(); reason == agentapi.RolloutComplete {
			updated = metav1.ConditionTrue
		}
	}
	switch t.overdue = p.trackProgress(&t); {
	case p.set.Spec.Paused:
		reason, progressing = agentapi.Paused, metav1.ConditionUnknown
	case t.overdue:
		reason, progressing = agentapi.DeadlineExceeded, metav1.ConditionFalse
	}
	p.degraded = p.shortfall(&t)
	message = revisionPrefix(s) + p.describe(&t)
	if updated == metav1.ConditionTrue && t.available+t.resting < p.target {
		message = fmt.Sprintf("revision %d, which was complete: %s", s.Revision, p.describe(&t))
	}
	p.setCondition(agentapi.Progressing, progressing, reason, message)
	p.setCondition(agentapi.Updated, updated, reason, message)
}

// reportWorse gives Progressing the only reason that halts a leader of an earlier release, and fails its command "rollout status".
func (p *plan) reportWorse() {
	message := revisionPrefix(&p.status) + p.describeWorse()
	p.setCondition(agentapi.Progressing, metav1.ConditionFalse, agentapi.DeadlineExceeded, message)
	p.setCondition(agentapi.Updated, metav1.ConditionFalse, agentapi.Worse, message)
}

// reasonWithoutOldUnits returns the reason for a set that has only units of its stable template, but too few or too many.
func (p *plan) reasonWithoutOldUnits() string {
	switch last := meta.FindStatusCondition(p.set.Status.Conditions, agentapi.Progressing); {
	case last == nil || last.Reason == agentapi.RollingOut || last.Reason == agentapi.WaitingForBusy: // the last successors are starting
		return agentapi.RollingOut
	case last.Reason == agentapi.RolloutComplete && last.ObservedGeneration == p.set.Generation: // Available reports the loss of units
		return agentapi.RolloutComplete
	}
	return agentapi.Scaling
}

// tally is the state of a rollout on the agents that it can reach.
type tally struct {
	available, resting, starting int32     // updated units
	retried                      int32     // those of the available ones that are on trial
	idle, busy                   int32     // old units, of which the idle ones include those that are terminating
	lastIdle                     int32     // an old unit that stays because all others are busy
	failed                       []*member // units that wait to be replaced or restarted

	complete    bool
	overdue     bool // see trackProgress
	harmed      bool // casualties take up the budget, or an agent is silent
	unreachable bool // no agent could try the template, or only a silent one keeps it from being stable
	waiting     bool // nothing is left to do until an old unit is no longer busy
}

func (p *plan) tally() (t tally) {
	t.failed = filter(p.backingOff, func(m *member) bool { return m.failed() && p.updated(m) && !m.claimed() })
	t.failed = append(t.failed, filter(p.scope, func(m *member) bool { return m.crashed() && p.updated(m) })...)
	for _, m := range p.scope {
		switch {
		case !m.active() && (p.updated(m) || !m.terminating()):
		case p.updated(m) && p.available(m):
			t.available++
			if p.onTrial(m) {
				t.retried++
			}
		case p.updated(m) && p.resting(m):
			t.resting++
		case m.suspect():
		case p.updated(m):
			t.starting++
		case m.busy && !m.deleted:
			t.busy++
		case m.lastIdle:
			t.lastIdle++
		default:
			t.idle++
		}
	}
	silent := slices.ContainsFunc(p.members, (*member).suspect)
	t.harmed = p.verdict == awaitsAgents || silent
	settled := t.idle == 0 && !t.harmed && len(p.create) == 0 && !slices.ContainsFunc(p.remove, (*member).active)
	done := settled && t.busy+t.lastIdle == 0 && t.available+t.resting+p.excused >= p.target && !p.unmatched() && !p.shrinking
	t.unreachable = (done && p.untried && (p.set.Spec.PerAgent || p.status.DesiredReplicas > 0)) || (p.awaitsAgent && !t.harmed)
	t.unreachable = t.unreachable || (silent && t.idle+t.starting == 0 && p.verdict.leavesBudget())
	unproven := p.verdict == awaitsRequests && p.target > 0
	t.complete = done && !t.unreachable && !unproven
	var unplaced int32
	if t.busy+t.available+t.resting >= p.target { // the set has its size, and its busy units may hold the capacity that its surge waits for
		unplaced = count(p.scope, func(m *member) bool { return m.active() && p.updated(m) && m.status.Agent == "" })
	}
	excused := count(p.scope, func(m *member) bool { return m.active() && m.excused })
	backsOff := slices.ContainsFunc(p.backingOff, func(m *member) bool { return p.updated(m) && !m.excused })
	t.waiting = settled && t.busy+t.lastIdle > 0 && t.starting <= unplaced+excused && !backsOff
	return t
}

// trackProgress updates Progress and StableRevision, and reports whether the rollout has exceeded its deadline.
func (p *plan) trackProgress(t *tally) (overdue bool) {
	s := &p.status
	if s.Progress == nil {
		return false
	}
	// A template has proven itself when it serves wherever it can.
	everywhere := t.waiting || t.available+t.resting+t.busy+p.excused >= p.target || p.provenInUse()
	proven := t.available+p.sleeping() > 0 && t.idle == 0 && !t.harmed && !p.retainsUnits() && everywhere
	if (proven && p.verdict != awaitsRequests) || p.needsNoProof() {
		p.recordOverruling()
		s.Progress, s.Casualties, s.StableRevision = nil, nil, s.Revision
		meta.RemoveStatusCondition(&s.Conditions, agentapi.TemplateAccepted)
		return false
	}
	switch {
	case p.set.Spec.Paused:
		s.Progress.Time = nil
		return false
	case p.exceeded():
		return true
	case p.deadlineSuspended(t):
		s.Progress.Time = nil
		return false
	case s.Progress.Time == nil, p.drainAdvanced(), t.available+t.resting > s.Progress.AvailableReplicas,
		s.Progress.Time.Sub(p.now) > maxSkew:
		s.Progress.AvailableReplicas = max(s.Progress.AvailableReplicas, t.available+t.resting)
		s.Progress.Time = new(metav1.NewTime(p.now).Rfc3339Copy())
	}
	deadline := deadlineOf(p.set)
	left := max(remaining(s.Progress.Time, deadline, p.now), deadline-p.now.Sub(p.started))
	p.wake(left)
	return left == 0
}

func (p *plan) deadlineSuspended(t *tally) bool {
	return t.complete || t.waiting || t.unreachable || p.awaitsEnd || p.awaitsDrain() || p.awaitsTraffic()
}

// scaledToZero reports whether a set neither has nor wants a unit.
func (p *plan) scaledToZero() bool {
	return !p.set.Spec.PerAgent && p.status.DesiredReplicas == 0 && p.status.Replicas == 0
}

// needsNoProof reports whether a set that is scaled to zero has no use for an earlier template. A rollout that began while it had units
// continues when it has some again.
func (p *plan) needsNoProof() bool {
	beginsEmpty := p.status.Revision != p.set.Status.Revision && p.set.Status.Replicas == 0
	return p.scaledToZero() && (beginsEmpty || p.status.StableRevision == 0 || p.trusts(p.current.Hash))
}

// share returns how many of the desired units are in a state. A surge can make them more than all.
func (p *plan) share(n int32, state string) string {
	desired := p.status.DesiredReplicas
	text := fmt.Sprintf("%d of %d units are %s", min(n, desired), desired, state)
	if n > desired {
		text += fmt.Sprintf(", plus %d extra", n-desired)
	}
	return text
}

func (p *plan) describe(t *tally) string {
	s := &p.status
	text := p.share(t.available, "updated and available")
	if p.sleeping() > 0 {
		text = p.share(t.available+p.sleeping(), "updated and available or asleep") + fmt.Sprintf(" (%d asleep)", p.sleeping())
	}
	note := func(n int32, what string) {
		if n > 0 {
			text += fmt.Sprintf(", %d %s", n, what)
		}
	}
	note(t.starting-count(t.failed, (*member).crashed), "not available yet")
	failing, prepared := filter(p.successors, (*member).crashed), count(p.successors, (*member).prepared)
	note(int32(len(p.successors)-len(failing))-prepared, "being prepared")
	note(prepared, "prepared")
	note(t.retried, "just started after repeated failures")
	claimed := count(p.scope, func(m *member) bool { return p.updated(m) && p.resting(m) && !m.suspended && m.claimed() })
	note(claimed, "claimed and not available")
	note(t.resting-claimed-p.sleeping(), "suspended")
	note(int32(len(t.failed)+len(failing)), "failed")
	note(t.idle+t.lastIdle, "old")
	note(t.busy, "old and busy")
	note(s.OfflineReplicas, "on offline agents")
	if s.Progress != nil && p.scaledToZero() {
		text += "; the template has to prove itself when the set is scaled up"
	}
	if p.set.Spec.PerAgent {
		note(s.DesiredReplicas-s.OfflineReplicas-p.target, "on agents that take no new units")
	}
	return text + p.describeObstacles(t) + cmp.Or(p.describeVerdict(t.overdue), p.describeProof()) + p.describeSpare() +
		describePreparation(p.successors)
}

// describeObstacles returns what keeps the set from replacing its old units, or "".
func (p *plan) describeObstacles(t *tally) (text string) {
	s := &p.status
	failed := slices.Concat(t.failed, filter(p.successors, (*member).crashed))
	noAgent := (p.set.Spec.PerAgent && s.DesiredReplicas == 0) || (p.matchesNoAgent && t.idle > 0)
	if noAgent {
		text += "; the template matches no agent"
	}
	if p.spare <= 0 && p.set.Spec.MinAvailable != nil && t.idle > 0 {
		text += "; minAvailable is " + p.set.Spec.MinAvailable.String()
	}
	if p.awaited != "" {
		text += "; " + p.awaited
	}
	if len(failed) > 0 {
		text += "; " + failed[0].describeFailure()
	} else if at := slices.IndexFunc(p.ended, func(m *member) bool { return m.failed() && p.updated(m) }); at >= 0 && s.Progress != nil {
		text += "; " + p.ended[at].describeFailure() // a halted rollout starts no further unit, but still reports why
	}
	return text + p.describeWait()
}

// describeWait names a unit that finds no agent, is to restart, or whose wake-up postpones its removal, or returns "".
func (p *plan) describeWait() string {
	for _, m := range p.scope {
		switch {
		case !m.active() || m.removed:
		case m.waking && m.spared:
			return fmt.Sprintf("; %s stays while it wakes", m.name())
		case m.restarting:
			return fmt.Sprintf("; %s is unavailable until it restarts, or loses its annotation %s", m.name(), agentapi.RestartAnnotation)
		case m.is(unitstate.InQueue) && p.unplaceable(m): // one that only waits for capacity has no message
			return strings.TrimSuffix(fmt.Sprintf("; %s waits for an agent: %s", m.name(), abbreviate(m.status.Message)), ": ")
		}
	}
	return ""
}

func (p *plan) setCondition(name string, value metav1.ConditionStatus, reason, message string) {
	at := metav1.NewTime(p.now).Rfc3339Copy()
	c := metav1.Condition{Type: name, Status: value, Reason: reason, Message: message, LastTransitionTime: at}
	controller.SetCondition(&p.status.Conditions, p.set, c)
}

// conclude completes the status with the result of the plan's writes.
func (p *plan) conclude(err error) {
	if err == nil && p.obstacle != "" {
		p.setCondition(agentapi.ReplicaFailure, metav1.ConditionTrue, "NameTaken", p.obstacle)
	} else {
		p.noteFailure(err)
	}
	p.explainStall()
	p.summarize()
	p.recordResults()
}

// noteFailure sets or removes the condition ReplicaFailure.
func (p *plan) noteFailure(err error) {
	if err == nil {
		meta.RemoveStatusCondition(&p.status.Conditions, agentapi.ReplicaFailure)
		return
	}
	// A message with the generated name of a unit would change the status, and so cause the next attempt at once.
	message := err.Error()
	c := meta.FindStatusCondition(p.status.Conditions, agentapi.ReplicaFailure)
	if c != nil && c.Reason == "FailedWrite" && c.ObservedGeneration == p.set.Generation {
		message = c.Message
	}
	p.setCondition(agentapi.ReplicaFailure, metav1.ConditionTrue, "FailedWrite", message)
}
