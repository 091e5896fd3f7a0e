package scheduler

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/private"
)

// maxObstacles is how many different objections Obstacle lists.
const maxObstacles = 8

type privateScheduler = private.Fields[struct {
	// Hold is Scheduler.findHold. Hidden: it is a cheaper way to Explanation.HeldBy and Message.
	Hold func(kind.Instance) string

	// Failing is queue.failingUnits. Hidden: it feeds the control plane's problems, also for an application's workload. Elsewhere,
	// Scheduler.Obstacle and the unit's events report the same failures.
	Failing func(least time.Duration) []failingUnit

	// Exclusions is Scheduler.findExclusions. Hidden: it lets the API check edits against plugins that the control plane does not know.
	// An application can call its own, with NewCycle and NewSnapshot.
	Exclusions func(plugins []Plugin, unit, target kind.Instance) []string
}]

// Obstacle returns what would keep a waiting unit from being placed even if all other units ended, or nil if it only waits for its
// turn. It is much cheaper than [Scheduler.Explain]. Filters see each target without its units, but PreFilter sees the real ones.
// The reason has no counts, so it seldom changes. Plugin is empty if several plugins object, or there is no target.
// The result is also nil for a unit that is not in the queue.
func (s *Scheduler) Obstacle(unit kind.Instance) *Verdict {
	u, v := s.unit(unit)
	if v != nil {
		return v
	}
	if !s.mine(u) || !s.queue.knows(u.key) {
		return nil
	}
	if v = s.obstacle(u); v == nil {
		return nil
	}
	reworded := *v
	reworded.Reason = u.key.kind.words.Replace(v.Reason)
	return &reworded
}

func (s *Scheduler) obstacle(u *Unit) *Verdict {
	if v := s.queue.repeatedFailure(u.key); v != nil { // the checks below end at Filter
		return v
	}
	if v := s.permits.of(u).obstacle(); v != nil {
		return v
	}
	if d, _ := s.holdAt(u, Resources{}); d.Failed != nil {
		return d.Failed
	} else if d.held != nil {
		return d.held
	}
	p, now := s.profile(u), s.queue.epochs.current()
	snapshot := *s.cache.take()
	snapshot.Nominated = nil
	c := NewCycle(u, &snapshot)
	c.calls, c.begin, c.filters = s.calls, p.preFilters, p.filters
	if v := c.PreFilter(); v != nil {
		return v
	}
	if v := s.sharedObstacle(c, now); v != nil || u.gang == (gang{}) {
		return v
	}
	return s.gangObstacle(c)
}

// profileShape identifies the units that the filters cannot tell apart.
type profileShape struct {
	profile *profile
	shape   string
}

// sharedObstacle is fitsNoEmptyTarget, whose objections it computes once in an epoch for all units that could share a cohort.
func (s *Scheduler) sharedObstacle(c *Cycle, now *epoch) *Verdict {
	p := s.profile(c.Unit)
	shapeAfter := func(rejectedBy []string) (profileShape, bool) {
		shape, ok := s.appendShape(nil, &entry{}, c.Unit, rejectedBy)
		return profileShape{profile: p, shape: string(shape)}, ok
	}
	key, shared := shapeAfter(nil)
	if v, known := now.verdicts.Load(key); shared && known {
		return v.(*Verdict)
	}

	v, rejectedBy := fitsNoEmptyTarget(c, p.vetoes(c))
	if v == nil {
		return nil
	}
	// The shape changes if a plugin has objected that looks at more of a unit, such as its peers.
	if after, ok := shapeAfter(rejectedBy); ok && after == key {
		now.verdicts.Store(key, v)
	}
	return v
}

// fitsNoEmptyTarget returns the objections to the cycle's unit and their plugins, unless it fits a target that other units have left.
func fitsNoEmptyTarget(c *Cycle, vetoes map[string]*Verdict) (_ *Verdict, rejectedBy []string) {
	reasons, plugins := map[string]bool{}, map[string]bool{}
	for _, t := range c.Snapshot.Targets {
		v := vetoes[t.Name]
		if v == nil {
			v = c.Fits(withoutUnits(t))
		}
		if v == nil {
			return nil, nil
		}
		reasons[v.Why()], plugins[v.Plugin] = true, true
	}
	if len(reasons) == 0 {
		return RejectForGood("no nodes are available: there are none"), nil
	}
	sorted := slices.Sorted(maps.Keys(reasons))
	v := RejectForGood("no nodes are available, even when idle: %s", strings.Join(sorted[:min(len(sorted), maxObstacles)], "; "))
	if rejectedBy = slices.Collect(maps.Keys(plugins)); len(rejectedBy) == 1 {
		v.Plugin = rejectedBy[0]
	}
	return v, rejectedBy
}

// gangObstacle reports a gang that lacks members, or needs more members like the cycle's unit than its quota or all targets can hold.
func (s *Scheduler) gangObstacle(c *Cycle) *Verdict {
	u := c.Unit
	rules, v := s.rules(u)
	if v != nil {
		return v
	}
	waiting := s.queue.waitingOf(u.gang)
	need := s.missing(u, rules, s.staying(u), len(waiting))
	if len(waiting) < need {
		return Reject("gang %s needs %d at once, and has fewer", u.gang.name, rules.Min).by(u.gang.plugin)
	}
	for _, other := range waiting {
		if !sameNeeds(u, other) {
			need--
		}
	}
	var used Resources
	for range need - 1 {
		used = used.plus(u.Requests)
	}
	if d, _ := s.holdAt(u, used); d.held != nil {
		return d.held
	}
	for _, t := range c.Snapshot.Targets {
		for t = withoutUnits(t); need > 0 && c.Fits(t) == nil; need-- {
			t = t.With(u)
		}
		if need <= 0 {
			return nil
		}
	}
	return Reject("gang %s needs %d at once, and too few nodes are available, even when idle", u.gang.name, rules.Min).by(u.gang.plugin)
}

func sameNeeds(a, b *Unit) bool {
	x, y := &a.Pod.Spec, &b.Pod.Spec
	return reflect.DeepEqual(a.Requests, b.Requests) && maps.Equal(x.NodeSelector, y.NodeSelector) &&
		reflect.DeepEqual(x.Affinity, y.Affinity) && reflect.DeepEqual(x.Tolerations, y.Tolerations)
}

func withoutUnits(t *Target) *Target {
	empty := *t
	empty.clearUnits()
	return &empty
}
