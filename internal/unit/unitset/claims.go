package unitset

import (
	"fmt"
	"reflect"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// CurrentRevision returns the hash of the latest template in a set's status, or "". If that is worse, it returns the stable one's.
func CurrentRevision(obj kind.Instance) string {
	if isWorse(*fieldOf[[]metav1.Condition](obj, "Status", "Conditions")) {
		if set, err := decode(obj); err == nil && len(set.Status.History) > 0 {
			return stableOf(&set.Status).Hash
		}
	}
	history := reflect.ValueOf(obj).Elem().FieldByName("Status").FieldByName("History")
	if history.Len() == 0 {
		return ""
	}
	return history.Index(history.Len() - 1).FieldByName("Hash").String()
}

// IsPerAgent reports whether a set has one unit on each agent.
func IsPerAgent(obj kind.Instance) bool { return *fieldOf[bool](obj, "Spec", "PerAgent") }

// HasSpare reports whether a set keeps a pool of idle units.
func HasSpare(obj kind.Instance) bool { return spareOf(obj) != nil }

// WhyNeverFree returns why a set will have no further unit to claim unless it is edited, or "".
func (s *Sets) WhyNeverFree(obj kind.Instance) string {
	switch replicas, needs := *replicasOf(obj), s.GoalNeeds(obj); {
	case obj.GetDeletionTimestamp() != nil:
		return "it is being deleted"
	case isArray(obj):
		return "it is an array, whose units have their work already"
	case IsOrdered(obj) && needs.Data.Keep:
		return "its members keep their data, which the next claim would get: use a set that is not ordered"
	case replicas != nil && *replicas == 0:
		return "it is scaled to 0"
	case needs.Busy:
		return "the units of its template are busy from the start"
	case needs.Suspended:
		return "the units of its template are suspended"
	}
	return ""
}

// DescribeStock returns the explanation in a set's status for its lack of free units.
func DescribeStock(obj kind.Instance) string {
	text := fmt.Sprintf("it wants %d units, and its status counts %d as ready and %d as busy",
		desiredOf(obj), countOf(obj, "ReadyReplicas"), countOf(obj, "BusyReplicas"))
	if spare := spareOf(obj); spare != nil && desiredOf(obj) == spare.Max {
		text += "; it has reached spare.max"
	}
	conditions := *fieldOf[[]metav1.Condition](obj, "Status", "Conditions")
	if c := meta.FindStatusCondition(conditions, agentapi.ReplicaFailure); c != nil {
		text += "; " + c.Message
	}
	return text
}
