package command

import (
	"context"
	"fmt"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// troubledSets describes the sets that are not ready, other than those that are only changing, and the sets that serve nothing. A user
// who may not list them gets none.
func (r *remote) troubledSets(ctx context.Context) (unready, unavailable []string) {
	for _, units := range r.declaredKinds() {
		k := units.Sets
		if k == nil {
			continue
		}
		suspended := sync.OnceValue(func() map[types.UID]bool { return r.suspendedSets(ctx, units) })
		page, _ := client.For(r.client, kind.Untyped(k)).List(ctx, client.Cached())
		for _, obj := range page.Items {
			set, err := asAnySet(obj)
			if err != nil || isRegularArray(set) {
				continue
			}
			if servesNothing(set) && !suspended()[set.UID] {
				unavailable = append(unavailable, describe(k, obj))
			}
			switch reason := whyNotReady(set); reason {
			case "", agentapi.RollingOut, agentapi.Scaling, agentapi.WaitingForBusy, agentapi.Paused:
			default:
				unready = append(unready, fmt.Sprintf("%s (%s)", describe(k, obj), printable(reason)))
			}
		}
	}
	return unready, unavailable
}

// servesNothing reports whether a set wants units, and has none that is available or could wake. A new set has until its progress
// deadline.
func servesNothing(set *anySet) bool {
	s := &set.Status
	wantsUnits := set.Spec.Completions == nil && set.DeletionTimestamp == nil && s.DesiredReplicas > 0
	isNew := s.StableRevision == 0 && !meta.IsStatusConditionTrue(s.Conditions, agentapi.Stalled)
	return wantsUnits && !isNew && s.AvailableReplicas+s.SleepingReplicas == 0
}

// suspendedSets returns the sets whose units are all suspended, asleep, waking or served by a stand-in, which their status does not tell.
func (r *remote) suspendedSets(ctx context.Context, declared agent.Units[kind.Instance]) map[types.UID]bool {
	suspended := map[types.UID]bool{}
	units, _ := r.listUnits(ctx, declared, client.Cached()) // the server reports an invalid kind
	for _, u := range units {
		if owner := metav1.GetControllerOf(u.object); owner != nil && !u.status.Ended() {
			others, seen := suspended[owner.UID]
			suspended[owner.UID] = (others || !seen) && restsOrWakes(u.status, time.Now())
		}
	}
	return suspended
}

func restsOrWakes(s *agent.UnitStatus, now time.Time) bool {
	if unitstatus.Is(s, unitstate.Suspended|unitstate.Asleep) || unitstatus.HasStandIn(s) {
		return true
	}
	return !s.AgentLost && (unitstatus.JustWoken(s, now) || unitstatus.Is(s, unitstate.StoppingToSleep))
}

// whyNotReady returns the reason of the condition Ready if that is false for the current spec, or "".
func whyNotReady(set *anySet) string {
	c := meta.FindStatusCondition(set.Status.Conditions, agentapi.Ready)
	if !meta.IsStatusConditionFalse(set.Status.Conditions, agentapi.Ready) || c.ObservedGeneration != set.Generation {
		return ""
	}
	return c.Reason
}
