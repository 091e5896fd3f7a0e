package unitset

import (
	"cmp"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// A set of replicas that sleep starts as few units as it can. It replaces them in two stages:
//
//  1. While a unit that serves is outgoing, the sleepers keep their places, and the set proceeds as if it were that much smaller. So each
//     unit that is awake gets a successor that starts, and the set does not go cold under load.
//  2. Otherwise it creates its units asleep. That needs a unit of the same template that works, so it starts one first if there is none.
//
// So a sleeping unit always stands for a template that has worked, even if it has never started itself.
// Whether the load will wake it depends on the route, which only gateways know. So the set marks the units that add to its capacity.
// The units of other sets all start: a member or a unit on a certain agent proves nothing about the next, and spares are to be warm.

// wakesLast begins the generated part of the name of a unit that is created asleep. Gateways of every release wake and fill units in the
// order of their names, and so prefer those that have started, which have their files and are surer to find an agent.
const wakesLast = "zz"

// quotaPoll is how often a rollout tries to fill a place that it has freed. A quota counts a deleted unit for a moment longer, and the
// back-off of a set whose writes keep failing would take up to a minute for each unit.
const quotaPoll = 500 * time.Millisecond

// startsAsleep reports whether replicas with some needs can be created asleep. A unit may need its peers to become ready.
func startsAsleep(needs *agent.Needs) bool {
	return needs.SleepAfter > 0 && !needs.Suspended && !needs.Busy && !needs.Peers
}

// witnesses returns the units that show that further ones of a template may be created asleep.
func (r *replicas) witnesses(rev *revision) []*member {
	return filter(r.members, func(m *member) bool { return m.hash == rev.Hash && (m.works() || (m.ready() && !m.unproven)) })
}

func (r *replicas) hasWitness(rev *revision) bool { return len(r.witnesses(rev)) > 0 }

// home returns the agent on which a unit runs or last ran, or else that of its witness.
func (m *member) home() string {
	var last string
	if stop := m.status.LastStop(); stop != nil {
		last = stop.Agent
	}
	return cmp.Or(m.status.Agent, last, m.unit.GetAnnotations()[agentapi.AsleepAnnotation])
}

// stage is which of the two stages a plan is in.
type stage struct {
	awake  bool  // it is the first
	vacant int32 // places that are set aside, and have no unit
}

// chooseStage adapts the limits of a set whose replicas sleep.
func (r *replicas) chooseStage() (s stage) {
	if !r.createsAsleep {
		return s
	}
	vacant := int32(len(r.kept)+len(r.leaving)) < r.limits.Desired
	if r.replacesStable() && vacant && r.writesRejected() {
		r.wake(quotaPoll)
	}

	capacity := r.trackCapacity()
	if capacity < r.whole.Desired {
		fitting := rollout.Resolve(capacity, r.maxSurge, r.maxUnavailable)
		r.minimum = min(r.minimum, max(1, capacity-max(1, fitting.Unavailable)))
	}

	sleepers := filter(slices.Concat(r.leaving, r.kept), (*member).sleeps)
	if s.awake = slices.ContainsFunc(r.leaving, r.needsSuccessor) && int32(len(sleepers)) < r.limits.Desired; s.awake {
		s.vacant = r.setSleepersAside(sleepers, capacity)
	} else if slices.ContainsFunc(r.leaving, (*member).sleeps) {
		r.limitLossOfSleepers()
	}

	// The place that a sleeper has given up is for the current template, so the set does not refill it with the stable one.
	remaining := int32(len(r.leaving)) + count(r.kept, r.covers)
	if len(sleepers) > 0 && !r.halted && remaining < r.limits.Desired {
		r.limits.Unavailable = max(1, r.limits.Unavailable)
	}
	return s
}

func (r *replicas) replacesStable() bool { return r.stable.Hash != r.current.Hash && !r.halted }

// trackCapacity returns how many of the set's units can run at once, as far as its rollout has found out.
//
// It is the number of units that had an agent when another, which is known to fit on one, found none. Progress.UnavailableReplicas stores
// the rest of the size, because the rollout removes that unit: it would take the capacity that is freed for a successor. From then on the
// number only rises, also across revisions, or a template that fits nowhere would take one unit after another.
func (r *replicas) trackCapacity() int32 {
	size, stored := r.status.DesiredReplicas, &r.set.Status
	if r.status.Progress == nil {
		return size
	}

	capacity := count(r.members, func(m *member) bool { return unitstatus.Holds(m.status) })
	showsLack := func(m *member) bool {
		return m.active() && (!r.updated(m) || m.is(unitstate.Waking)) && r.fitsNowhere(m)
	}
	if stored.Progress != nil && stored.Progress.UnavailableReplicas > 0 && !r.halted {
		capacity = max(capacity, stored.DesiredReplicas-stored.Progress.UnavailableReplicas)
	} else if !slices.ContainsFunc(r.members, showsLack) {
		capacity = size
	}

	r.status.Progress.UnavailableReplicas = max(0, size-capacity)
	if r.fitsNoAgent { // no unit is to make way for such a template
		return size
	}
	return capacity
}

// setSleepersAside reduces the plan to the units that are awake, within the capacity, and returns stage.vacant.
func (r *replicas) setSleepersAside(sleepers []*member, capacity int32) (vacant int32) {
	all := r.limits
	beyond := max(0, all.Desired-int32(len(sleepers))-capacity)
	if beyond == 0 && (r.hasWitness(r.current) || r.maySleep(r.fallback())) {
		// More places than a rollout frees are those of a set that has grown.
		vacant = max(0, all.Desired-int32(len(r.kept)+len(r.leaving))-max(1, all.Unavailable))
	}
	if len(sleepers) == 0 && vacant+beyond == 0 {
		return 0
	}
	r.setAside((*member).sleeps, vacant+beyond)

	// The share of so few units may round to zero. But the last one stops only if a sleeper could take over from a bad successor.
	if beyond == 0 || r.limits.Desired > 1 {
		r.limits.Unavailable = min(max(1, r.limits.Unavailable), all.Unavailable)
	}

	// At a quota, a sleeper gives its place to the first successor. That is one more awake, so from then on an old unit can stop first.
	starting := slices.ContainsFunc(r.kept, func(m *member) bool { return !m.busy && !r.covers(m) })
	full := int32(len(r.kept)+len(r.leaving)) >= r.limits.Desired
	mayGivePlace := len(sleepers) > 0 && !starting && full
	switch {
	case !mayGivePlace || !slices.ContainsFunc(r.leaving, r.outdated) || !r.needsPlace():
	case slices.ContainsFunc(r.kept, (*member).available) && r.status.AvailableReplicas > r.set.Spec.MinAwake:
		r.limits.Unavailable = max(1, r.limits.Unavailable)
	default:
		r.limits.Unavailable = 0
		takeFirst(1, sleepers, func(m *member) bool { return r.remove(m, forCapacity) })
	}
	return vacant
}

// limitLossOfSleepers removes old sleepers before their successors exist only if those need their places.
func (r *replicas) limitLossOfSleepers() {
	switch {
	case r.limits.Surge == 0:
	case !r.needsPlace():
		r.limits.Unavailable = min(r.limits.Unavailable, int32(len(r.leaving))-count(r.leaving, (*member).sleeps))
	case r.hasWitness(r.current):
		r.limits.Unavailable = max(1, r.limits.Unavailable)
	case r.budget.counted > 1:
		r.limits.Unavailable = 1
	}
}

// needsPlace reports whether the API rejects a successor, and the disruption budget lets a sleeper give up its place for it.
func (r *replicas) needsPlace() bool { return r.writesRejected() && r.budget.spare > 0 }

// maySleep reports whether a template works, and its units have Needs.SleepAfter.
func (r *replicas) maySleep(rev *revision) bool {
	return r.hasWitness(rev) &&
		slices.ContainsFunc(r.members, func(m *member) bool { return m.hash == rev.Hash && m.sleepy && !m.claimed() })
}

// createAsleep decides which of the plan's creations do not start, and postpones those that will not have to.
func (r *replicas) createAsleep(s stage) {
	if !r.createsAsleep || (len(r.creations) == 0 && s.vacant == 0) {
		return
	}
	fallback := r.fallback()
	witnesses := map[string][]*member{r.current.Hash: r.witnesses(r.current)}
	if r.maySleep(fallback) {
		witnesses[fallback.Hash] = r.witnesses(fallback)
	}

	// In the first stage, the successors all start, and only the vacant places get sleepers.
	var starting int
	if s.awake {
		starting = len(r.creations)
		filler := fallback
		if r.hasWitness(r.current) && !r.halted {
			filler = r.current
		}
		r.create(s.vacant, creation{revision: filler})
	}

	trials := count(r.kept, func(m *member) bool { return r.updated(m) && !m.busy && !m.dormant() && !m.offline() })
	trials += count(r.backingOff, func(m *member) bool { return r.updated(m) && !m.claimed() })
	retried, additions, planned := r.retriedSinceFailure(), r.additions(s), r.creations[starting:]
	r.creations = r.creations[:starting]
	for i, c := range planned {
		switch known := witnesses[c.revision.Hash]; {
		case c.replaces.UID != "": // it is prepared beside a unit that runs
		case len(known) > 0 && c.failures > 0 && !retried: // or a set whose units fail whenever they wake would appear healthy
			retried = true
		case len(known) > 0:
			c.home, c.added = known[i%len(known)].home(), additions > 0
			additions--
		case c.revision.Hash != r.current.Hash:
		case trials >= max(1, r.set.Spec.MinAwake): // it waits until one of those works
			continue
		default:
			trials++
		}
		r.creations = append(r.creations, c)
	}
}

// additions returns how many of the units that a plan creates asleep may get agentapi.AddedAnnotation.
func (r *replicas) additions(s stage) int32 {
	replacing := len(r.leaving) > 0 || r.replacesStable()
	switch {
	case r.set.Generation == 1 && r.status.StableRevision == 0: // a new set has the size with which it was created
		return 0
	case replacing && !s.awake && slices.ContainsFunc(r.members, (*member).sleeps): // the second stage fills the places of sleepers
		return r.status.DesiredReplicas - r.set.Status.DesiredReplicas
	}
	return maxBatch
}

// retriedSinceFailure reports whether a unit has been created to start since the latest one ended.
func (r *replicas) retriedSinceFailure() bool {
	return len(r.ended) > 0 && slices.ContainsFunc(r.members, func(m *member) bool {
		starts := m.unit.GetAnnotations()[agentapi.AsleepAnnotation] == ""
		return m.active() && starts && m.createdAt().After(r.ended[0].endedAt())
	})
}
