package unitset

import (
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// shortfall returns why the units that are online are not as they should be, or "".
func (p *plan) shortfall(t *tally) (reason string) {
	missing := p.target - t.available - t.resting
	switch {
	case missing > 0 && len(t.failed) > 0, t.retried > 0 && missing+t.retried > p.tolerated:
		return agentapi.UnitsFailing
	case missing > p.tolerated, p.status.DesiredReplicas > 0 && p.status.AvailableReplicas+t.resting == 0:
		return agentapi.UnitsUnavailable
	}
	return ""
}

// onTrial reports whether an available unit follows repeated failures, and has yet to last. Without minReadySeconds, a set in a crash
// loop would otherwise be ready at each attempt.
func (p *plan) onTrial(m *member) bool {
	const repeated = 2
	if (m.earlierFailures() < repeated && !unitstatus.FailsRepeatedly(m.status)) || m.claimed() {
		return false
	}
	left := remaining(m.status.AvailableAt, healthyRun, p.now)
	p.wake(left)
	return left > 0
}

// summarize derives the conditions that kstatus reads from the others. It takes the first of Reconciling and Stalled that is true, so a
// set has at most one of them. Source: sigs.k8s.io/cli-utils/pkg/kstatus/status, checkGenericProperties.
func (p *plan) summarize() {
	updated := meta.FindStatusCondition(p.status.Conditions, agentapi.Updated)
	failure := meta.FindStatusCondition(p.status.Conditions, agentapi.ReplicaFailure)
	ready, abnormal := metav1.ConditionFalse, agentapi.Reconciling
	reason, message := updated.Reason, updated.Message
	switch {
	case reason == agentapi.DeadlineExceeded, reason == agentapi.Worse, reason == agentapi.IndexesFailed, reason == agentapi.Canceled:
		abnormal = agentapi.Stalled
	case failure != nil && reason != agentapi.Complete:
		reason, message = failure.Reason, failure.Message
	case updated.Status != metav1.ConditionTrue:
	case p.degraded != "":
		reason = p.degraded
	default:
		ready, abnormal = metav1.ConditionTrue, ""
	}
	p.setCondition(agentapi.Ready, ready, reason, message)
	for _, name := range []string{agentapi.Reconciling, agentapi.Stalled} {
		if name == abnormal {
			p.setCondition(name, metav1.ConditionTrue, reason, message)
		} else {
			meta.RemoveStatusCondition(&p.status.Conditions, name)
		}
	}
}
