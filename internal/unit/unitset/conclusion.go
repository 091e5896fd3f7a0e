package unitset

import (
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// conclude completes the status with the result of the plan's writes.
func (p *plan) conclude(err error) {
	p.noteFailure(err)
	p.explainStall()
	p.summarize()
	p.recordResults()
}

// noteFailure sets or removes the condition ReplicaFailure.
func (p *plan) noteFailure(err error) {
	switch c := meta.FindStatusCondition(p.status.Conditions, agentapi.ReplicaFailure); {
	case err == nil && p.obstacle == "":
		meta.RemoveStatusCondition(&p.status.Conditions, agentapi.ReplicaFailure)
	case err == nil:
		p.setCondition(agentapi.ReplicaFailure, metav1.ConditionTrue, "NameTaken", p.obstacle)
	case c != nil && c.Reason == "FailedWrite" && c.ObservedGeneration == p.set.Generation:
		// A message with the generated name of another unit would change the status, and so cause the next attempt at once.
	default:
		p.setCondition(agentapi.ReplicaFailure, metav1.ConditionTrue, "FailedWrite", err.Error())
	}
}

const rejectionPrefix = "; the API has rejected a write: "

// explainStall adds the error of the set's writes, such as an exceeded quota, to the messages of a rollout that has exceeded its deadline.
// Such a rollout attempts no further write, and so loses the condition ReplicaFailure. A rollback keeps writing.
func (p *plan) explainStall() {
	if reasonOf(&p.status) != agentapi.DeadlineExceeded {
		return
	}
	var rejection string
	if c := meta.FindStatusCondition(p.set.Status.Conditions, agentapi.Progressing); p.exceeded() && p.verdict != worse {
		_, rejection, _ = strings.Cut(c.Message, rejectionPrefix)
	}
	if c := meta.FindStatusCondition(p.status.Conditions, agentapi.ReplicaFailure); c != nil && c.Reason == "FailedWrite" {
		rejection = c.Message
	}
	if rejection == "" {
		return
	}
	for _, name := range []string{agentapi.Progressing, agentapi.Updated} {
		c := meta.FindStatusCondition(p.status.Conditions, name)
		p.setCondition(name, c.Status, c.Reason, c.Message+rejectionPrefix+rejection)
	}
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
