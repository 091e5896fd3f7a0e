package unitset

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// plan is the result of one reconcile: the actions, and the status that reports them.
type plan struct {
	*actions

	// conclude needs these, after the actions have been carried out.
	obstacle string // why a unit cannot be created
	degraded string // see shortfall
}

// outcome is what a policy tells the report.
type outcome struct {
	scope     []*member // the units that a complete rollout must have updated
	target    int32     // updated units for a complete rollout
	tolerated int32     // how many of target may be unavailable for the condition Ready
	minimum   int32     // available units for the condition Available

	// Of replicas and ordered sets.
	lacksCapacity bool             // no successor can start, and maxUnavailable lets no old unit stop for it
	heldBack      map[*member]bool // old units that could go, but stay only because others are busy
	undecided     []*member        // replicas that the set would replace or remove, but for their data

	// Of a perAgent set.
	closedAgents  int32            // those that match and are online, but take no new units
	excusedPlaces int32            // how many of target fail as they did before the rollout
	excused       map[*member]bool // their updated units

	// Of perAgent and ordered sets.
	awaited   string // what the next step waits for
	awaitsEnd bool   // see awaitRepair

	// Of an ordered set.
	obstacle    string // see plan.obstacle
	awaitsAgent bool   // the rollout cannot proceed until an offline agent returns
	shrinking   bool   // members beyond the set's size have yet to be removed
}

func newOutcome() outcome {
	return outcome{heldBack: map[*member]bool{}, excused: map[*member]bool{}}
}

// decide plans a set. The package comment describes its steps.
func decide(s *snapshot) *plan {
	if s.set.Spec.Completions != nil {
		return planArray(s)
	}
	a := &actions{assessment: assess(s)}

	// A successor that waits for its predecessor has no place of its own, so it leaves the members before they are counted.
	a.pairSuccessors()
	a.countUnits()
	a.retainUnits()
	a.openBudget()

	var result outcome
	switch {
	case s.set.Spec.Ordered:
		result = planOrdered(a)
	case s.set.Spec.PerAgent:
		result = planPerAgent(a)
	default:
		result = planReplicas(a)
	}

	// These concern the units that stay, and get only the budget that the policy has left.
	a.planRestarts()
	a.keepAwake()
	a.withdrawMarks()
	a.markWorse()
	a.requestProofs()

	return newReport(a, result).write()
}

// countUnits fills in the numbers of the status.
func (a *actions) countUnits() {
	s, active := &a.status, filter(a.members, (*member).active)
	online := filter(active, func(m *member) bool { return !m.status.AgentLost })
	number := func(match func(*member) bool) int32 { return count(online, match) }

	s.ObservedGeneration, s.OfflineReplicas = a.set.Generation, int32(len(active)-len(online))
	s.DesiredReplicas, s.SurplusSince = a.desired()
	if a.set.Spec.PerAgent { // an agent counts once, even if it has two units or none
		s.OfflineReplicas = count(a.machines, func(host machine) bool { return host.matches && !host.online })
		number = a.countOnAgents
	}

	s.Replicas, s.BusyReplicas = int32(len(active)+len(a.successors)), count(active, func(m *member) bool { return m.busy })
	s.UpdatedReplicas, s.ReadyReplicas = number(a.matchesSpec), number((*member).ready)
	s.AvailableReplicas, s.SleepingReplicas = number((*member).available), number(inClass(asleep))

	// No event marks the end of minReadySeconds or of a proof.
	for _, m := range filter(online, inClass(proving)) {
		a.wake(a.untilAvailable(m))
	}
}

// desired returns the size of the set, and since when a set with Spare has had more units than it needs.
func (a *assessment) desired() (size int32, surplusSince *metav1.Time) {
	switch spec := &a.set.Spec; {
	case spec.Spare != nil:
		return a.sizeBySpare()
	case spec.PerAgent:
		return count(a.machines, func(host machine) bool { return host.matches }), nil
	case spec.Replicas != nil:
		return *spec.Replicas, nil
	}
	return 0, nil
}
