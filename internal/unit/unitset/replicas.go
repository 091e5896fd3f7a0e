package unitset

import (
	"slices"

	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// replicas is the policy of a set whose units are interchangeable.
type replicas struct {
	*actions
	outcome

	maxSurge, maxUnavailable *intstr.IntOrString // those of the spec, unless the shape of the set needs others
	whole                    rollout.Limits      // for all places of the set

	// The part of the set that this plan replaces. Units that keep their places meanwhile are set aside, and the rollout proceeds as if
	// the set were that much smaller.
	limits        rollout.Limits
	kept, leaving []*member
	aside         int32
}

func planReplicas(a *actions) outcome {
	a.collectEnded()
	r := &replicas{actions: a, outcome: newOutcome(), maxSurge: a.set.Spec.MaxSurge, maxUnavailable: a.set.Spec.MaxUnavailable}

	wholeGang, recreates := r.isWholeGang(), r.recreates()
	if recreates {
		r.maxSurge, r.maxUnavailable = new(intstr.FromInt32(0)), new(intstr.FromString("100%"))
	} else if r.set.Spec.Spare != nil {
		r.limitBySpare()
	}
	r.whole = rollout.Resolve(r.status.DesiredReplicas, r.maxSurge, r.maxUnavailable)
	r.limits, r.minimum = r.whole, r.whole.Desired-r.whole.Unavailable

	r.plan()
	r.spareOwnData()

	if recreates { // such a set is available only with all its units
		r.minimum, r.tolerated = r.status.DesiredReplicas, 0
	}
	if wholeGang {
		r.keepGangWhole()
	}
	return r.outcome
}

// recreates reports whether a set of replicas stops all old units first, like a Deployment with the strategy Recreate.
func (a *assessment) recreates() bool { return a.isWholeGang() || a.isExclusiveSingleton() }

// isExclusiveSingleton reports whether a set has one replica that must not run twice, and does not ask for a surge. Limits that forbid
// stopping that replica first do so too.
func (a *assessment) isExclusiveSingleton() bool {
	spec := &a.set.Spec
	asksForSurge := spec.Spare != nil || spec.MaxSurge != nil || rollout.Share(spec.MinAvailable, 1) > 0 ||
		(spec.MaxUnavailable != nil && rollout.Resolve(1, nil, spec.MaxUnavailable).Unavailable == 0)
	if a.status.DesiredReplicas != 1 || asksForSurge {
		return false
	}
	return a.exclusive || slices.ContainsFunc(a.members, func(m *member) bool {
		return !m.status.Ended() && m.status.Policy.OnLost == agent.Exclusive
	})
}

func (r *replicas) plan() {
	// The set shrinks first, so that it starts no successor for a unit that it no longer needs.
	r.divide()
	r.trimToMax()
	r.kept = takeFirst(r.surplus(), r.kept, r.removeSurplus)

	r.setOfflineAside()
	r.target, r.tolerated = r.limits.Desired, r.limits.Unavailable
	stage := r.chooseStage()

	// An old unit counts even while it is unavailable, since it may recover. An updated one does not, nor while it serves no request.
	counts := func(m *member) bool { return !r.updated(m) || (r.covers(m) && !r.unserved()) }
	spare := r.limits.Spare(count(r.leaving, counts), count(r.kept, counts))
	r.removeUnavailable(spare)

	r.addReplicas(-spare)
	r.createAsleep(stage)

	// Whether an available unit may go depends on the successors, so this comes last.
	r.leaving = slices.DeleteFunc(r.leaving, (*member).removed)
	r.handOver()
}

// divide sorts the active units into those that stay, and those that a rollout or a drain replaces. It removes those that a drain need not
// wait for, and those that are in the way.
func (r *replicas) divide() {
	inWay, sleeper := r.inWayOfDrain(), r.blockedSleeper()
	for _, m := range filter(r.members, (*member).active) {
		switch {
		case m.departure >= leaves && !m.available() && r.remove(m, forDrain):
		case r.spreadsHarm(m) && r.remove(m, forCasualty):
		case (inWay(m) || r.mayBlock(m, sleeper)) && r.remove(m, forCapacity):
		case r.outgoing(m):
			r.leaving = append(r.leaving, m)
		default:
			r.kept = append(r.kept, m)
		}
	}
}

// blockedSleeper returns an old unit that has been woken and finds no agent while no unit serves, or nil. The units of an untried template
// may have taken the resources that it had freed, and may never become ready.
func (r *replicas) blockedSleeper() *member {
	if !r.untried || slices.ContainsFunc(r.members, (*member).ready) {
		return nil
	}
	return find(r.members, func(m *member) bool { return m.active() && !r.updated(m) && m.is(unitstate.Waking) && r.unplaceable(m) })
}

// mayBlock reports whether an updated unit has to free capacity for the result of blockedSleeper. A unit that was created after the wake-up
// was behind it in the queue, so a sleeper that fits nowhere interrupts a rollout only once.
func (r *replicas) mayBlock(m, sleeper *member) bool {
	if sleeper == nil || !r.updated(m) || !unitstatus.Holds(m.status) {
		return false
	}
	woken := sleeper.status.QueuedAt
	return woken != nil && !m.createdAt().After(woken.Time)
}

// surplus returns how many of the units that no rollout replaces are too many. A halted rollout keeps its surge.
func (r *replicas) surplus() int32 {
	surplus := int32(len(r.kept)) + r.busyBeyondSurge() - r.limits.Desired
	updated := count(r.kept, r.updated)
	partlyUpdated := updated > 0 && int(updated) < len(r.kept)
	if r.halted && r.limits.Desired > 0 && partlyUpdated {
		return surplus - min(r.limits.Surge, max(0, surplus))
	}
	return surplus
}

// setOfflineAside sets aside the units that wait for a lost agent. A casualty that halts the rollout is not among them, and counts as a
// successor that is unavailable. So do all updated units, if they would leave no place for an available one.
func (r *replicas) setOfflineAside() {
	lost := func(m *member) bool {
		if m.casualty() {
			return r.verdict != awaitsAgents && (m.status.AgentLost || (m.ready() && m.status.Agent == m.failedAgent))
		}
		return m.status.AgentLost || (m.silent && r.verdict.leavesBudget())
	}
	allLost := count(r.members, func(m *member) bool { return m.active() && lost(m) }) >= r.whole.Desired
	needsPlace := allLost && slices.ContainsFunc(r.members, (*member).idle)
	offline := func(m *member) bool { return lost(m) && (!needsPlace || m.busy || !r.updated(m)) }

	r.scope = filter(r.members, func(m *member) bool { return !offline(m) })
	r.setAside(offline, 0)
	slices.SortStableFunc(r.leaving, byPreparation)
}

// setAside takes some units and a number of vacant places out of the part that the plan replaces, and reduces its limits. If a surge is
// allowed, one unit stays available, unless maxUnavailable covers the whole part.
func (r *replicas) setAside(match func(*member) bool, vacant int32) {
	before, n := r.limits, count(r.kept, match)+count(r.leaving, match)
	r.kept, r.leaving, r.aside = slices.DeleteFunc(r.kept, match), slices.DeleteFunc(r.leaving, match), r.aside+n

	r.limits = rollout.Resolve(max(0, before.Desired-n-vacant), r.maxSurge, r.maxUnavailable)
	r.limits.Surge = before.Surge
	if before.Surge > 0 && before.Unavailable < before.Desired {
		r.limits.Unavailable = min(r.limits.Unavailable, max(0, r.limits.Desired-1))
	}

	// Unlike other units on offline agents, casualties and suspects take up maxUnavailable.
	if harmed := r.toleratedCasualties() + count(r.members, (*member).suspect); harmed > 0 {
		r.limits.Unavailable = min(r.limits.Unavailable, max(0, casualtyBudget(r.whole.Unavailable)-harmed))
	}
}

// removeUnavailable removes up to n old units that do not serve anyway.
func (r *replicas) removeUnavailable(n int32) {
	unavailable := filter(r.leaving, func(m *member) bool { return r.outdated(m) && !m.available() })
	if r.matchesNoAgent { // no successor would start, but the set can still shrink
		unavailable = takeFirst(int32(len(r.leaving))-r.limits.Desired, unavailable, r.removeSurplus)
	}

	takeFirst(n, unavailable, func(m *member) bool {
		if r.limits.Surge == 0 || m.successor != nil { // it may be back before its successor is prepared
			return r.replace(m)
		}
		return !r.lacksAgents(m) && r.removeOutgoing(m)
	})
}

// addReplicas creates units as far as the surge allows. missing is how many the set lacks to keep to maxUnavailable.
func (r *replicas) addReplicas(missing int32) {
	// A deleted unit takes up the surge until it has stopped, also on a lost agent: an Exclusive one runs until its grace period is over.
	existing := count(r.members, func(m *member) bool { return m.active() || m.class == terminating }) - r.aside
	kept, fallback := int32(len(r.kept)), r.fallback()

	// Old units that end are replaced with stable ones, so that a template that never becomes available does not take over.
	var refill int32
	if fallback.Hash != r.current.Hash && !r.refillsWithCurrent() && !r.rollsOutByDeletion() {
		refill = max(0, min(missing, r.limits.Room(existing)))
	}

	if r.halted {
		r.create(max(refill, r.limits.Updated(kept, existing)-kept), creation{revision: fallback})
		return
	}
	r.create(refill, creation{revision: fallback})
	r.create(r.limits.Updated(kept, existing+refill)-kept, creation{revision: r.current})
}
