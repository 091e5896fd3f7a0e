package unitstate

import (
	"fmt"

	"github.com/keelson-dev/keelson/agent"
)

// transitions has every change of state that one write can make. The diagram in docs/agents.md is generated from it.
var transitions = [...]struct {
	from, to State
	by       Writer
	label    string
}{
	{Queued | Waking | Suspended, Starting, ControlPlane, "placed"}, // the scheduler can see a resumption first
	{Waiting, Suspended, ControlPlane, "suspended"},
	{Suspended, BackingOff | InQueue&^Waking, ControlPlane, "resumed"},
	{BackingOff, InQueue &^ Waking, ControlPlane, "retried"},
	{Asleep, Waking | AwaitingData, ControlPlane, "woken"},
	{InQueue, AwaitingData, ControlPlane, "data unavailable"},
	{AwaitingData, InQueue, ControlPlane, "data available"},
	{AwaitingGang, Queued, ControlPlane, "gang stopped"},

	{Bound, Running, Agent, "started"},
	{Bound, Running, ControlPlane, "adopted"},
	{Active, Bound, Agent, "interrupted"},
	{Active, Stopping, ControlPlane | Client, "evicted"},
	{Bound, Stopped, ControlPlane, "evicted"},
	{Active | Stopping, Stopped | FallingAsleep, Agent, "reported"},
	{Active | Stopping, Succeeded | Failed, Agent, "exited"},

	// A unit that has not started, or whose agent is lost, skips Stopped.
	{Active | Leaving, Suspended | InQueue&^Waking, ControlPlane, "unbound"},
	{Stopped, BackingOff, ControlPlane, "unbound"},
	{FallingAsleep, Asleep | Waking, ControlPlane, "unbound"},
	{Waiting | Active | Leaving, Failed | Canceled, ControlPlane, "ended"},
}

// Allows reports whether a writer may take a unit from one state to another.
func Allows(by Writer, from, to State) bool {
	for _, t := range &transitions {
		if t.by&by != 0 && t.from&from != 0 && t.to&to != 0 {
			return true
		}
	}
	return false
}

// Check returns an error unless one write can change was into now. They must be consecutive stored versions of one unit.
func Check(was, now *agent.UnitStatus) error {
	switch from, to := Of(was), Of(now); {
	case from != to && !Allows(anyone, from, to):
		return fmt.Errorf("a unit that is %s cannot become %s", from, to)
	case to&Ended == 0 && (to&Waiting != 0) != (now.Agent == ""):
		return fmt.Errorf("a unit that is %s has the agent %q", to, now.Agent)
	case was.Agent != "" && to&Waiting == 0 && (now.Agent != was.Agent || now.Fence != was.Fence && !adopts(was, now)):
		return fmt.Errorf("the binding %d to %s became %d to %q without a wait", was.Fence, was.Agent, now.Fence, now.Agent)
	case now.Starts < was.Starts:
		return fmt.Errorf("the starts fell from %d to %d", was.Starts, now.Starts)
	}
	return nil
}
