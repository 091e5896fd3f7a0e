package agentapi

import (
	"slices"
	"strings"
)

// FeaturesAnnotation is on an agent's object, and holds State.Features, separated by commas.
const FeaturesAnnotation = "agent.keelson.dev/features"

// The features of agents. An agent of release 81e41234 has none.
const (
	TimeoutFeature = "timeout"
	DevicesFeature = "devices"
)

// PrepareFeature returns the feature of an agent whose runner of a resource has a step that prepares units.
func PrepareFeature(resource string) string { return "prepare:" + resource }

// HasFeature reports whether the annotations of an agent's object list a feature.
func HasFeature(annotations map[string]string, feature string) bool {
	return slices.Contains(strings.Split(annotations[FeaturesAnnotation], ","), feature)
}
