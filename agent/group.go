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

	// Required allows only one member for each value, so that further ones wait. An agent that lacks the label then gets none.
	// Otherwise the value with the fewest members is preferred.
	Required bool
}

// GangPolicy is what happens to a gang when one of its members fails.
type GangPolicy string

const (
	// FailGang stops the other members, which end as Failed.
	FailGang GangPolicy = "Fail"

	// RestartGang stops the other members, and places all again together, as long as the failed one returns to the queue: after an
	// interruption, or by Needs.Retry. Otherwise it is like FailGang.
	RestartGang GangPolicy = "Restart"
)
