package agents

import (
	"github.com/keelson-dev/keelson/internal/unit/agents/avoidance"
	"github.com/keelson-dev/keelson/scheduler"
)

// retryScore prefers any agent to the one on which a retried unit has last failed. Unlike package avoidance it uses the status, so it holds
// after a failover and a back-off of any length, and for any failure.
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
