package matching

import (
	"cmp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Agent holds the properties that decide which units of one kind an agent can run, apart from its health and capacity. The zero value suits
// no unit.
type Agent struct {
	name   string
	labels labels.Set
	taints []string
	runs   bool
}

// Read reads an agent's object and its offer.
func Read(obj kind.Instance, offer *agent.Offer, units *kind.Kind) Agent {
	return Agent{
		name: obj.GetName(), labels: labels.Merge(offer.Labels, obj.GetLabels()), taints: offer.Taints,
		runs: Runs(obj, units),
	}
}

// Runs reports whether an agent has a runner for a kind.
func Runs(obj kind.Instance, units *kind.Kind) bool {
	return slices.Contains(strings.Split(obj.GetAnnotations()[agentapi.RunsAnnotation], ","), units.String())
}

// Suits reports whether the agent has the runner, name and labels that a unit needs, and no taint that repels it.
func (a *Agent) Suits(needs *agent.Needs) bool {
	if !a.runs || cmp.Or(needs.Agent, a.name) != a.name {
		return false
	}
	for key, want := range needs.Selector {
		if value, ok := a.labels[key]; !ok || value != want {
			return false
		}
	}
	return !slices.ContainsFunc(a.taints, func(taint string) bool { return !slices.Contains(needs.Tolerates, taint) })
}
