package unitset

import (
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// Health holds the metric values of a set. The metrics' help texts define the fields.
type Health struct {
	Namespace, Name                              string
	Desired, Available, Sleeping, Spare, Missing int32
	IsPool, Down, Stalled                        bool
}

// Health describes the sets that are meant to keep running, so neither arrays nor deleted ones.
func (s *Sets) Health(sets, units []kind.Instance, now time.Time) (all []Health) {
	bySet := map[types.UID][]kind.Instance{}
	for _, unit := range units {
		if owner := controller.OwnerOf(unit); owner != nil && unit.GetDeletionTimestamp() == nil {
			bySet[owner.UID] = append(bySet[owner.UID], unit)
		}
	}
	for _, obj := range sets {
		if obj.GetDeletionTimestamp() == nil && !isArray(obj) {
			all = append(all, s.healthOf(obj, bySet[obj.GetUID()], now))
		}
	}
	return all
}

func (s *Sets) healthOf(obj kind.Instance, units []kind.Instance, now time.Time) Health {
	conditions := *fieldOf[[]metav1.Condition](obj, "Status", "Conditions")
	h := Health{
		Namespace: obj.GetNamespace(), Name: obj.GetName(), IsPool: spareOf(obj) != nil,
		Desired: countOf(obj, "DesiredReplicas"), Available: countOf(obj, "AvailableReplicas"), Sleeping: countOf(obj, "SleepingReplicas"),
		Stalled: meta.IsStatusConditionTrue(conditions, agentapi.Stalled) || meta.IsStatusConditionTrue(conditions, agentapi.ReplicaFailure),
	}
	var serving, suspended int32
	for _, unit := range units {
		switch status := s.unitStatus(unit); {
		case takesRequests(status, now):
			serving++
			if h.IsPool && !s.memberOf(unit).busy {
				h.Spare++
			}
		case !status.Ended() && unitstatus.CauseOf(status) == unitstate.CauseSuspended:
			suspended++
		}
	}
	h.Missing = max(0, h.Desired-serving-suspended)
	h.Stalled = h.Stalled && (suspended == 0 || serving+h.Missing > 0) // a suspended template cannot be tried
	h.Down = serving == 0 && h.Missing > 0 && *fieldOf[int64](obj, "Status", "StableRevision") != 0
	return h
}

// takesRequests reports whether a request for a unit can expect a response.
func takesRequests(s *agent.UnitStatus, now time.Time) bool {
	switch {
	case s.AgentLost || unitstatus.Stranded(s):
		return false
	case s.Available() || unitstatus.HasStandIn(s) || sleepsOrFallsAsleep(s):
		return true
	}
	return unitstatus.JustWoken(s, now)
}

func sleepsOrFallsAsleep(s *agent.UnitStatus) bool {
	return unitstatus.Sleeps(s) || unitstatus.Is(s, unitstate.StoppingToSleep)
}
