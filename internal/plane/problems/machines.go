package problems

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/shortlist"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// maintenanceTime is how long a drained agent may be down. It is enough to reboot its machine.
const maintenanceTime = 10 * time.Minute

// MachineReady reports whether an agent or a node is ready.
func MachineReady(obj kind.Instance) bool {
	node, isNode := obj.(*corev1.Node)
	if !isNode {
		return agent.Ready(obj)
	}
	return slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	})
}

// judgeMachine judges an agent or a node. dataOwners returns the units that have lasting data on it.
func judgeMachine(k *kind.Kind, obj kind.Instance, dataOwners func() []string, now time.Time) (all []finding) {
	object, name, annotations := refer(k, obj), obj.GetName(), obj.GetAnnotations()
	if agentapi.Cordoned(obj) {
		all = append(all, found(AgentCordoned, object, "it is cordoned").listed(k.Plural+" that are cordoned", name))
	}
	if !MachineReady(obj) {
		return append(all, notReady(k, obj, dataOwners(), now))
	}
	if problem := annotations[agentapi.ProblemAnnotation]; problem != "" {
		why := AgentUnhealthy
		switch {
		case strings.HasPrefix(problem, agentapi.WatchProblem):
			why = AgentNotWatching
		case problem == agentapi.OutdatedProblem:
			why = AgentOutdated
		}
		unhealthy := found(why, object, "it takes no new units: "+problem)
		all = append(all, unhealthy.listed(k.Plural+" that take no new units", fmt.Sprintf("%s (%s)", name, problem)))
	}
	closures := agentapi.Closures(annotations[agentapi.ClosedAnnotation])
	for _, namespace := range slices.Sorted(maps.Keys(closures)) {
		closed := fmt.Sprintf("closed to %s, next trial at %s", agentapi.DescribeUnits(namespace), timestamp(closures[namespace].Until))
		f := found(AgentClosed, object, "units fail here that work elsewhere, so it is "+closed).about(namespace)
		all = append(all, f.listed(k.Plural+" on which units fail that work elsewhere", fmt.Sprintf("%s (%s)", name, closed)))
	}
	return all
}

func notReady(k *kind.Kind, obj kind.Instance, dataOwners []string, now time.Time) finding {
	f, entry := found(MachineNotReady, refer(k, obj), "it is not ready"), obj.GetName()
	offline, err := time.Parse(time.RFC3339, obj.GetAnnotations()[agentapi.OfflineSinceAnnotation])
	created := obj.GetCreationTimestamp().Time
	switch {
	case obj.GetLabels()[agentapi.EphemeralLabel] == "true": // its object is about to be deleted, or it is joining
		f.patience = settleTime
	case err == nil:
		f.Since, entry = offline, fmt.Sprintf("%s (since %s)", entry, timestamp(offline))
	case now.Sub(created) < settleTime: // it is joining
		f.Since, f.patience = created, settleTime
	}
	if obj.GetLabels()[agentapi.EvacuateLabel] == "true" { // sets and data that still depend on it have problems of their own
		f.patience = maintenanceTime
	}

	if len(dataOwners) > 0 {
		f.Remedy += dataAtStake + " of " + shortlist.Join(dataOwners, 5)
	}
	return f.listed(k.Plural+" that are not ready", entry)
}

// dataAtStake begins the last clause of the remedy for a machine with lasting data.
const dataAtStake = "; no other machine gets the lasting data"

// WithoutDataOwners removes the names of units from the problem of a machine, for a viewer who may not list the records of data.
func WithoutDataOwners(p adminapi.Problem) adminapi.Problem {
	if before, _, found := strings.Cut(p.Remedy, dataAtStake); found && p.Cause == MachineNotReady {
		p.Remedy = before + dataAtStake + " on it"
	}
	return p
}

// drainedName is the finding for the record of a drain whose agent has no object.
func drainedName(k *kind.Kind, name string) finding {
	f := found(NameDrained, ObjectOf(k, "", name), "it is gone, and stays drained if it returns within a day")
	return f.listed(k.Plural+" that are gone, and stay drained if they return within a day", name)
}
