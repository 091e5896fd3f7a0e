package agentapi

import (
	"cmp"
	"slices"
	"strings"
)

// FeaturesAnnotation is on an agent's object, and holds State.Features, separated by commas.
const FeaturesAnnotation = "agent.keelson.dev/features"

// DataFeature means that an agent can have lasting data. The stored object of an agent of release 81e41234 lacks it.
const DataFeature = "data"

// floorFeature is the feature that agents report since release 896201d6, the oldest that the control plane supports.
const floorFeature = "data-recovery"

// OutdatedProblem is the State.Problem that the control plane gives an agent which is older than that.
const OutdatedProblem = "it runs a release of Keelson older than 896201d6: upgrade it"

// Features returns the features that every agent of this release reports. Members of release 896201d6 take units away from an agent that
// omits one, so the unnamed ones must stay until that release is no longer supported.
func Features() []string {
	return []string{
		"timeout", "devices", DataFeature, "ports", "sleep", "peers", "stay", "tunnels", "private-ports", "proof", "metrics", "restart",
		"drain", "tokens", "data-sizes", "data-transfer", "data-archive", floorFeature,
	}
}

// Outdated reports whether an agent has reported a state, and is older than the control plane supports.
func (s State) Outdated() bool {
	reported := len(s.Runs) > 0 || len(s.Features) > 0
	return reported && !slices.Contains(s.Features, floorFeature)
}

// WithFloor returns the state by which the control plane treats an agent. An outdated one would ignore needs that it does not know. So it
// counts as unhealthy: it keeps its units, and gets no new ones.
func (s State) WithFloor() State {
	if s.Outdated() {
		s.Draining, s.Reason, s.Problem = true, cmp.Or(s.Reason, Unhealthy), OutdatedProblem
	}
	return s
}

// PrepareFeature returns the feature of an agent whose runner of a resource has a step that prepares units.
func PrepareFeature(resource string) string { return "prepare:" + resource }

// HasFeature reports whether the annotations of an agent's object list a feature.
func HasFeature(annotations map[string]string, feature string) bool {
	return slices.Contains(strings.Split(annotations[FeaturesAnnotation], ","), feature)
}
