package unitset

import (
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/cluster/unitstate"
)

// sleeps reports whether a unit is asleep, or is about to be unbound for that. A plan treats it as suspended, except that it has been
// ready and serves the next connection.
func sleeps(s *agent.UnitStatus) bool {
	return unitstate.Is(s, unitstate.Asleep|unitstate.FallingAsleep)
}

func (m *member) asleep() bool { return m.active() && sleeps(m.status) }

// onCall reports whether a unit sleeps, and could wake. The disruption budget counts it, or a unit in use could never be replaced while the
// others sleep.
func (m *member) onCall() bool { return m.asleep() && !m.offline() }

// starts returns how often a unit has started, apart from wake-ups.
func (m *member) starts() int32 { return m.status.Starts - m.extended().Sleeps }

// sleeping returns how many of tally.resting are asleep.
func (p *plan) sleeping() int32 {
	return count(p.scope, func(m *member) bool { return p.updated(m) && m.asleep() && p.resting(m) })
}
