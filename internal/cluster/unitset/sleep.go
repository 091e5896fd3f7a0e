package unitset

import (
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// sleeps reports whether a unit is asleep, or is about to be unbound for that. A plan treats it as suspended, except that it has been
// ready and serves the next connection.
func sleeps(s *agent.UnitStatus) bool {
	return s.Asleep() || s.Phase == agent.Stopped && s.Reason == agentapi.Asleep
}

func (m *member) asleep() bool { return m.active() && sleeps(m.status) }

// provesTemplate reports whether a unit shows that the current template works.
func (p *plan) provesTemplate(m *member) bool { return p.updated(m) && (p.available(m) || m.asleep()) }

// sleeping returns how many of tally.resting are asleep.
func (p *plan) sleeping() int32 {
	return count(p.scope, func(m *member) bool { return p.updated(m) && m.asleep() && p.resting(m) })
}
