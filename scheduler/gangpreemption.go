package scheduler

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"

	"github.com/keelson-dev/keelson/scheduler/internal/harm"
)

// preemptionPlan is a way to make units fit.
type preemptionPlan struct {
	rooms   []string // the target of each unit; empty for one that is left out
	victims []*victim
	harm    harm.Harm

	// fixed means that a unit has its target for another reason than these victims: a reservation, a PostFilter stage or an earlier
	// preemption. The search cannot model that.
	fixed    bool
	improved bool // the search has found it
}

// maxComparisonWork bounds how many pairs of a member and a target are evaluated to compare domains, once a domain without violations is
// known.
const maxComparisonWork = 1 << 20

// preemptForGang nominates the members where that does the least harm. It returns nil if preemption helps in no domain.
func (s *Scheduler) preemptForGang(ctx context.Context, members []*gangUnit, need int, domains []*domain) *preemptionPlan {
	before, units := make([]string, len(members)), make([]*Unit, len(members))
	settled := make(map[unitKey]string, len(members))
	for i, m := range members {
		before[i], units[i] = s.cache.claimOf(m.u.key), m.u
		settled[m.u.key] = before[i]
	}
	s.cache.setSettled(settled)
	snapshot := s.cache.take()
	search := s.newVictimSearch(units, s.newVictimIndex())
	planner := gangPlanner{s: s, members: members, need: need, index: search.index, onlyNeeded: len(domains) > 1}
	for i, in := range nominatedFirst(domains, before, snapshot) {
		if best := search.best; best != nil && best.harm.Violations == 0 && i*need*len(snapshot.Targets) > maxComparisonWork {
			break
		}
		plan := planner.plan(ctx, in, nil)
		if plan == nil {
			continue
		}
		planner.comparing = true
		search.consider(plan)
		// Evicting a whole gang may make the victims that were chosen earlier unnecessary.
		if gangs := gangsAmong(plan.victims); !plan.fixed && len(gangs) > 0 && len(plan.victims) > 1 {
			search.consider(planner.plan(ctx, in, gangs))
		}
		if !plan.fixed {
			planner.withdraw()
			search.improve(s.cache.take(), in, plan)
		}
		if len(search.best.victims) == 0 {
			break
		}
	}
	s.changes.Lock() // a report of a member renews the claim that it has just read
	for i, m := range members {
		m.room = ""
		if search.best != nil {
			m.room = search.best.rooms[i]
		}
		s.cache.nominate(m.u, m.room)
	}
	s.cache.setSettled(nil)
	s.changes.Unlock()
	for i, m := range members { // nominations that were only tried free nothing, and would wake the gang itself
		if before[i] != "" && before[i] != m.room {
			s.queue.happened(Event{Kind: UnitGone, Unit: m.u})
		}
	}
	if search.best != nil {
		s.taken++
	}
	if search.best != nil || len(s.profile(members[0].u).postFilters) > 0 {
		s.queue.preempted(members[0].e)
	}
	return search.best
}

func (c *cache) setSettled(claims map[unitKey]string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settled = claims
}

// settledClaimOf is claimOf without the claims that are only being tried. One of those must not reach a pod's status: its report would
// replace the final claim, and the pod would preempt again.
func (c *cache) settledClaimOf(key unitKey) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if target, ok := c.settled[key]; ok {
		return target
	}
	return c.claims[key].target
}

// nominatedFirst moves the domain of existing nominations to the front: a preemption that is under way there must not start a second one.
func nominatedFirst(domains []*domain, nominations []string, snapshot *Snapshot) []*domain {
	t, ok := snapshot.Target(cmp.Or(nominations...))
	i := slices.IndexFunc(domains, func(in *domain) bool { return ok && in.objects(t) == nil })
	if i <= 0 {
		return domains
	}
	return slices.Concat(domains[i:i+1], domains[:i], domains[i+1:])
}

// gangsAmong returns the victims that are whole gangs, the largest first.
func gangsAmong(victims []*victim) []*victim {
	gangs := slices.DeleteFunc(slices.Clone(victims), func(v *victim) bool { return !v.isGang() })
	slices.SortStableFunc(gangs, func(a, b *victim) int { return len(b.units) - len(a.units) })
	return gangs
}

// gangPlanner finds victims for a gang one member at a time, by asking the plugins.
type gangPlanner struct {
	s          *Scheduler
	members    []*gangUnit
	need       int
	index      *victimIndex
	onlyNeeded bool // plans are compared, so each places the same number of members; the others preempt later, on their own
	comparing  bool // a plan exists, so no capacity is reserved and no PostFilter stage runs

	// The state of one call of plan.
	current  *preemptionPlan
	leaving  map[unitKey]bool
	freed    []string // the targets of the victims
	nextFree int      // the targets before it cannot fit members with the last member's requests
}

// plan returns a plan for a domain, or nil if too few members would fit. It starts from the given victims, and leaves the members nominated.
func (p *gangPlanner) plan(ctx context.Context, in *domain, given []*victim) *preemptionPlan {
	if p.current != nil { // only the first plan may build on the nominations of an earlier attempt
		p.withdraw()
	}
	plan := &preemptionPlan{rooms: make([]string, len(p.members))}
	p.current, p.leaving, p.freed, p.nextFree, p.index.leaving = plan, map[unitKey]bool{}, nil, 0, nil
	for _, v := range given {
		p.evict(v)
	}
	fit := 0
	for i, m := range p.members {
		if i > 0 && !reflect.DeepEqual(m.u.Requests, p.members[i-1].u.Requests) {
			p.nextFree = 0
		}
		if plan.rooms[i] = p.roomFor(ctx, m, in); plan.rooms[i] != "" {
			fit++
		}
		if fit+len(p.members)-i-1 < p.need || (p.onlyNeeded && fit == p.need) {
			break
		}
	}
	p.s.forgetGang(p.members)
	if fit < p.need {
		return nil
	}
	plan.victims = slices.DeleteFunc(plan.victims, func(v *victim) bool { return slices.Contains(given, v) && p.s.firstRoomOf(v, plan) < 0 })
	return plan
}

func (p *gangPlanner) withdraw() {
	for _, m := range p.members {
		p.s.cache.nominate(m.u, "")
	}
}

// roomFor assumes or nominates a member, and returns its target, if it gets one.
func (p *gangPlanner) roomFor(ctx context.Context, m *gangUnit, in *domain) string {
	s := p.s
	if m.c, m.d = s.decideIn(m.u, in); m.d.Target != nil {
		s.cache.place(m.u, m.d.Target.Name, true) // faster for the next members than a claim
		return m.d.Target.Name
	}
	if m.d.Failed != nil {
		return ""
	}
	m.rejectedBy = append(m.rejectedBy, m.d.rejecters()...)
	room := p.freedRoom(m)
	if room == "" {
		room = p.preempt(ctx, m)
	}
	s.cache.nominate(m.u, room)
	return room
}

// freedRoom returns a target that a member fits once the victims of the earlier members have left.
func (p *gangPlanner) freedRoom(m *gangUnit) string {
	if m.c.Nominated != "" { // others may be leaving for it already
		return ""
	}
	for ; p.nextFree < len(p.freed); p.nextFree++ {
		t, ok := m.c.Snapshot.Target(p.freed[p.nextFree])
		if !ok || m.d.Rejected[t.Name] == nil || m.d.Rejected[t.Name].Code != Unschedulable {
			continue
		}
		if m.c.Fits(t.Keep(func(u *Unit) bool { return !p.leaving[u.key] })) == nil {
			return t.Name
		}
	}
	return ""
}

// preempt asks the plugins for a member's target, and adds their victims to the plan.
func (p *gangPlanner) preempt(ctx context.Context, m *gangUnit) string {
	c := *m.c // the cycle may be shared with similar units
	c.victims = p.index
	var n *Nomination
	if p.comparing {
		n = p.s.nominate(&c, &m.d)
	} else {
		n = p.s.findRoom(ctx, m.e, &c, &m.d)
	}
	m.rejectedBy = n.addRejecters(m.rejectedBy)
	room, chosen := n.Target, n.Options[n.Target]
	if n.Refused != "" {
		room = p.s.cache.claimOf(m.u.key) // others are leaving for it already
	}
	p.current.fixed = p.current.fixed || (room != "" && len(chosen.Units) == 0)
	p.current.harm.Violations += chosen.Violations
	for _, u := range chosen.Units {
		if !p.leaving[u.key] {
			p.evict(p.index.victimOf(u))
		}
	}
	return room
}

func (p *gangPlanner) evict(v *victim) {
	p.current.victims = append(p.current.victims, v)
	p.index.leaving = append(p.index.leaving, v.units...)
	for _, u := range v.units {
		p.leaving[u.key] = true
		p.freed = append(p.freed, p.s.cache.placement(u.key).target)
	}
}

// firstRoomOf returns the index of a unit that a plan puts on a target of the victim, or -1.
func (s *Scheduler) firstRoomOf(v *victim, plan *preemptionPlan) int {
	for _, u := range v.units {
		if target := s.cache.placement(u.key).target; target != "" {
			if i := slices.Index(plan.rooms, target); i >= 0 {
				return i
			}
		}
	}
	return -1
}

// evictForGang returns a function that evicts the victims of a plan, each on behalf of a member that takes its place.
func (s *Scheduler) evictForGang(members []*gangUnit, plan *preemptionPlan) func(context.Context) error {
	leave := make([][]*Unit, len(members))
	for _, v := range plan.victims {
		i := max(s.firstRoomOf(v, plan), 0)
		leave[i] = append(leave[i], v.units...)
	}
	return func(ctx context.Context) error {
		var errs []error
		for i, m := range members {
			if len(leave[i]) > 0 {
				errs = append(errs, s.evictAll(ctx, m.u, s.wholeGangs(leave[i]), plan.rooms[i]))
			}
		}
		return errors.Join(errs...)
	}
}
