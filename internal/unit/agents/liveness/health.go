package liveness

import (
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

// maxProblemBytes limits the text that an agent can have copied to its object.
const maxProblemBytes = 512

// annotationsFor returns the annotations that an agent's object should have. obj must still have its previous labels.
func annotationsFor(obj kind.Instance, state agentapi.State, ready bool, now time.Time) map[string]string {
	if !ready || !state.Draining {
		state.Reason, state.Problem = "", ""
	}
	all := fleet.With(obj.GetAnnotations(), agentapi.RunsAnnotation, strings.Join(state.Runs, ","))
	all = fleet.With(all, agentapi.FeaturesAnnotation, strings.Join(state.Features, ","))
	all = fleet.With(all, agentapi.DrainingReasonAnnotation, truncateProblem(string(state.Reason)))
	all = fleet.With(all, agentapi.ProblemAnnotation, truncateProblem(state.Problem))
	all = fleet.With(all, agentapi.ReleaseAnnotation, truncateProblem(state.Release))
	switch {
	case ready:
		delete(all, agentapi.OfflineSinceAnnotation)
	case agent.Ready(obj):
		all = fleet.With(all, agentapi.OfflineSinceAnnotation, now.UTC().Format(time.RFC3339))
	}
	return all
}

func truncateProblem(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxProblemBytes)], "")
}

// recordHealth records an event if a write of an agent's object has changed its problem.
func (r *Monitor) recordHealth(old, obj kind.Instance) {
	switch problem := obj.GetAnnotations()[agentapi.ProblemAnnotation]; {
	case problem == old.GetAnnotations()[agentapi.ProblemAnnotation]:
	case problem != "":
		r.env.Recorder.Event(obj, corev1.EventTypeWarning, "AgentUnhealthy", "The agent takes no new units: %s", problem)
	case agent.Ready(obj):
		r.env.Recorder.Event(obj, corev1.EventTypeNormal, "AgentHealthy", "The agent is healthy again")
	}
}
