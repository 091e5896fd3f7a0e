package scheduler

import (
	"context"
	"slices"
	"time"
)

// outranked reports whether a unit that comes before e may be able to use the capacity that e has found.
func (s *Scheduler) outranked(e *entry) bool {
	s.changes.Lock() // a change that the decision has seen may not have reached the queue yet
	defer s.changes.Unlock()
	return s.queue.outranked(e)
}

// yield gives each unit that outranks e one attempt. It reports whether one of them took capacity, in which case e must be decided
// again. If none did, e may keep the target that it found earlier, whatever has been freed since: so e is neither early nor starved.
//
// If gathered is not zero, e is being decided with that whole gang, and a new member of it also ends the attempt.
func (s *Scheduler) yield(ctx context.Context, e *entry, gathered gang) bool {
	for before := s.taken; s.taken == before; {
		first, u := s.queue.popBefore(e)
		switch {
		case first == nil:
			return false
		case gathered != (gang{}) && u.gang == gathered:
			s.queue.putBack(first)
			return true
		}
		s.schedule(ctx, first, u)
	}
	return true
}

// confirm decides a unit again after yield, and reports whether it still fits the target that it had found.
func (s *Scheduler) confirm(u *Unit, in *domain, target string) (*Cycle, decision, bool) {
	c := s.cycle(u)
	nominated := c.Nominated
	c.Nominated, c.within = target, in // the nominated target is tried first
	d := s.profile(u).decide(c)
	c.Nominated = nominated
	return c, d, d.Target != nil && d.Target.Name == target
}

// gangHasTurn lets earlier units go before a gang whose members are assumed. If it returns false, the members are back in the queue.
func (s *Scheduler) gangHasTurn(ctx context.Context, members []*gangUnit, in *domain) bool {
	if s.queue.rank == nil && !s.outranked(members[0].e) { // a rank must not count the assumed members
		return true
	}
	s.forgetGang(members)
	outranked := s.outranked(members[0].e)
	ok := !outranked || !s.yield(ctx, members[0].e, members[0].u.gang)
	for _, m := range members {
		if !ok || m.d.Target == nil {
			continue
		}
		if outranked { // otherwise the decision stands; a confirmation that failed would be repeated at once, without end
			m.c, m.d, ok = s.confirm(m.u, in, m.d.Target.Name)
		}
		if ok {
			s.cache.place(m.u, m.d.Target.Name, true)
		}
	}
	if !ok {
		s.putBackGang(members)
	}
	return ok
}

// gangRulesWait is how long a scheduler that starts waits for the rules of the gangs that are waiting or placed.
const gangRulesWait = 5 * time.Second

// awaitGangRules keeps later units from taking the capacity of gangs whose plugin has yet to read their rules, and from
// choosing victims without them.
func (s *Scheduler) awaitGangRules(ctx context.Context) {
	unknown := func(u *Unit) bool {
		_, v := s.rules(u)
		return v != nil && v.Reason == ""
	}
	ctx, cancel := context.WithTimeout(ctx, gangRulesWait)
	defer cancel()
	for ctx.Err() == nil && slices.ContainsFunc(append(s.queue.oneOfEachGang(), s.cache.oneOfEachGang()...), unknown) {
		select {
		case <-ctx.Done():
		case <-s.queue.wake:
		}
	}
	for _, p := range s.profiles {
		for _, g := range p.gangers {
			s.queue.rulesChanged(g.name, s.rules)
		}
	}
}
