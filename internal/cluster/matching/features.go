package matching

import (
	"iter"
	"slices"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// Feature is a part of agent.Needs that release 81e41234 ignores.
type Feature struct {
	// Name completes "it needs".
	Name string

	// Agent is the feature that the unit's agent must report, or "" if only the control plane's members matter. Lack then completes
	// "an earlier release, which".
	Agent, Lack string

	needed func(*agent.Needs) bool
}

var features = [...]Feature{
	{"a timeout", agentapi.TimeoutFeature, "does not enforce timeouts", func(n *agent.Needs) bool { return n.Timeout != 0 }},
	{"a timeout for waiting", "", "", func(n *agent.Needs) bool { return n.WaitTimeout != 0 }},
	{"retries", "", "", func(n *agent.Needs) bool { return n.Retry.Limit != 0 }},
	{"lasting data", agentapi.DataFeature, "keeps no lasting data", func(n *agent.Needs) bool { return n.Data.Keep }},
	{"ports", agentapi.PortsFeature, "gives a unit no ports", func(n *agent.Needs) bool { return len(n.Ports) > 0 }},
	{"sleep", agentapi.SleepFeature, "lets no unit sleep", func(n *agent.Needs) bool { return n.SleepAfter != 0 }},
	{"its peers", agentapi.PeersFeature, "shows a unit no peers", func(n *agent.Needs) bool { return n.Peers }},
	{"spreading", "", "", func(n *agent.Needs) bool { return len(n.Spread) > 0 }},
	{"its whole gang", "", "", func(n *agent.Needs) bool { return n.WholeGang }},
}

// NewFeatures yields the features that now needs and before does not. before may be nil.
func NewFeatures(now, before *agent.Needs) iter.Seq[Feature] {
	return func(yield func(Feature) bool) {
		for _, f := range features {
			if f.needed(now) && (before == nil || !f.needed(before)) && !yield(f) {
				return
			}
		}
	}
}

// FeatureSet returns a value that is equal for needs with the same features, and 0 for those with none.
func FeatureSet(needs *agent.Needs) (set uint) {
	for i, f := range features {
		if f.needed(needs) {
			set |= 1 << i
		}
	}
	return set
}

// Lacks returns what an agent with some features does not do of NewFeatures, as in Feature.Lack, or "".
func Lacks(reported []string, now, before *agent.Needs) string {
	for f := range NewFeatures(now, before) {
		if f.Agent != "" && !slices.Contains(reported, f.Agent) {
			return f.Lack
		}
	}
	return ""
}
