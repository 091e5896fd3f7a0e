package command

import (
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// agentHealth is the control plane's view of the health of the agents of one kind, by name.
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
