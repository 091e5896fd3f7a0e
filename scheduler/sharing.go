package scheduler

import (
	"fmt"
	"math"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Ranker is implemented by a plugin that orders the waiting units of different namespaces. Among units of one priority, those of the
// namespace with the lowest rank go first. A scheduler can have one Ranker, which applies to all profiles.
//
// used is what the namespace's bound and assumed units request, and total is what all targets offer; targets that take any number of
// units add nothing to total.Pods. Rank is called again when either may have changed, and when an [Informed] plugin reports a change.
// It must be fast, and must not call the scheduler.
//
// If a Ranker or a [Holder] has a method Validate() error, [New] and [Config.Validate] return its error.
type Ranker interface {
	Rank(namespace string, used, total Resources) float64
}

// Holder is implemented by plugins that keep a unit waiting whether or not it fits. The verdict's reason is reported on the unit.
// Hold is called before each attempt, and by [Scheduler.Explain] from any goroutine.
//
// used is what the other units of the namespace request: those that are bound or assumed, and those of at least the same priority
// for which a target is nominated or quota is reserved. With [Config.ReserveAfter], Hold is also called as if those had all ended, to
// find out whether a reservation would help.
//
// A held unit does not preempt, unless the Holder has a method AllowsPreemption(). Hold is then also called as if some units of the
// namespace had left, to choose among those of lower priority. A smaller used must never hold a unit that a larger one does not.
//
// A held unit is tried again like one that a Filter has rejected; see [Requeuer] and [Informed]. A Holder should also be a [Grouper],
// or each unit that it holds is tried on its own. The namespace need not be part of its grouping.
type Holder interface {
	Hold(u *Unit, used Resources) *Verdict
}

// validateSharing lets a Ranker or Holder check its settings.
func validateSharing(p Plugin) error {
	switch p.(type) {
	case Ranker, Holder:
		if v, ok := p.(interface{ Validate() error }); ok {
			return v.Validate()
		}
	}
	return nil
}

// share sets up the accounts by namespace if a plugin needs them.
func (s *Scheduler) share(plugins []Plugin) error {
	rankers := pick[Ranker](plugins)
	if len(rankers) > 1 {
		return fmt.Errorf("scheduler: plugins %s and %s both order the queue: want one Ranker at most", rankers[0].name, rankers[1].name)
	}
	if len(rankers) > 0 || len(pick[Holder](plugins)) > 0 {
		s.cache.usage = &usage{used: make(map[string]Resources)}
	}
	s.promises.needed = slices.ContainsFunc(pick[Holder](plugins), allowsPreemption)
	if len(rankers) > 0 {
		s.queue.rank = func(namespace string) (rank float64) {
			used, total := s.cache.usageOf(namespace)
			s.calls.call(rankers[0].name, "Rank", func() *Verdict { rank = rankers[0].stage.Rank(namespace, used, total); return nil })
			return rank
		}
	}
	return nil
}

// hold returns the decision on a unit that a Holder objects to.
func (s *Scheduler) hold(u *Unit) (d decision, held bool) {
	if len(s.profile(u).holders) == 0 {
		return decision{}, false
	}
	return s.holdAt(u, s.usageFor(u, nil))
}

// findHold returns why a Holder objects to a unit now, or "".
func (s *Scheduler) findHold(obj kind.Instance) string {
	u, v := s.unit(obj)
	if v != nil || !s.mine(u) {
		return ""
	}
	if d, _ := s.hold(u); d.held != nil {
		return u.key.kind.words.Replace(d.held.Reason)
	}
	return ""
}

// usageFor returns the argument of Holder.Hold, without the nominations of the units that are decided together with u.
func (s *Scheduler) usageFor(u *Unit, together map[unitKey]bool) Resources {
	used := s.cache.usageBeside(u, together)
	for _, other := range s.quotaReservers(u) {
		used = used.plus(other.Requests)
	}
	return used
}

// holdAt is hold for a given usage of the namespace.
func (s *Scheduler) holdAt(u *Unit, used Resources) (d decision, held bool) {
	for _, p := range s.profile(u).holders {
		v := s.calls.call(p.name, "Hold", func() *Verdict { return p.stage.Hold(u, used) })
		switch {
		case v == nil:
		case v.Code == Failed:
			return decision{Failed: v}, true
		default:
			return decision{held: v, objections: map[objection]int{{v.Plugin, v.Reason}: 1}}, true
		}
	}
	return decision{}, false
}

// usage tracks the requests of each namespace and the capacity of all targets. A nil usage counts nothing.
type usage struct {
	used  map[string]Resources
	total Resources
}

func (a *usage) countUnit(u *Unit, by int) {
	if a == nil {
		return
	}
	namespace := u.key.Namespace
	a.used[namespace] = a.used[namespace].merge(u.Requests, func(sum, n int64) int64 { return sum + int64(by)*n })
	if a.used[namespace].Pods == 0 {
		delete(a.used, namespace)
	}
}

func (a *usage) countTarget(t *Target, by int) {
	if a == nil || t == nil {
		return
	}
	offer := t.Allocatable
	if offer.Pods == math.MaxInt64 {
		offer.Pods = 0
	}
	a.total = a.total.merge(offer, func(sum, n int64) int64 { return sum + int64(by)*n })
}

func (c *cache) usageOf(namespace string) (used, total Resources) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.usage.used[namespace], c.usage.total
}

// usageBeside is usageFor without reserved quota.
func (c *cache) usageBeside(u *Unit, together map[unitKey]bool) Resources {
	c.mu.Lock()
	defer c.mu.Unlock()
	used := c.usage.used[u.key.Namespace]
	if own, ok := c.placed[u.key]; ok {
		used = used.minus(own.unit.Requests)
	}
	for key, claim := range c.claims {
		isNeighbor := key.Namespace == u.key.Namespace && key != u.key && !together[key]
		if isNeighbor && c.waits(key) && claim.unit.Priority() >= u.Priority() {
			used = used.plus(claim.unit.Requests)
		}
	}
	return used
}
