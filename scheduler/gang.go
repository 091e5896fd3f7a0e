package scheduler

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
)

// Ganger is implemented by plugins that provide gang scheduling: they identify groups of units (pods, by default) that
// must be scheduled together or not at all.
//
// No capacity is reserved for a gang if too few of its units exist or fit, so two gangs cannot deadlock by each holding
// part of the capacity. A gang preempts other units only if that lets its minimum number of units fit.
// [Config.ReserveAfter] makes an exception for a gang that has waited long, and that will fit once enough units have ended.
type Ganger interface {
	// GangOf returns the name of the unit's gang, or "" if it has none. The result must depend only on the unit.
	GangOf(u *Unit) string

	// Gang returns the rules of the named gang, and is called each time they are needed. A non-nil Verdict keeps the
	// gang's units pending; its reason, if any, is reported on them. An empty reason means that the rules have not been read
	// yet: a scheduler that starts waits a few seconds for them, so that the gang keeps its place in the queue.
	Gang(name string) (Gang, *Verdict)

	// GangDecided is called with the outcome of an attempt to schedule a pending gang. The Verdict is nil if the units
	// are about to be bound. GangDecided may block without delaying the scheduler.
	GangDecided(ctx context.Context, name string, v *Verdict)
}

// Gang holds the scheduling rules for a group of units that are scheduled together.
type Gang struct {
	// Min is the minimum number of units that must be scheduled at once, counting those that are already scheduled or have
	// succeeded. Units beyond Min are scheduled if they fit.
	Min int

	// Topology is a label key. If it is set, all units of the gang are placed on targets that have the same value for
	// that label.
	Topology string

	// Priority, if not nil, overrides the priorities of the gang's units.
	Priority *int32

	// EvictedWhole specifies that preempting any unit of the gang evicts all of its units.
	EvictedWhole bool
}

// gang identifies a gang of a plugin. The zero value means no gang.
type gang struct {
	plugin, name string
	size         int // replaces Gang.Min unless it is 0
}

// joinGang asks the Gangers which gang a unit belongs to.
func (s *Scheduler) joinGang(u *Unit) *Verdict {
	for _, p := range s.profile(u).gangers {
		name := ""
		if v := s.calls.call(p.name, "GangOf", func() *Verdict { name = p.stage.GangOf(u); return nil }); v != nil {
			return v
		}
		if name != "" {
			u.gang = gang{plugin: p.name, name: name, size: u.GangSize}
			u.rank = func() *int32 { rules, _ := s.rules(u); return rules.Priority }
			return nil
		}
	}
	return nil
}

// rules returns the rules of a unit's gang.
func (s *Scheduler) rules(u *Unit) (rules Gang, v *Verdict) {
	v = s.calls.call(u.gang.plugin, "Gang", func() (v *Verdict) { rules, v = s.ganger(u).Gang(u.gang.name); return v })
	rules.Min = cmp.Or(u.gang.size, rules.Min)
	return rules, v
}

func (s *Scheduler) ganger(u *Unit) Ganger { return s.profile(u).plugin(u.gang.plugin).(Ganger) }

// gangUnit is a member of a gang, with the results of an attempt.
type gangUnit struct {
	e    *entry
	u    *Unit
	c    *Cycle   // nil if it was not evaluated
	d    decision // where it fits, if it does
	room string   // the target on which victims leave for it

	rejectedBy []string // in any domain
}

// scheduleGang decides a unit together with all other waiting members of its gang.
func (s *Scheduler) scheduleGang(ctx context.Context, e *entry, u *Unit) {
	rules, v := s.rules(u)
	if v != nil {
		s.gangWaits(ctx, []*gangUnit{{e: e, u: u}}, cohortKey{}, nil, v)
		return
	}
	if rules.Min > 1 && s.queue.backsOff(u.gang) && len(s.cache.boundOf(u.gang)) < rules.Min {
		// Another attempt would repeat the failure at once, or count on assumed members that are about to be taken back.
		s.queue.joinBackoff(e)
		return
	}
	on := s.staying(u)
	need := s.missing(u, rules, on, s.queue.members(u.gang))
	if need <= 1 && rules.Topology == "" {
		s.scheduleAlone(ctx, e, u, sum(on))
		return
	}
	members := []*gangUnit{{e: e, u: u}}
	if need > 1 && s.queue.members(u.gang) >= need {
		members = s.queue.gather(e, u)
	}
	if len(members) < need {
		if s.queue.members(u.gang) >= need { // the last attempt is still parking the others, and its nominations hold
			for _, m := range members {
				m.room = s.cache.claimOf(m.u.key)
			}
		}
		s.gangWaits(ctx, members, cohortKey{}, nil, tooFew(u.gang, rules, rules.Min-need+s.queue.members(u.gang)))
		return
	}
	need = max(need, 1)
	domains := s.domains(u.gang, rules.Topology, on)
	for _, in := range domains {
		if s.fitGang(members, need, in) {
			if s.gangHasTurn(ctx, members, in) && s.gangIntact(members, sum(on)) {
				s.bindGang(ctx, u.gang, members, need)
			}
			return
		}
	}
	why := whyNoGang(members, u.gang, rules, need)
	var plan *preemptionPlan
	if s.queue.mayPreempt(members[0].e) {
		if plan = s.preemptForHeldGang(members, need, domains); plan == nil {
			plan = s.preemptForGang(ctx, members, need, domains)
		}
	}
	s.reserveQuota(members[:need], domains)                     // A later member may be held only once the earlier ones are nominated.
	if plan != nil && plan.improved && len(plan.victims) == 0 { // it fits as it is nominated, so no event would wake it
		s.putBackGang(members)
		return
	}
	if plan != nil {
		nominated := slices.IndexFunc(members, func(m *gangUnit) bool { return m.room != "" })
		s.promise(members[max(nominated, 0)].u, unitsOfVictims(plan.victims))
		s.gangWaits(ctx, members, cohortKey{}, s.evictForGang(members, plan), why)
		return
	}
	var key cohortKey
	if len(on) == 0 && need > 1 {
		key = s.cohortOfGang(members, rules, need, gangRejecters(members))
	}
	s.gangWaits(ctx, members, key, nil, why)
}

// gangIntact reports whether a gang still has the placed members, peers in number, that were counted before the given members were assumed.
// If it returns false, the members are back in the queue.
func (s *Scheduler) gangIntact(members []*gangUnit, peers int) bool {
	for _, m := range members {
		if m.d.Target != nil {
			peers++
		}
	}
	if sum(s.cache.gang(members[0].u.gang)) >= peers {
		return true
	}
	s.putBackGang(members)
	return false
}

func (s *Scheduler) putBackGang(members []*gangUnit) {
	s.forgetGang(members)
	for _, m := range members {
		s.queue.putBack(m.e)
	}
}

func sum(counts map[string]int) (total int) {
	for _, n := range counts {
		total += n
	}
	return total
}

// noteRejecters remembers the plugins that objected in an attempt that has failed for the gang as a whole.
func noteRejecters(members []*gangUnit) {
	for _, m := range members {
		if m.c != nil {
			m.rejectedBy = append(m.rejectedBy, m.d.rejecters()...)
		}
	}
}

// gangRejecters returns the gang's own plugin and all that have objected to a member.
func gangRejecters(members []*gangUnit) []string {
	names := []string{members[0].u.gang.plugin}
	for _, m := range members {
		names = append(names, m.rejectedBy...)
	}
	slices.Sort(names)
	return slices.Clone(slices.Compact(names))
}

// domain is the set of targets with one value of a label. Nil means all targets.
type domain struct {
	key, value string
	outside    *Verdict // the verdict on the other targets
}

func (d *domain) objects(t *Target) *Verdict {
	if d == nil {
		return nil
	}
	if value, ok := t.Node.Labels[d.key]; ok && value == d.value {
		return nil
	}
	return d.outside
}

// domains returns the domains in which a whole gang may be placed: the one that already has some members, or else all of them in order of
// name, so that gangs fill one after the other and leave the rest empty.
func (s *Scheduler) domains(g gang, key string, on map[string]int) []*domain {
	if key == "" {
		return []*domain{nil}
	}
	values := make(map[string]bool)
	for _, t := range s.cache.take().Targets {
		if value, ok := t.Node.Labels[key]; ok && (len(on) == 0 || on[t.Name] > 0) {
			values[value] = true
		}
	}
	var out []*domain
	for _, value := range slices.Sorted(maps.Keys(values)) {
		outside := RejectForGood("node(s) were not in %s %s with the others of %s", key, value, g.name).by(g.plugin)
		out = append(out, &domain{key, value, outside})
	}
	return out
}

// decideIn is decide for a subset of the targets.
func (s *Scheduler) decideIn(u *Unit, in *domain) (*Cycle, decision) {
	if in == nil {
		return s.decide(u)
	}
	c := s.cycle(u)
	c.within = in
	if d, held := s.hold(u); held {
		return c, d
	}
	return c, s.profile(u).decide(c)
}

// fitGang assumes the members on targets where they fit, or assumes none if too few fit.
func (s *Scheduler) fitGang(members []*gangUnit, need int, in *domain) bool {
	fit := 0
	for i, m := range members {
		if m.c, m.d = s.decideIn(m.u, in); m.d.Target != nil {
			s.cache.place(m.u, m.d.Target.Name, true)
			fit++
		} else if fit+len(members)-i-1 < need {
			break
		}
	}
	if fit < need {
		noteRejecters(members)
		s.forgetGang(members)
	}
	return fit >= need
}

func (s *Scheduler) forgetGang(members []*gangUnit) {
	for _, m := range members {
		if m.d.Target != nil {
			s.cache.forget(m.u)
		}
	}
}

// wholeGangs extends the victims with the other members of gangs that are evicted whole.
func (s *Scheduler) wholeGangs(units []*Unit) []*Unit {
	leave := make(map[unitKey]bool, len(units))
	for _, u := range units {
		leave[u.key] = true
	}
	units = slices.Clip(units) // the Preemptor owns the slice
	seen := map[gang]bool{{}: true}
	for _, u := range units {
		if seen[u.gang] {
			continue
		}
		seen[u.gang] = true
		if rules, _ := s.rules(u); !rules.EvictedWhole {
			continue
		}
		for _, other := range s.cache.unitsOf(u.gang) {
			if !leave[other.key] && other.hasEvict() {
				leave[other.key] = true
				units = append(units, other)
			}
		}
	}
	return units
}

// missing returns how many more units of u's gang must be placed at once, given how many are on each target and how many wait. Members whose work is
// done will not be created again, so the gang does not wait for them. The members that do wait are still placed together.
func (s *Scheduler) missing(u *Unit, rules Gang, on map[string]int, waiting int) int {
	need := rules.Min - sum(on)
	if need <= waiting {
		return need
	}
	return max(waiting, need-s.done(u))
}

func tooFew(g gang, rules Gang, exist int) *Verdict {
	return Reject("gang %s needs %d at once, and has %d", g.name, rules.Min, exist).by(g.plugin)
}

// whyNoGang returns the reason for the members: which member is the first that does not fit once the others are placed, and why.
func whyNoGang(members []*gangUnit, g gang, rules Gang, need int) *Verdict {
	for _, m := range members {
		switch {
		case m.c == nil || m.d.Target != nil:
		case m.d.Failed != nil:
			return m.d.Failed
		case need <= 1:
			return Reject("%s", m.d.Sentence(len(m.c.Snapshot.Targets))).by(g.plugin)
		default:
			return Reject("gang %s needs %d at once, and with the others placed, %s does not fit: %s", g.name, rules.Min, m.u.key.Name, m.d.Sentence(len(m.c.Snapshot.Targets))).by(g.plugin)
		}
	}
	return Reject("gang %s requires the topology label %s, which no node has", g.name, rules.Topology).by(g.plugin)
}

// whyAlone returns why a unit that would fit must wait for the rest of its gang, or "" if it need not.
func (s *Scheduler) whyAlone(u *Unit) string {
	if u.gang == (gang{}) || u.target() != "" {
		return ""
	}
	if why := s.queue.why(u.key); why != "" {
		return why
	}
	rules, v := s.rules(u)
	if v != nil {
		return cmp.Or(v.Reason, fmt.Sprintf("the rules of gang %s are not known yet", u.gang.name))
	}
	exist := s.queue.members(u.gang)
	if !s.queue.knows(u.key) {
		exist++
	}
	if need := s.missing(u, rules, s.staying(u), exist); exist < need {
		return tooFew(u.gang, rules, rules.Min-need+exist).Reason
	}
	return ""
}

// gangWaits parks the members, after evicting the victims for them, if any. With a zero key, each member is parked on its own.
func (s *Scheduler) gangWaits(ctx context.Context, members []*gangUnit, key cohortKey, evict func(context.Context) error, why *Verdict) {
	g, reason, rejectedBy := members[0].u.gang, corev1.PodReasonUnschedulable, gangRejecters(members)
	tried := why.Code == Failed || slices.ContainsFunc(members, func(m *gangUnit) bool { return m.c != nil })
	if why.Code == Failed {
		reason = corev1.PodReasonSchedulerError
	} else if !tried && !members[0].u.key.kind.isPods() {
		reason = reasonWaitingForGang
	}
	for _, m := range members {
		if !tried {
			s.queue.releaseQuota(m.u)
		}
		if !tried && why.Reason != "" && m.room == "" { // it has lost members or its rules, so the capacity could stay idle indefinitely
			s.claim(m.u, "")
		}
		if !s.queue.explain(m.e, why.Reason, tried) { // it left meanwhile, and no further event will report that
			s.claim(m.u, "")
			continue
		}
		if why.Reason != "" {
			s.refuse(ctx, m.u, reason, why.Reason)
			if tried {
				_, a := s.decided(ctx, m.e, m.u, nil)
				a.end(why)
			}
		}
	}
	s.log.Debug("a gang waits", zap.String("gang", g.name), zap.Int("units", len(members)), zap.String("reason", why.Reason))
	s.tellDecided(ctx, g, members[0].u, why)
	aside := func(err error) {
		for _, m := range members {
			switch {
			case err != nil || why.Code == Failed:
				s.queue.noteFailure(m.e, why)
				s.queue.retry(m.e)
			case key.gangs:
				s.queue.parkIn(key, m.e, rejectedBy)
			default:
				s.queue.park(m.e, rejectedBy)
			}
		}
	}
	if evict == nil {
		aside(nil)
		return
	}
	for _, m := range members {
		if m.room != "" {
			s.displace(m.room, func(other *Unit) bool { return other.Priority() < m.u.Priority() })
		}
	}
	s.binding.Go(func() {
		err := evict(ctx)
		if err != nil && ctx.Err() == nil {
			s.log.Warn("preemption failed", zap.String("gang", g.name), zap.Error(err))
		}
		aside(err)
	})
}

// bindGang binds the members that were assumed. The others wait like any unit that fits nowhere.
func (s *Scheduler) bindGang(ctx context.Context, g gang, members []*gangUnit, need int) {
	b := newGangBinding(members, need)
	s.tellDecided(ctx, g, members[0].u, nil)
	for _, m := range members {
		m.c.gang = b
		s.carryOut(ctx, m.e, m.c, m.d)
	}
}

// tellDecided reports the outcome to the gang's plugin, in the background.
func (s *Scheduler) tellDecided(ctx context.Context, g gang, member *Unit, v *Verdict) {
	s.binding.Go(func() {
		s.report(member.Object, s.calls.call(g.plugin, "GangDecided", func() *Verdict { s.ganger(member).GangDecided(ctx, g.name, v); return nil }))
	})
}
