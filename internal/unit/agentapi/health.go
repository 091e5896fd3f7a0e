package agentapi

import (
	"encoding/json"
	"time"
)

// Annotations of an agent's object, which only the control plane sets.
const (
	// ProblemAnnotation holds State.Problem of a ready agent.
	ProblemAnnotation = "agent.keelson.dev/problem"

	// ReleaseAnnotation holds State.Release.
	ReleaseAnnotation = "agent.keelson.dev/release"

	// OfflineSinceAnnotation holds when an agent that is not ready stopped or was found to be lost, in RFC 3339.
	OfflineSinceAnnotation = "agent.keelson.dev/offline-since"

	// ClosedAnnotation holds a Closure for each namespace that the agent is closed to, as a JSON object. Cluster-scoped units have
	// the empty namespace.
	ClosedAnnotation = "agent.keelson.dev/closed"
)

// WatchProblem begins the State.Problem of an agent whose list or watch of units does not work.
const WatchProblem = "it cannot follow its "

// Closure keeps the new units of a namespace off an agent, because units fail there that succeed elsewhere.
type Closure struct {
	Until time.Time `json:"until"`
	Count int       `json:"count"` // of the closures in a row, including this one
}

// Closures decodes the value of ClosedAnnotation. An invalid one closes nothing.
func Closures(annotation string) (byNamespace map[string]Closure) {
	if annotation == "" || json.Unmarshal([]byte(annotation), &byNamespace) != nil {
		return nil
	}
	return byNamespace
}

// DescribeUnits names the units that a Closure keeps away.
func DescribeUnits(namespace string) string {
	if namespace == "" {
		return "cluster-scoped units"
	}
	return "units of the namespace " + namespace
}
