package agents

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/scheduler"
)

// A retry takes three writes, and needs nothing from the agent:
//
//  1. The API server stores the agent's report of Failed as Stopped, with the next Retries and RetryAt.
//  2. The unit controller returns the unit to the queue, like any that is Stopped.
//  3. At RetryAt it clears that field, and only then does the scheduler see the unit.

const (
	reasonRetrying = "Retrying"

	defaultBackoff    = 10 * time.Second
	maxDoubledBackoff = 10 * time.Minute

	maxBackoff   = 24 * time.Hour
	maxRetries   = 10_000
	maxExitCodes = 256
)

func validateRetry(r agent.Retry, policy agent.Policy) error {
	switch {
	case r.Limit < 0 || r.Limit > maxRetries:
		return fmt.Errorf("its limit of retries is %d, want between 1 and %d, or 0 for none", r.Limit, maxRetries)
	case r.Limit == 0 && (len(r.ExitCodes) > 0 || r.Backoff != 0):
		return errors.New("it has exit codes or a back-off for retries, but their limit is 0: set Retry.Limit")
	case r.Limit > 0 && policy.Restart != "":
		return fmt.Errorf("it has both retries and the restart policy %s, want Retry to place it again or Policy.Restart to keep its agent",
			policy.Restart)
	case len(r.ExitCodes) > maxExitCodes:
		return fmt.Errorf("it has %d exit codes for retries, want at most %d, or none to retry any failure", len(r.ExitCodes), maxExitCodes)
	case slices.Contains(r.ExitCodes, 0):
		return errors.New("its exit codes for retries include 0, want those of failures, or none to retry any failure")
	}
	return validateDuration("back-off for retries", r.Backoff, maxBackoff, defaultBackoff.String())
}

// retryIfDue turns a write of the phase Failed into the first step of a retry, if one is due.
func (d *declared) retryIfDue(was, now *agent.UnitStatus, r agent.Retry) {
	if now.Phase != agent.Failed || !retryDue(was, now, r) {
		return
	}
	// The controllers of an earlier release would drop the count, and repeat the unit without a limit or a back-off.
	if err := d.pools.checkMembers(); err != nil {
		now.Message += "; it is not retried because " + err.Error()
		return
	}
	beginRetry(now, r, time.Now())
}

// retryDue reports whether a bound unit is to be retried after the failure that now describes.
func retryDue(was, now *agent.UnitStatus, r agent.Retry) bool {
	switch {
	case extendedOf(was).Retries >= r.Limit, exhausted(now), now.Reason == reasonWaitTimedOut, now.Reason == reasonGangFailed:
		return false
	case len(r.ExitCodes) == 0:
		return true
	}
	return now.Reason != agentapi.PrepareFailed && slices.Contains(r.ExitCodes, now.ExitCode)
}

func beginRetry(s *agent.UnitStatus, r agent.Retry, now time.Time) {
	s.Phase = agent.Stopped
	changeExtended(s, func(e *agent.ExtendedStatus) {
		e.Retries++
		// Times are stored in whole seconds, and a retry is never early.
		e.RetryAt = new(metav1.NewTime(now.Add(backoff(r, e.Retries) + time.Second - 1).Truncate(time.Second)))
	})
}

// backoff returns the delay before a retry. The first has the number 1.
func backoff(r agent.Retry, number int32) time.Duration {
	delay := cmp.Or(r.Backoff, defaultBackoff)
	limit := max(delay, maxDoubledBackoff)
	for ; number > 1 && delay > 0 && delay < limit; number-- {
		delay *= 2
	}
	return min(delay, limit)
}

// backingOff reports whether a unit is between the first and the last step of a retry.
func backingOff(s *agent.UnitStatus) bool { return s.Keelson != nil && s.Keelson.RetryAt != nil }

// describeRetry gives a unit that waits for its retry a reason and a message.
func describeRetry(s *agent.UnitStatus, limit int32) {
	number := extendedOf(s).Retries
	s.Reason, s.Message = reasonRetrying, fmt.Sprintf("retry %d of %d", number, max(limit, number))
	if stop := s.LastStop(); stop != nil {
		s.Message += fmt.Sprintf(" after %s on %s: %s", stop.Reason, stop.Agent, stop.Message)
	}
}

// endBackoff takes the last step of a retry, if its time has come. The unit's wait counts from then.
func endBackoff(s *agent.UnitStatus, now time.Time) {
	if backingOff(s) && !now.Before(s.Keelson.RetryAt.Time) {
		s.QueuedAt = new(metav1.NewTime(now))
		changeExtended(s, func(e *agent.ExtendedStatus) { e.RetryAt = nil })
	}
}

// retryScore prefers any agent to the one on which a retried unit has last failed. Unlike failureScore it goes by the unit's status, so it
// holds after a failover and a back-off of any length, and for any failure.
type retryScore struct{ pool *pool }

// Name implements scheduler.Plugin.
func (retryScore) Name() string { return "AgentRetries" }

// Weight implements scheduler.Weigher. It outweighs the other scores.
func (retryScore) Weight() int64 { return 40 }

// Score implements scheduler.Score.
func (r retryScore) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	if failedOn := r.failedOn(c.Unit); failedOn == "" || failedOn == t.Name {
		return 0
	}
	return scheduler.MaxScore
}

// Group implements scheduler.Grouper.
func (r retryScore) Group(u *scheduler.Unit) (g scheduler.Grouping, _ bool) {
	if failedOn := r.failedOn(u); failedOn != "" {
		g = failureCounts{failedOn: 1}.grouping()
	}
	g.ScoreOnly = true
	return g, true
}

func (r retryScore) failedOn(u *scheduler.Unit) string {
	if e := r.pool.declaredOf(u).status(u.Object).Keelson; e != nil && e.Retries > 0 && e.LastStop != nil {
		return e.LastStop.Agent
	}
	return ""
}
