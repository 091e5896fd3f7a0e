package unitset

import (
	"cmp"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/agentapi"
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

// observeSleep tells a snapshot whether its set creates the units of goal asleep.
func (r *reconciler) observeSleep(snap *snapshot, goal *set) {
	if !hasPlainReplicas(snap.set) {
		return
	}
	needs, _ := r.templateNeeds(goal) // the creation of a unit reports the error
	// A unit may need its peers to become ready.
	snap.createsAsleep = needs.SleepAfter > 0 && !needs.Suspended && !needs.Busy && !needs.Peers
}

// works reports whether a unit shows that further ones of a template may be created asleep.
func (p *plan) works(r *revision) bool { return len(p.witnesses(r)) > 0 }

func (p *plan) witnesses(r *revision) []*member {
	return filter(p.members, func(m *member) bool {
		return m.hash == r.Hash && (m.asleep() || p.available(m) || (m.ready() && !m.unproven))
	})
}

// home returns the agent on which a unit runs or last ran, or else that of its witness.
func (m *member) home() string {
	var last string
	if stop := m.status.LastStop(); stop != nil {
		last = stop.Agent
	}
	return cmp.Or(m.status.Agent, last, m.unit.GetAnnotations()[agentapi.AsleepAnnotation])
}

// stage is the part of a set of replicas that a plan replaces.
type stage struct {
	limits         rollout.Limits
	kept, outgoing []*member
	aside          int32 // units that keep their places meanwhile
	awake          bool  // it is the first stage
	vacant         int32 // places that are set aside, and have no unit
}

// chooseStage takes the units that are online, with their limits.
func (p *plan) chooseStage(limits rollout.Limits, kept, outgoing []*member) stage {
	s := stage{limits: limits, kept: kept, outgoing: outgoing}
	if !p.createsAsleep {
		return s
	}
	vacant := int32(len(kept)+len(outgoing)) < limits.Desired
	sleepers := filter(slices.Concat(outgoing, kept), (*member).asleep)
	serves := func(m *member) bool { return !m.busy && (m.ready() || m.waking || m.settling) }
	if s.awake = slices.ContainsFunc(outgoing, serves) && int32(len(sleepers)) < limits.Desired; s.awake {
		p.setSleepersAside(&s, sleepers)
	} else if slices.ContainsFunc(outgoing, (*member).asleep) {
		p.limitLossOfSleepers(&s)
	}
	if replacing := p.stable.Hash != p.current.Hash && !p.halted; replacing && vacant && p.writesRejected() {
		p.wake(quotaPoll)
	}
	// The place that a sleeper has given up is for the current template, so the set does not refill it with the stable one.
	remaining := int32(len(s.outgoing)) + count(s.kept, p.serves)
	if len(sleepers) > 0 && !p.halted && remaining < s.limits.Desired {
		s.limits.Unavailable = max(1, s.limits.Unavailable)
	}
	return s
}

// setSleepersAside reduces a stage to the units that are awake.
func (p *plan) setSleepersAside(s *stage, sleepers []*member) {
	all := s.limits
	if p.works(p.current) || p.maySleep(p.fallback()) { // more places than a rollout frees are those of a set that has grown
		s.vacant = max(0, all.Desired-int32(len(s.kept)+len(s.outgoing))-max(1, all.Unavailable))
	}
	s.aside = int32(len(sleepers))
	if s.aside+s.vacant == 0 {
		return
	}
	s.kept, s.outgoing = slices.DeleteFunc(s.kept, (*member).asleep), slices.DeleteFunc(s.outgoing, (*member).asleep)
	s.limits = p.withoutOffline(all, s.aside+s.vacant)
	s.limits.Unavailable = min(max(1, s.limits.Unavailable), all.Unavailable)

	starting := slices.ContainsFunc(s.kept, func(m *member) bool { return !m.busy && !p.serves(m) })
	full := int32(len(s.kept)+len(s.outgoing)) >= s.limits.Desired
	mayGivePlace := len(sleepers) > 0 && !starting && full
	if !mayGivePlace || !slices.ContainsFunc(s.outgoing, p.outdated) || !p.needsPlace() {
		return
	}
	// At a quota, a sleeper gives its place to the first successor. That is one more awake, so from then on an old unit can stop first.
	if slices.ContainsFunc(s.kept, p.available) && p.status.AvailableReplicas > p.set.Spec.MinAwake {
		s.limits.Unavailable = max(1, s.limits.Unavailable)
		return
	}
	s.limits.Unavailable = 0
	p.stopFirst(1, sleepers)
}

// limitLossOfSleepers removes old sleepers before their successors exist only if those need their places.
func (p *plan) limitLossOfSleepers(s *stage) {
	switch {
	case s.limits.Surge == 0:
	case !p.needsPlace():
		s.limits.Unavailable = min(s.limits.Unavailable, int32(len(s.outgoing))-count(s.outgoing, (*member).asleep))
	case p.works(p.current):
		s.limits.Unavailable = max(1, s.limits.Unavailable)
	case p.budgeted() > 1:
		s.limits.Unavailable = 1
	}
}

// needsPlace reports whether the API rejects a successor, and the disruption budget lets a sleeper give up its place for it.
func (p *plan) needsPlace() bool { return p.writesRejected() && p.spare > 0 }

// maySleep reports whether a template works, and its units have Needs.SleepAfter.
func (p *plan) maySleep(r *revision) bool {
	return p.works(r) && slices.ContainsFunc(p.members, func(m *member) bool { return m.hash == r.Hash && m.sleepy && !m.claimed() })
}

// createAsleep decides which of the plan's creations do not start, and postpones those that will not have to.
func (p *plan) createAsleep(s *stage) {
	if !p.createsAsleep || (len(p.create) == 0 && s.vacant == 0) {
		return
	}
	fallback, from := p.fallback(), 0
	witnesses := map[string][]*member{p.current.Hash: p.witnesses(p.current)}
	if p.maySleep(fallback) {
		witnesses[fallback.Hash] = p.witnesses(fallback)
	}
	if s.awake {
		from = len(p.create)
		if p.works(p.current) && !p.halted {
			p.add(s.vacant, p.current, "")
		} else {
			p.add(s.vacant, fallback, "")
		}
	}
	trials := count(s.kept, func(m *member) bool { return p.updated(m) && !m.busy && !m.suspended && !m.offline() })
	trials += count(p.backingOff, func(m *member) bool { return p.updated(m) && !m.claimed() })
	retried, additions := p.retriedSinceFailure(), p.additions(s)
	planned := p.create[from:]
	p.create = p.create[:from]
	for i, c := range planned {
		switch known := witnesses[c.revision.Hash]; {
		case c.replaces.UID != "": // it is prepared beside a unit that runs
		case len(known) > 0 && c.failures > 0 && !retried: // or a set whose units fail whenever they wake would appear healthy
			retried = true
		case len(known) > 0:
			c.home, c.added = known[i%len(known)].home(), additions > 0
			additions--
		case c.revision.Hash != p.current.Hash:
		case trials >= max(1, p.set.Spec.MinAwake):
			continue
		default:
			trials++
		}
		p.create = append(p.create, c)
	}
}

// additions returns how many of the units that a plan creates asleep may get agentapi.AddedAnnotation.
func (p *plan) additions(s *stage) int32 {
	replacing := len(s.outgoing) > 0 || (p.stable.Hash != p.current.Hash && !p.halted)
	switch {
	case p.set.Generation == 1 && p.status.StableRevision == 0: // a new set has the size with which it was created
		return 0
	case replacing && !s.awake && slices.ContainsFunc(p.members, (*member).asleep): // the second stage fills the places of sleepers
		return p.status.DesiredReplicas - p.set.Status.DesiredReplicas
	}
	return maxBatch
}

// retriedSinceFailure reports whether a unit has been created to start since the latest one ended.
func (p *plan) retriedSinceFailure() bool {
	return len(p.ended) > 0 && slices.ContainsFunc(p.members, func(m *member) bool {
		starts := m.unit.GetAnnotations()[agentapi.AsleepAnnotation] == ""
		return m.active() && starts && m.unit.GetCreationTimestamp().After(p.ended[0].endedAt())
	})
}
