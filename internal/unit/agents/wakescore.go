package agents

import (
	"github.com/keelson-dev/keelson/internal/unit/agents/avoidance"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/scheduler"
)

// wakeScore prefers the agent that has the data of a waking unit. An unclaimed spare is not pinned, and would start empty elsewhere.
type wakeScore struct{ pool *pool }

// Name implements scheduler.Plugin.
func (wakeScore) Name() string { return "AgentData" }

// Weight implements scheduler.Weigher. It outweighs the other scores, including retryScore.
func (wakeScore) Weight() int64 { return 100 }

// Score implements scheduler.Score.
func (w wakeScore) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	if w.dataAgent(c.Unit) == t.Name {
		return scheduler.MaxScore
	}
	return 0
}

// Group implements scheduler.Grouper.
func (w wakeScore) Group(u *scheduler.Unit) (g scheduler.Grouping, _ bool) {
	if name := w.dataAgent(u); name != "" {
		g = avoidance.Counts{name: 1}.Grouping()
	}
	g.ScoreOnly = true
	return g, true
}

func (w wakeScore) dataAgent(u *scheduler.Unit) string {
	s := w.pool.declaredOf(u).status(u.Object)
	if data := s.Data(); data != nil && !data.Pinned && unitstatus.Is(s, unitstate.Waking) {
		return data.Agent
	}
	return ""
}
