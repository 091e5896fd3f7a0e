package agent

import (
	"strconv"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// IndexLabel holds the [Index] of a unit.
const IndexLabel = "agent.keelson.dev/index"

// Index returns the number of a unit in its ordered set, array or gang, counted from 0. It returns -1 for a unit that has none.
func Index(unit metav1.Object) int {
	index, err := strconv.ParseUint(unit.GetLabels()[IndexLabel], 10, 31)
	if err != nil {
		return -1
	}
	return int(index)
}

// Spread distributes the members of a set or gang evenly.
type Spread struct {
	// Label is a label of agents, such as a zone, over whose values the members are spread. Empty means over the agents themselves.
	Label string

	// Max is the most members that may share a value. Further ones wait, and an agent that lacks the label gets none. 0 means no limit.
	// In both cases, the value with the fewest members is preferred.
	Max int
}
