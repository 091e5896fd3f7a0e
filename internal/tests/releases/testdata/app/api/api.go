// Package api has the kinds of the application that TestMixedVersions runs.
package api

import (
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TaskSpec describes a unit.
type TaskSpec struct {
	// Version is printed at each start.
	Version string `json:"version,omitempty"`

	// Result is how the task ends: Succeed or Fail. With any other, it runs until it is stopped.
	Result string `json:"result,omitempty"`

	// Needs is an agent.Needs as JSON. A build ignores the fields that its release lacks, like an application that does not set them yet.
	Needs string `json:"needs,omitempty"`
}

// The values of TaskSpec.Result.
const (
	Succeed = "Succeed"
	Fail    = "Fail"
	Serve   = "Serve" // HTTP, at the port "http"

	ServeErrors = "ServeErrors" // like Serve, with the status 500
)

// TaskStatus is the state of a unit.
type TaskStatus struct {
	agent.UnitStatus `json:",inline"`

	// StartedBy is the build whose agent last started the task.
	StartedBy string `json:"startedBy,omitempty"`

	// Note is for clients.
	Note string `json:"note,omitempty"`
}

// ScriptSpec describes a unit that runs as a container and outlives its agent.
type ScriptSpec struct {
	Agent string `json:"agent"`
	Text  string `json:"text"`
}

// ScriptStatus is the state of such a unit.
type ScriptStatus struct {
	agent.UnitStatus `json:",inline"`
}

// The objects of the kinds.
type (
	Machine = kind.Object[struct{}, struct{}]
	Task    = kind.Object[TaskSpec, TaskStatus]
	TaskSet = agent.Set[TaskSpec]
	Script  = kind.Object[ScriptSpec, ScriptStatus]
)

// The kinds.
var (
	Machines = kind.Must(kind.Define[struct{}, struct{}]("mixed.example.com/v1", "Machine")).ClusterScoped()
	Tasks    = kind.Must(kind.Define[TaskSpec, TaskStatus]("mixed.example.com/v1", "Task"))
	TaskSets = kind.Must(agent.DefineSet[TaskSpec](Tasks.Kind(), "TaskSet"))
	Scripts  = kind.Must(kind.Define[ScriptSpec, ScriptStatus]("mixed.example.com/v1", "Script"))
)

// Slots is how much each agent offers of the resource "slots".
const Slots = 3
