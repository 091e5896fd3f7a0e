package unitstate

import (
	"iter"
	"slices"
)

// Writer is a set of the parties that write a unit's status.
type Writer uint8

// The writers.
const (
	ControlPlane Writer = 1 << iota // by an event, or within any write
	Agent                           // the one that the unit is bound to
	Application                     // the running unit, through its agent
	Client                          // any other user, and only to evict the unit

	Anyone = ControlPlane | Agent | Application | Client
)

// Transition leads from any state of one set to any of another.
type Transition struct {
	From, To State
	By       Writer
	Label    string
}

// transitions has every change of state that one write can make. The diagram in docs/agents.md is generated from it.
var transitions = [...]Transition{
	{Queued | Waking | Suspended, Starting, ControlPlane, "placed"}, // the scheduler can see a resumption first
	{Waiting, Suspended, ControlPlane, "suspended"},
	{Suspended, BackingOff | InQueue&^Waking, ControlPlane, "resumed"},
	{BackingOff, InQueue &^ Waking, ControlPlane, "retried"},
	{Asleep, Waking | AwaitingData, ControlPlane, "woken"},
	{InQueue, AwaitingData, ControlPlane, "data unavailable"},
	{AwaitingData, InQueue, ControlPlane, "data available"},
	{AwaitingGang, Queued, ControlPlane, "gang stopped"},

	{Active, Running, Agent, "started"}, // or a drain was called off
	{Active, Adopted, ControlPlane, "adopted"},
	{Started, Draining | StoppingToSleep, Agent, "about to stop"},
	{Active, Bound, Agent, "interrupted"},
	{Active, Stopping, ControlPlane | Client, "evicted"},
	{Bound, Stopped, ControlPlane, "evicted"},
	{OnAgent, Stopped | FallingAsleep, Agent, "reported"},
	{OnAgent, Succeeded | Failed, Agent, "exited"},

	// A unit that has not started, or whose agent is lost, skips Stopped.
	{Active | Leaving, Suspended | InQueue&^Waking, ControlPlane, "unbound"},
	{Stopped, BackingOff, ControlPlane, "unbound"},
	{FallingAsleep, Asleep | Waking, ControlPlane, "unbound"},
	{Waiting | Active | Leaving, Failed | Canceled, ControlPlane, "ended"},
	{Waiting | Active | Leaving, Succeeded | Failed, ControlPlane, "result adopted"},
}

// Transitions yields the rows of the table, with their indexes.
func Transitions() iter.Seq2[int, Transition] { return slices.All(transitions[:]) }

// Allows reports whether a writer may take a unit from one state to another.
func Allows(by Writer, from, to State) bool {
	for _, t := range &transitions {
		if t.By&by != 0 && from.In(t.From) && to.In(t.To) {
			return true
		}
	}
	return false
}
