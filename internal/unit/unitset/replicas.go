package unitset

import (
	"slices"

	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// planReplicas plans a set that has a number of replicas. An offline unit keeps its place, and the rollout proceeds as if the set were
// that much smaller.
func (p *plan) planReplicas() {
	limits := rollout.Resolve(p.status.DesiredReplicas, p.set.Spec.MaxSurge, p.set.Spec.MaxUnavailable)
	p.minimum = limits.Desired - limits.Unavailable
	offline := p.offlineUnits()
	removed := func(m *member) bool { return m.removed }
	p.scope = filter(p.members, func(m *member) bool { return !offline(m) })

	kept, outgoing := p.trimToMax(p.divide())
	kept = takeFirst(p.surplus(kept, limits), kept, p.stopSurplus)

	away := count(kept, offline) + count(outgoing, offline)
	limits = p.withoutOffline(limits, away)
	p.target, p.tolerated = limits.Desired, limits.Unavailable
	kept, outgoing = slices.DeleteFunc(kept, offline), slices.DeleteFunc(outgoing, offline)
	slices.SortStableFunc(outgoing, byPreparation)
	stage := p.chooseStage(limits, kept, outgoing)
	limits, kept, outgoing, away = stage.limits, stage.kept, stage.outgoing, away+stage.aside

	// An old unit counts even while it is unavailable, since it may recover. An updated one does not.
	counts := func(m *member) bool { return !p.updated(m) || p.serves(m) }
	spare := limits.Spare(count(outgoing, counts), count(kept, counts))
	unavailable := filter(outgoing, func(m *member) bool { return p.outdated(m) && !p.available(m) })
	if p.matchesNoAgent { // no successor would start, but the set can still shrink
		unavailable = takeFirst(int32(len(outgoing))-limits.Desired, unavailable, p.stopSurplus)
	}
	takeFirst(spare, unavailable, func(m *member) bool {
		if limits.Surge == 0 || m.successor != nil { // it may be back before its successor is prepared
			return p.replace(m)
		}
		return !p.lacksAgents(m) && p.stop(m)
	})

	// A deleted unit takes up the surge until it has stopped, also on a lost agent: an Exclusive one runs until its grace period is over.
	existing := count(p.members, func(m *member) bool { return m.active() || m.terminating() }) - away
	p.addReplicas(limits, int32(len(kept)), existing, -spare)
	p.createAsleep(&stage)
	p.handOver(limits, kept, slices.DeleteFunc(outgoing, removed))
}

// offlineUnits returns the test for the units that wait for a lost agent and keep their places. A casualty that halts the rollout
// does not, and counts as a successor that is unavailable. So do all updated units, if they would leave no place for an available one.
func (p *plan) offlineUnits() func(*member) bool {
	lost := func(m *member) bool {
		if m.casualty() {
			return p.verdict != awaitsAgents && (m.status.AgentLost || (m.ready() && m.status.Agent == m.failedAgent))
		}
		return m.status.AgentLost || (m.silent && p.verdict.leavesBudget())
	}
	active := filter(p.members, (*member).active)
	if count(active, lost) < p.status.DesiredReplicas || !slices.ContainsFunc(active, p.idle) {
		return lost
	}
	return func(m *member) bool { return lost(m) && (m.busy || !p.updated(m)) }
}

// isExclusiveSingleton reports whether a set has one replica that must not run twice, and does not ask for a surge. Limits that forbid
// stopping that replica first do so too.
func (p *plan) isExclusiveSingleton() bool {
	spec := &p.set.Spec
	if p.status.DesiredReplicas != 1 || spec.MaxSurge != nil || rollout.Share(spec.MinAvailable, 1) > 0 {
		return false
	}
	if spec.MaxUnavailable != nil && rollout.Resolve(1, nil, spec.MaxUnavailable).Unavailable == 0 {
		return false
	}
	return p.exclusive || slices.ContainsFunc(p.members, func(m *member) bool {
		return !m.status.Ended() && m.status.Policy.OnLost == agent.Exclusive
	})
}

// planWithoutSurge is planReplicas for a set that stops its units before it replaces them, and is available only with all of them.
func (p *plan) planWithoutSurge() {
	p.set = new(*p.set)
	p.set.Spec.MaxSurge, p.set.Spec.MaxUnavailable = new(intstr.FromInt32(0)), new(intstr.FromString("100%"))
	p.planReplicas()
	p.minimum, p.tolerated = p.status.DesiredReplicas, 0
}

// divide returns the units that stay, and those that a rollout or a drain replaces. It stops those that a drain need not wait for, and
// those that are in the way.
func (p *plan) divide() (kept, outgoing []*member) {
	inWay, sleeper := p.inWayOfDrain(), p.blockedSleeper()
	for _, m := range filter(p.members, (*member).active) {
		dispensable := (m.departure >= leaves && !p.available(m)) || inWay(m) || p.spreadsHarm(m) || p.mayBlock(m, sleeper)
		switch {
		case dispensable && p.stop(m):
		case m.departure != stays || p.outdated(m):
			outgoing = append(outgoing, m)
		default:
			kept = append(kept, m)
		}
	}
	return kept, outgoing
}

// addReplicas creates units as far as the surge allows. missing is how many the set lacks to keep to maxUnavailable.
func (p *plan) addReplicas(limits rollout.Limits, kept, existing, missing int32) {
	fallback := p.fallback()
	var refill int32 // replaces old units that end, so that a template that never becomes available does not take over
	if fallback.Hash != p.current.Hash && !p.refillsWithCurrent() {
		refill = max(0, min(missing, limits.Room(existing)))
	}
	if p.halted {
		p.add(max(refill, limits.Updated(kept, existing)-kept), fallback, "")
		return
	}
	p.add(refill, fallback, "")
	p.add(limits.Updated(kept, existing+refill)-kept, p.current, "")
}

// withoutOffline returns the limits for the units that are online. If a surge is allowed, one of them stays available, unless
// maxUnavailable covers the whole set.
func (p *plan) withoutOffline(all rollout.Limits, offline int32) rollout.Limits {
	online := rollout.Resolve(max(0, all.Desired-offline), p.set.Spec.MaxSurge, p.set.Spec.MaxUnavailable)
	online.Surge = all.Surge
	if all.Surge > 0 && all.Unavailable < all.Desired {
		online.Unavailable = min(online.Unavailable, max(0, online.Desired-1))
	}
	if n := p.toleratedCasualties() + count(p.members, (*member).suspect); n > 0 {
		online.Unavailable = min(online.Unavailable, max(0, p.casualtyBudget()-n))
	}
	return online
}

// stopSurplus is stop for a unit that needs no successor. It spares no waking or settling one, or one that serves would go instead.
func (p *plan) stopSurplus(m *member) bool {
	m.waking, m.settling, m.retained = false, false, false
	return p.stop(m)
}

// surplus returns how many of the units that no rollout replaces are too many. A halted rollout keeps its surge.
func (p *plan) surplus(kept []*member, limits rollout.Limits) int32 {
	surplus := int32(len(kept)) + p.busyBeyondSurge(limits) - limits.Desired
	updated := count(kept, p.updated)
	partlyUpdated := updated > 0 && int(updated) < len(kept)
	if p.halted && limits.Desired > 0 && partlyUpdated {
		return surplus - min(limits.Surge, max(0, surplus))
	}
	return surplus
}
