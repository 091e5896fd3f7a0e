package scheduler

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/controller"
)

// Nomination is the result of a [Preemptor]: where preemption would make a unit fit, or why it cannot.
type Nomination struct {
	// Target is the nominated target, where the freed capacity is reserved for the unit. Empty means none.
	Target string
	// Options holds the victims for each candidate target, including Target.
	Options map[string]Victims
	// Rejected holds the reason why preemption does not help on each of the other targets.
	Rejected map[string]*Verdict
	// Refused is the reason why preemption was not attempted at all. An existing nomination stays in place.
	Refused string

	reserved  bool     // no unit is evicted; see Config.ReserveAfter
	rejecters []string // further plugins whose events could help, such as those that have yet to read the rules of a victim's gang
}

// Victims are the units to evict from a target in favor of a higher-priority unit.
type Victims struct {
	Units      []*Unit // in order of decreasing importance; the scheduler adds those of [Cycle.EvictedWith] on other targets
	Violations int     // number of evictions that violate a PodDisruptionBudget
}

// String returns the preemption part of the message that explains why a unit is pending.
func (n *Nomination) String() string {
	switch {
	case n.Refused != "":
		return "preemption: " + n.Refused
	case n.reserved:
		return fmt.Sprintf("capacity is reserved on node %s.", n.Target)
	case n.Target != "" && n.Options == nil:
		return fmt.Sprintf("room is made on node %s.", n.Target)
	case n.Target != "":
		return fmt.Sprintf("preemption: making room on node %s, preempting %d victim(s).", n.Target, len(n.Options[n.Target].Units))
	case len(n.Rejected) == 0:
		return ""
	}
	return fmt.Sprintf("preemption: 0/%d nodes are available: %s.", len(n.Rejected), reasons(countObjections(n.Rejected)))
}

// addRejecters adds the plugins that would reject the unit even after a preemption.
func (n *Nomination) addRejecters(names []string) []string {
	names = append(names, n.rejecters...)
	for _, v := range n.Rejected {
		if v != nil && v.Plugin != "" && !slices.Contains(names, v.Plugin) {
			names = append(names, v.Plugin)
		}
	}
	return names
}

// findRoom nominates a target for a unit that fits nowhere: one where capacity can be freed, or else one that it reserves.
func (s *Scheduler) findRoom(ctx context.Context, e *entry, c *Cycle, d *decision) *Nomination {
	if d.held != nil && c.victims != nil { // see preemptForHeldGang
		return &Nomination{}
	} else if d.held != nil {
		return s.nominateHeld(c.Unit, c.within)
	}
	n := s.freeCapacity(ctx, c, d)
	reserved := s.hasReservation(c)
	keepsNomination := n.Refused != "" && c.Nominated != "" && !reserved
	if n.Target != "" || keepsNomination {
		return n
	}
	if reserved && n.Refused != "" { // a refusal keeps a nomination, but this one holds only if it is renewed
		n = &Nomination{}
	}
	return cmp.Or(s.reserveCapacity(e, c, d), n)
}

// freeCapacity frees capacity for a unit that fits nowhere: through a PostFilter plugin, or else through the victims that a Preemptor
// chooses.
func (s *Scheduler) freeCapacity(ctx context.Context, c *Cycle, d *decision) *Nomination {
	var failed *Verdict
	for _, p := range s.profile(c.Unit).postFilters {
		var target string
		v := s.calls.call(p.name, "PostFilter", func() (v *Verdict) { target, v = p.stage.PostFilter(ctx, c, d.told(p.stage)); return v })
		if v != nil && v.Code == Failed {
			s.log.Warn("preemption failed", zap.Stringer("unit", c.Unit.key), zap.String("plugin", p.name), zap.String("reason", v.Reason))
			failed = cmp.Or(failed, v)
		}
		if target != "" {
			return &Nomination{Target: target}
		}
	}
	n := s.nominate(c, d)
	switch {
	case n.Target != "" || n.Refused != "":
		return n
	case failed != nil:
		return &Nomination{Refused: failed.failure()}
	case c.awaitsDeparture():
		return &Nomination{Target: c.Nominated}
	}
	return n
}

// awaitsDeparture reports whether a unit is about to leave the nominated target. The plugin that caused this may be called again meanwhile,
// and have nothing to add.
func (c *Cycle) awaitsDeparture() bool {
	t, ok := c.Snapshot.Target(c.Nominated)
	return ok && slices.ContainsFunc(t.Units, (*Unit).stopping)
}

// nominate asks the Preemptors how to free capacity for a unit that fits nowhere. The nomination is empty if there is no Preemptor, or no
// way to evict.
func (s *Scheduler) nominate(c *Cycle, d *decision) *Nomination {
	if !slices.ContainsFunc(s.kinds, func(k *unitKind) bool { return k.Evict != nil }) || len(c.Snapshot.Targets) == 0 {
		return &Nomination{}
	}
	alone := c.victims == nil // otherwise the victims of its gang are improved together
	if alone {
		c.victims = s.newVictimIndex()
		defer func() { c.victims = nil }()
	}
	var first *Nomination
	for _, p := range s.profile(c.Unit).preemptors {
		var n *Nomination
		if v := s.calls.call(p.name, "Preempt", func() *Verdict { n = p.stage.Preempt(c, d.told(p.stage)); return nil }); v != nil {
			n = &Nomination{Refused: v.failure()}
		}
		if n != nil && n.Target != "" {
			if alone && n.Options[n.Target].Violations > 0 {
				s.avoidViolations(c, n)
			}
			return n
		}
		first = cmp.Or(first, n)
	}
	out := *cmp.Or(first, &Nomination{})
	out.rejecters = c.victims.unread
	return &out
}

// whyNot returns the full message that explains why a unit is waiting.
func whyNot(c *Cycle, d *decision, n *Nomination) string {
	if d.held != nil && n.Target != "" { // a Holder's reason is no whole sentence
		return d.held.Reason + ". " + n.String()
	}
	return strings.TrimSuffix(d.Sentence(len(c.Snapshot.Targets))+" "+n.String(), " ")
}

// claim records the target on which capacity is reserved for a waiting unit, or "" for none. Other units may use the capacity that it gives
// up.
func (s *Scheduler) claim(u *Unit, target string) {
	if before := s.cache.nominate(u, target); before != "" && before != target {
		s.queue.happened(Event{Kind: UnitGone, Unit: u})
	}
}

// makeRoom evicts the victims of a nomination, and parks the unit until they are gone. Its entry stays out of the queue meanwhile: a second
// cycle would not see the victims leaving, and would choose others.
func (s *Scheduler) makeRoom(ctx context.Context, e *entry, u *Unit, n *Nomination, rejectedBy []string) {
	victims := s.wholeGangs(n.Options[n.Target].Units)
	s.queue.await(e, victims)
	if err := s.evictAll(ctx, u, victims, n.Target); err != nil {
		if ctx.Err() == nil {
			s.log.Warn("preemption failed", zap.Stringer("unit", u.key), zap.String("target", n.Target), zap.Error(err))
		}
		s.queue.retry(e)
		return
	}
	s.queue.park(e, rejectedBy)
}

func (s *Scheduler) evictAll(ctx context.Context, u *Unit, victims []*Unit, target string) error {
	return controller.SideBySide(len(victims), func(i int) error {
		return s.evict(ctx, u, victims[i], target)
	})
}

// preemption is the plugin name in the verdict on a unit that is preempted while it waits for a permit.
const preemption = "preemption"

// evict removes a victim from its target. A victim that is still waiting for a permit is only requeued.
func (s *Scheduler) evict(ctx context.Context, u, victim *Unit, target string) error {
	if victim.stopping() {
		return nil
	}
	if !s.permits.get(victim.key).reject(Reject("preempted by a unit of higher priority").by(preemption)) {
		if err := s.callEvict(ctx, victim, s.cfg.Name+" makes room for a unit of higher priority"); err != nil {
			return err
		}
	}
	s.recorder.Event(victim.Object, corev1.EventTypeNormal, "Preempted", "Preempted by %s %s on %s %s",
		u.Kind().Singular, u.Object.GetUID(), s.cfg.Workload.Targets.Singular, target)
	return nil
}

func (s *Scheduler) callEvict(ctx context.Context, u *Unit, why string) error {
	if !u.hasEvict() {
		return fmt.Errorf("evict %s: the workload of %s has no Evict", u.key, u.Kind())
	}
	v := s.calls.call(workload, "Evict", func() *Verdict {
		if err := u.key.kind.Evict(ctx, s.client, u.Object, why); err != nil {
			return Fail(err)
		}
		return nil
	})
	if v != nil {
		return fmt.Errorf("evict %s: %w", u.key, v.Err)
	}
	return nil
}

// displace cancels nominations to a target, and retries their units at once: they would otherwise wait for capacity that another unit has
// taken, or for a target that no longer exists.
func (s *Scheduler) displace(target string, whom func(*Unit) bool) {
	for _, u := range s.cache.nominatedOn(target) {
		if whom(u) {
			s.claim(u, "")
			s.queue.rouse(u.key)
		}
	}
}
