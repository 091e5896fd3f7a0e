package problems

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// anySet is a set of any kind.
type anySet = agent.Set[json.RawMessage]

// judgeSet calls units only for a set whose status shows something wrong.
func judgeSet(object adminapi.ProblemObject, set *anySet, units func() []*agent.UnitStatus, now time.Time) (all []finding) {
	conditions := set.Status.Conditions
	if set.Spec.Completions != nil && !meta.IsStatusConditionTrue(conditions, agentapi.ReplicaFailure) {
		return nil // an array's result is never a problem of the cluster
	}
	if c := meta.FindStatusCondition(conditions, agentapi.DataInReplicas); c != nil {
		all = append(all, dataInReplicas(object, c))
	}
	ready := meta.FindStatusCondition(conditions, agentapi.Ready)
	isUnready := ready != nil && ready.Status == metav1.ConditionFalse && ready.ObservedGeneration == set.Generation
	if servesNothing(set) {
		down := found(SetUnavailable, object, "it has no available unit").listed("sets that have no available unit", describe(object))
		wakes := func(s *agent.UnitStatus) bool { return unitstatus.JustWoken(s, now) }
		switch statuses := units(); {
		case allRest(statuses, now):
			if slices.ContainsFunc(statuses, wakes) { // time alone ends that
				all = append(all, down.after(never))
			}
		case isUnready && !isUnderWay(ready.Reason) && ready.Reason != agentapi.UnitsUnavailable: // the set knows of a fault
			all = append(all, down)
		default:
			all = append(all, down.after(patienceWith(statuses, now)))
		}
	}
	if !isUnready || isUnderWay(ready.Reason) {
		return all
	}
	state, heading := "it is not ready", "sets that are not ready"
	isStopped := ready.Reason == agentapi.Worse || ready.Reason == agentapi.DeadlineExceeded
	if isStopped && meta.IsStatusConditionTrue(conditions, agentapi.Available) {
		state, heading = "it is available, but its rollout was stopped", "available sets whose rollout was stopped"
	}
	unready := found(SetNotReady, object, strings.TrimSuffix(fmt.Sprintf("%s: %s: %s", state, ready.Reason, ready.Message), ": "))
	if ready.Reason == agentapi.UnitsUnavailable {
		unready.patience = patienceWith(units(), now)
	}
	return append(all, unready.listed(heading, fmt.Sprintf("%s (%s)", describe(object), ready.Reason)))
}

// blame makes the finding SetUnavailable of a tenant's set a warning, unless a machine is its cause. The two differ in their subject, so
// that a change of the severity is announced, and in their heading, so that a summary keeps them apart.
func blame(f finding, units []*agent.UnitStatus) finding {
	lacksMachine := func(s *agent.UnitStatus) bool {
		hasFitted := s.Starts > 0 // otherwise its template may ask for more than any machine has
		return isLost(s) || unitstatus.Stranded(s) || (hasFitted && s.Reason == unitstatus.ReasonUnschedulable)
	}
	if !slices.ContainsFunc(units, lacksMachine) {
		f.Severity = adminapi.Warning
		return f.about("tenant")
	}
	f.Message += " for lack of a machine"
	f.Heading += " for lack of a machine"
	return f
}

func isLost(s *agent.UnitStatus) bool { return s.AgentLost || s.Reason == unitstate.ReasonLost }

// isUnderWay reports whether the reason of a condition means that its object is only changing.
func isUnderWay(reason string) bool {
	_, ok := unitset.UnderWay(reason)
	return ok
}

// servesNothing reports whether a set wants units, and has none that is available or could wake. A new set has until its progress
// deadline.
func servesNothing(set *anySet) bool {
	s := &set.Status
	wantsUnits := set.Spec.Completions == nil && set.DeletionTimestamp == nil && s.DesiredReplicas > 0
	isNew := s.StableRevision == 0 && !meta.IsStatusConditionTrue(s.Conditions, agentapi.Stalled)
	return wantsUnits && !isNew && s.AvailableReplicas+s.SleepingReplicas == 0
}

// allRest reports whether a set's units are all suspended, asleep, waking or served by a stand-in, which its status does not show.
func allRest(units []*agent.UnitStatus, now time.Time) bool {
	units = slices.DeleteFunc(slices.Clone(units), (*agent.UnitStatus).Ended)
	return len(units) > 0 && !slices.ContainsFunc(units, func(s *agent.UnitStatus) bool { return !restsOrWakes(s, now) })
}

func restsOrWakes(s *agent.UnitStatus, now time.Time) bool {
	if unitstatus.Is(s, unitstate.Suspended|unitstate.Asleep) || unitstatus.HasStandIn(s) {
		return true
	}
	return !s.AgentLost && (unitstatus.JustWoken(s, now) || unitstatus.Is(s, unitstate.StoppingToSleep))
}

// patienceWith returns how long a set may lack available units. Claims, restarts and replacements cause that for a moment, so it is a
// problem at once only if a unit shows a fault.
func patienceWith(units []*agent.UnitStatus, now time.Time) time.Duration {
	if slices.ContainsFunc(units, func(s *agent.UnitStatus) bool { return showsFault(s, now) }) {
		return 0
	}
	return settleTime
}

func showsFault(s *agent.UnitStatus, now time.Time) bool {
	hasNoPlace := s.Reason == unitstatus.ReasonUnschedulable || unitstatus.Stranded(s)
	wakesSlowly := unitstatus.JustWoken(s, now.Add(-settleTime)) && !unitstatus.JustWoken(s, now)
	fails := wakesSlowly || (unitstatus.Failure(s) != "" && !s.Ended())
	return !s.Available() && (hasNoPlace || isLost(s) || fails)
}
