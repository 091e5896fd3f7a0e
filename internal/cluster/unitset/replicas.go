package unitset

import (
	"slices"

	"github.com/keelson-dev/keelson/internal/rollout"
)

// planReplicas plans a set that has a number of replicas. A unit that waits for a lost agent keeps its place, and the rollout proceeds as
// if the set were that much smaller.
func (p *plan) planReplicas() {
	limits := rollout.Resolve(p.status.DesiredReplicas, p.set.Spec.MaxSurge, p.set.Spec.MaxUnavailable)
	p.minimum = limits.Desired - limits.Unavailable
	offline := func(m *member) bool { return m.status.AgentLost }
	p.scope = filter(p.members, func(m *member) bool { return !offline(m) })

	// Units on evacuated agents go as soon as they may, whatever the state of the rollout.
	kept := filter(p.members, (*member).active)
	leaving := filter(kept, func(m *member) bool { return m.leaving })
	kept = filter(kept, func(m *member) bool { return !m.leaving })
	leaving = p.stopFirst(int32(len(leaving)), leaving)

	outdated := func(m *member) bool { return !p.halted && !p.updated(m) && !offline(m) }
	old := filter(kept, outdated)
	kept = slices.DeleteFunc(kept, outdated)
	kept = p.stopFirst(p.surplus(kept, limits), kept)

	limits = p.withoutOffline(limits, count(kept, offline))
	p.target = limits.Desired
	kept = slices.DeleteFunc(kept, offline)

	// An old unit that must stay does not count towards the minimum while it is unavailable, since no other is removed in its place.
	counted := count(old, func(m *member) bool { return !m.busy || p.available(m) }) + count(leaving, p.available)
	counted += count(kept, func(m *member) bool { return !p.updated(m) })
	spare := limits.Spare(counted, count(kept, func(m *member) bool { return p.updated(m) && p.available(m) }))
	p.stopFirst(spare, old)

	existing := count(p.scope, func(m *member) bool { return m.active() || m.terminating() })
	fallback := p.fallback()
	var refill int32 // replaces old units that end, so that a template that never becomes available does not take over
	if fallback.Hash != p.current.Hash {
		refill = max(0, min(-spare, limits.Room(existing)))
	}
	if p.halted {
		p.add(max(refill, limits.Updated(int32(len(kept)), existing)-int32(len(kept))), fallback, "")
		return
	}
	p.add(refill, fallback, "")
	p.add(limits.Updated(int32(len(kept)), existing+refill)-int32(len(kept)), p.current, "")
}

// withoutOffline returns the limits for the units that are online. If a surge is allowed, one of them stays available, unless
// maxUnavailable covers the whole set.
func (p *plan) withoutOffline(all rollout.Limits, offline int32) rollout.Limits {
	online := rollout.Resolve(max(0, all.Desired-offline), p.set.Spec.MaxSurge, p.set.Spec.MaxUnavailable)
	online.Surge = all.Surge
	if all.Surge > 0 && all.Unavailable < all.Desired {
		online.Unavailable = min(online.Unavailable, max(0, online.Desired-1))
	}
	return online
}

// surplus returns how many of the units that no rollout replaces are too many. A halted rollout keeps its surge.
func (p *plan) surplus(kept []*member, limits rollout.Limits) int32 {
	surplus := int32(len(kept)) - limits.Desired
	if updated := count(kept, p.updated); p.halted && limits.Desired > 0 && updated > 0 && int(updated) < len(kept) {
		return surplus - min(limits.Surge, max(0, surplus))
	}
	return surplus
}
