package agent

import (
	"strconv"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// IndexLabel holds the [Index] of a unit.
const IndexLabel = "agent.keelson.dev/index"

// Index returns the number of a unit in its ordered set, array or gang, counted from 0. It returns -1 for a unit that has none.
//
// A member of a gang needs Needs.Peers for that. It keeps the index that the application has put into [IndexLabel], and otherwise gets the
// lowest free one, in the order of the names. So a unit that replaces a failed or deleted member gets that member's index.
func Index(unit metav1.Object) int {
	index, err := strconv.ParseUint(unit.GetLabels()[IndexLabel], 10, 31)
	if err != nil {
		return -1
	}
	return int(index)
}

// Spread distributes the members of a set or gang evenly. Members count where they are bound, or where they wait for their data.
type Spread struct {
	// Label is a label of agents, such as a zone, over whose values the members are spread. Empty means over the agents themselves. It
	// comes from the agent's object or from Offer.Labels. Without Max, the agents that lack it count as one more value.
	Label string

	// Max is the maximum number of members that may share a value. Further members wait, and an agent that lacks the label gets none. 0
	// means no limit. In both cases, the value with the fewest members is preferred, not counting those that are stopping.
	Max int
}
