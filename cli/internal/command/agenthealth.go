package command

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// agentHealth is what the control plane has found out about the agents of one kind, by their names.
type agentHealth struct {
	OfflineSince map[string]time.Time                   `json:"offlineSince,omitempty"`
	Unhealthy    map[string]string                      `json:"unhealthy,omitempty"`
	Closed       map[string]map[string]agentapi.Closure `json:"closed,omitempty"` // and then by namespace
	Cordoned     []string                               `json:"cordoned,omitempty"`
}

func healthOf(agents []kind.Instance) agentHealth {
	h := agentHealth{map[string]time.Time{}, map[string]string{}, map[string]map[string]agentapi.Closure{}, nil}
	for _, obj := range agents {
		name, annotations := obj.GetName(), obj.GetAnnotations()
		if agentapi.Cordoned(obj) {
			h.Cordoned = append(h.Cordoned, name)
		}
		if !agent.Ready(obj) {
			if since, err := time.Parse(time.RFC3339, annotations[agentapi.OfflineSinceAnnotation]); err == nil {
				h.OfflineSince[name] = since
			}
			continue
		}
		if problem := annotations[agentapi.ProblemAnnotation]; problem != "" {
			h.Unhealthy[name] = problem
		}
		if closures := agentapi.Closures(annotations[agentapi.ClosedAnnotation]); len(closures) > 0 {
			h.Closed[name] = closures
		}
	}
	return h
}

// withOfflineTimes adds to the names of agents since when each is offline, if that is known.
func (h agentHealth) withOfflineTimes(names []string) (described []string) {
	for _, name := range names {
		if since, known := h.OfflineSince[name]; known {
			name = fmt.Sprintf("%s (since %s, %s)", name, since.Format(time.RFC3339), relative(since))
		}
		described = append(described, name)
	}
	return described
}

// counts continues the line that counts the agents.
func (h agentHealth) counts() (text string) {
	if len(h.Unhealthy) > 0 {
		text = fmt.Sprintf(", %d unhealthy", len(h.Unhealthy))
	}
	if len(h.Cordoned) > 0 {
		text += fmt.Sprintf(", %d cordoned", len(h.Cordoned))
	}
	if len(h.Closed) > 0 {
		text += fmt.Sprintf(", %d closed to a namespace", len(h.Closed))
	}
	return text
}

func (s *report) diagnoseAgentHealth(m *machines) {
	var unhealthy, closed []string
	for _, name := range slices.Sorted(maps.Keys(m.Unhealthy)) {
		unhealthy = append(unhealthy, fmt.Sprintf("%s (%s)", name, printable(m.Unhealthy[name])))
	}
	for name, closures := range m.Closed {
		for namespace, c := range closures {
			closed = append(closed, fmt.Sprintf("%s (closed to %s, next trial %s)", name, agentapi.DescribeUnits(namespace),
				relative(c.Until)))
		}
	}
	slices.Sort(closed)
	if len(unhealthy) > 0 {
		s.fail(fmt.Sprintf("%s that take no new units: %s", m.Resource, abbreviate(unhealthy)),
			"free space on the disks of their data directories, or repair those or their container runtimes")
	}
	if len(m.Cordoned) > 0 {
		s.warn(m.Resource+" that are cordoned: "+abbreviate(m.Cordoned), `run "uncordon NAME" for those that are to take new work again`)
	}
	if len(closed) > 0 { // only a warning, since a tenant can cause it
		s.warn(fmt.Sprintf("%s on which units fail that work elsewhere: %s", m.Resource, abbreviate(closed)),
			"read the logs of the failed units, repair the machines, and restart their agents")
	}
}
