package unitset

import (
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// The values of agent.Revision.Result.
const (
	resultInProgress = "InProgress"
	resultPaused     = "Paused"
	resultComplete   = "Complete"
	resultStalled    = "Stalled"
	resultWorse      = "Worse"
	resultOverruled  = "Overruled"
	resultSuperseded = "Superseded"
)

const maxResultBytes = 1024 // of agent.Revision.Message

// recordResults completes the history of a status that is written anyway. So it causes no write of its own.
func (p *plan) recordResults() {
	s := &p.status
	if p.set.Spec.Completions != nil || !p.statusChanged() {
		return
	}
	current := latestOf(s)
	if p.begins() {
		current.StartedAt = stamp(p.now)
	}
	switch current.Result = resultOf(s); current.Result {
	case resultStalled, resultWorse:
		current.Message = obstacleOf(s)
	case resultOverruled:
	default:
		current.Message = ""
	}
	for _, m := range slices.Concat(p.members, p.successors) {
		p.recordFailure(m)
	}
}

// supersede gives the current revision its final result, from the status of its last reconcile.
func supersede(s *status) {
	current := latestOf(s)
	current.Result = resultOf(s)
	if current.Result == resultComplete || current.Result == resultOverruled {
		return
	}
	current.Message = obstacleOf(s)
	if current.Result != resultStalled && current.Result != resultWorse {
		current.Result = resultSuperseded
	}
}

// resultOf returns the result of the current revision.
func resultOf(s *status) string {
	reason, succeeded := reasonOf(s), s.Progress == nil
	replacing := reason == agentapi.RollingOut || reason == agentapi.WaitingForBusy // a template succeeds before its last old units go
	switch {
	case succeeded && latestOf(s).Result == resultOverruled:
		return resultOverruled
	case reason == agentapi.RolloutComplete && (succeeded || s.DesiredReplicas > 0):
		return resultComplete
	case succeeded && latestOf(s).Result == resultComplete: // whatever has happened to the set since
		return resultComplete
	case succeeded && !replacing && s.UpdatedReplicas+s.OfflineReplicas >= s.Replicas:
		return resultComplete
	case isWorse(s.Conditions):
		return resultWorse
	case reason == agentapi.DeadlineExceeded:
		return resultStalled
	case reason == agentapi.Paused:
		return resultPaused
	}
	return resultInProgress
}

func isWorse(conditions []metav1.Condition) bool {
	c := meta.FindStatusCondition(conditions, agentapi.Updated)
	return c != nil && c.Reason == agentapi.Worse
}

// obstacleOf returns how far the current rollout has come and what it waits for, or the evidence against its template.
func obstacleOf(s *status) string {
	reason, text := storedVerdict(s)
	if reason == agentapi.Worse {
		return text
	}
	text = ""
	if c := meta.FindStatusCondition(s.Conditions, agentapi.Progressing); c != nil {
		text = strings.TrimPrefix(c.Message, revisionPrefix(s))
	}
	if c := meta.FindStatusCondition(s.Conditions, agentapi.ReplicaFailure); c != nil && !strings.HasSuffix(text, c.Message) {
		text += "; " + c.Message
	}
	return strings.ToValidUTF8(text[:min(len(text), maxResultBytes)], "")
}

// recordFailure keeps a unit's failure with its revision, unless that has a later one.
func (p *plan) recordFailure(m *member) {
	failed, at := m, m.status.EndedAt
	switch {
	case m.failed():
	case m.stoppedByFailure(): // it may run again by now
		failed, at = m.atLastStop(), new(m.status.LastStop().At)
	case !m.crashed():
		return
	}
	i := slices.IndexFunc(p.status.History, func(r revision) bool { return r.Hash == m.hash })
	if i < 0 {
		return
	}
	r, text := &p.status.History[i], failed.describeFailure()
	if at.IsZero() && text != r.LastFailure { // a failed preparation has no time
		at = stamp(p.now)
	}
	if !at.IsZero() && !at.Before(r.LastFailureAt) {
		r.LastFailure, r.LastFailureAt = text, at
	}
}
