package agents

import (
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// affinity is plugins.NodeAffinity with its own verdict for a unit that is pinned by its data, whose user has specified no affinity.
type affinity struct {
	plugins.NodeAffinity
	pool *pool
}

// dataAgent returns the agent to which a unit's data pins it, or "".
func (a affinity) dataAgent(u *scheduler.Unit) string {
	if s := a.pool.declaredOf(u).status(u.Object); pinned(s) {
		return s.Data().Agent
	}
	return ""
}

// Filter implements scheduler.Filter.
func (a affinity) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	v := a.NodeAffinity.Filter(c, t)
	if v == nil {
		return nil
	}
	if name := a.dataAgent(c.Unit); name != "" && name != t.Name {
		return scheduler.RejectForGood("node(s) did not have its data")
	}
	return v
}

// Group implements scheduler.Grouper.
func (a affinity) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	g, ok := a.NodeAffinity.Group(u)
	if a.dataAgent(u) != "" {
		g.Unit += "/data"
	}
	return g, ok
}
