package matching

import (
	"cmp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitneeds"
)

// Agent holds the properties that decide which units of one kind an agent can run, apart from its health and capacity. The zero value suits
// no unit.
type Agent struct {
	name     string
	labels   labels.Set
	taints   []string
	runs     bool
	features []string
}

// Read reads an agent's object and its offer.
func Read(obj kind.Instance, offer *agent.Offer, units *kind.Kind) Agent {
	return Agent{
		name: obj.GetName(), labels: labels.Merge(offer.Labels, obj.GetLabels()), taints: offer.Taints,
		runs: Runs(obj, units), features: agentapi.FeaturesOf(obj.GetAnnotations()),
	}
}

// Runs reports whether an agent has a runner for a kind.
func Runs(obj kind.Instance, units *kind.Kind) bool {
	return slices.Contains(strings.Split(obj.GetAnnotations()[agentapi.RunsAnnotation], ","), units.String())
}

// Suits reports whether the agent has the runner, name, labels and features that a unit needs, and no taint that repels it.
func (a *Agent) Suits(needs *agent.Needs) bool {
	return a.SuitsIfUpgraded(needs) && unitneeds.Lacks(a.features, needs, nil) == ""
}

// Keeps reports whether a unit last ran on the agent, and does without a feature of its needs there.
func (a *Agent) Keeps(s *agent.UnitStatus, needs agent.Needs) bool {
	run := unitneeds.LastRunOf(s)
	withheld := run.Withhold(&needs, func(f *unitneeds.Feature) bool { return !slices.Contains(a.features, f.Agent) })
	return run.Agent == a.name && len(withheld) > 0 && unitneeds.Lacks(a.features, &needs, nil) == ""
}

// SuitsIfUpgraded is Suits without the features.
func (a *Agent) SuitsIfUpgraded(needs *agent.Needs) bool {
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
