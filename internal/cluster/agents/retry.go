package agents

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/cluster/agents/avoidance"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/scheduler"
)

const (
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
	return validateDuration("back-off for retries", r.Backoff, maxBackoff, unitstate.DefaultBackoff.String())
}

// retryScore prefers any agent to the one on which a retried unit has last failed. Unlike package avoidance it goes by the status, so it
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
		g = avoidance.Counts{failedOn: 1}.Grouping()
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
