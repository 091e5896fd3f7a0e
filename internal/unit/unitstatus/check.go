package unitstatus

import (
	"fmt"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// Check returns an error unless one write can change was into now. They must be consecutive stored versions of one unit.
func Check(was, now *agent.UnitStatus) error {
	from, to := Of(was), Of(now)
	keepsBinding := now.Agent == was.Agent && (now.Fence == was.Fence || to == unitstate.Adopted)
	adoptsResult := to.In(unitstate.Succeeded|unitstate.Failed) && now.Fence != was.Fence && now.StartedAt != nil
	switch {
	case from != to && !unitstate.Allows(unitstate.Anyone, from, to):
		return fmt.Errorf("a unit that is %s cannot become %s", from, to)
	case !to.In(unitstate.Ended) && to.In(unitstate.Waiting) != (now.Agent == ""):
		return fmt.Errorf("a unit that is %s has the agent %q", to, now.Agent)
	case adoptsResult && now.Starts >= was.Starts:
	case was.Agent != "" && !to.In(unitstate.Waiting) && !keepsBinding:
		return fmt.Errorf("the binding %d to %s became %d to %q without a wait", was.Fence, was.Agent, now.Fence, now.Agent)
	case now.Starts < was.Starts:
		return fmt.Errorf("the starts fell from %d to %d", was.Starts, now.Starts)
	}
	return nil
}
