package agent

import "github.com/keelson-dev/keelson/internal/unit/unitstate"

// InState reports whether the agent considers a unit to be in a state.
func InState(s *UnitStatus, state unitstate.State) bool { return s.is(state) }
