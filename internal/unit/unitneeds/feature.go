package unitneeds

import (
	"iter"
	"slices"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// Feature is a part of agent.Needs that an earlier release ignores.
type Feature struct {
	// Name completes "it needs".
	Name string

	// Level is the level that every member must have.
	Level agentapi.Level

	// Agent is the feature that the unit's agent must report, or "" if only the control plane's members matter. Lack then completes
	// "an earlier release, which".
	Agent, Lack string

	needed func(*agent.Needs) bool

	// These are set with Agent. applied reports whether a binding has the feature. drop removes it from needs, whose slices are shared.
	applied func(*agent.ExtendedStatus) bool
	drop    func(*agent.Needs)
}

func (f *Feature) isNeeded(n *agent.Needs) bool { return f.needed != nil && f.needed(n) }

// NewFeatures yields the features that now needs and before does not. before may be nil.
func NewFeatures(now, before *agent.Needs) iter.Seq[Feature] {
	return func(yield func(Feature) bool) {
		for i := range table {
			f := &table[i].Feature
			added := f.isNeeded(now) && (before == nil || !f.needed(before))
			if added && !yield(*f) {
				return
			}
		}
	}
}

// FeatureSet returns a value that is equal for needs with the same features, and 0 for those with none.
func FeatureSet(needs *agent.Needs) (set uint64) {
	for i := range table {
		if table[i].isNeeded(needs) {
			set |= 1 << i
		}
	}
	return set
}

// Lacks returns the Feature.Lack of a feature from NewFeatures that an agent with the given features does not support, or "".
func Lacks(reported []string, now, before *agent.Needs) string {
	for f := range NewFeatures(now, before) {
		if f.Agent != "" && !slices.Contains(reported, f.Agent) {
			return f.Lack
		}
	}
	return ""
}
