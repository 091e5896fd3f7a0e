package scheduler

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Trial is an immutable snapshot of the cluster for dry-run scheduling. It shows where the scheduler would place units
// now, without writing anything. Each change returns a new Trial.
//
// Plugins that keep their own state, such as those for devices and volumes, see only the real cluster. For example, two
// units in a trial can be given the same device.
type Trial struct {
	s       *Scheduler
	targets []*Target // sorted by name
}

// Placement is the result of placing a unit in a [Trial] or a [Plan].
type Placement struct {
	Target  string   // chosen target; empty if the unit is unschedulable
	Victims []string // units preempted to make it fit
	Message string   // message for the pod's PodScheduled condition; empty if it fits without preemption
}

// Try returns a [Trial] that starts from the scheduler's current view of the cluster. Call it only after the scheduler
// is ready. To place units without a cluster, use a [Plan].
func (s *Scheduler) Try() *Trial { return &Trial{s, s.cache.take().Targets} }

// Place simulates scheduling unit, and returns the resulting Trial and the placement. The unit need not exist in the
// API, and the same object can be placed repeatedly. Units are placed individually, ignoring gangs: a gang would be
// scheduled if at least its minimum number of units fit.
func (t *Trial) Place(unit kind.Instance) (*Trial, Placement, error) {
	u, v := t.s.unit(unit)
	if v != nil {
		return t, Placement{}, fmt.Errorf("try %s/%s: %s", unit.GetNamespace(), unit.GetName(), v.failure())
	}
	if u.target() != "" { // it is to be placed again
		pod, waiting := *u.Pod, *u
		pod.Spec.NodeName = ""
		waiting.Pod = &pod
		u = &waiting
	}
	next, p, v := t.place(u)
	if v != nil {
		return t, Placement{}, fmt.Errorf("try %s/%s: %s", unit.GetNamespace(), unit.GetName(), v.failure())
	}
	return next, p, nil
}

func (t *Trial) cycle(u *Unit) *Cycle {
	c := NewCycle(u, NewSnapshot(t.targets))
	c.calls = t.s.calls
	return c
}

// place returns a verdict only if a plugin has failed.
func (t *Trial) place(u *Unit) (*Trial, Placement, *Verdict) {
	c := t.cycle(u)
	d := t.s.profile(u).decide(c)
	if d.Failed != nil {
		return t, Placement{}, d.Failed
	}
	if d.Target != nil {
		return t.replace(d.Target.With(u)), Placement{Target: d.Target.Name}, nil
	}
	n := t.s.nominate(c, &d)
	p := Placement{Target: n.Target, Message: u.key.kind.words.Replace(whyNot(c, &d, n))}
	if n.Target == "" {
		return t, p, nil
	}
	victims := n.Options[n.Target].Units
	for _, victim := range victims {
		p.Victims = append(p.Victims, victim.nameFor(u))
	}
	room, ok := c.Snapshot.Target(n.Target)
	if !ok {
		return t, Placement{}, &Verdict{Code: Failed, Reason: fmt.Sprintf("a Preemptor nominated the unknown target %q", n.Target)}
	}
	return t.replace(room.Keep(func(u *Unit) bool { return !slices.Contains(victims, u) }).With(u)), p, nil
}

// With returns a Trial with target added. If a target with that name exists, it is replaced and keeps its units.
func (t *Trial) With(target kind.Instance) (*Trial, error) {
	if target.GetName() == "" {
		return t, errors.New("try: the target has no name")
	}
	now, v := t.s.target(target)
	if v != nil {
		return t, fmt.Errorf("try %s: %s", target.GetName(), v.failure())
	}
	now.seat = seatOf(now.Name, 0)
	if i, ok := t.find(now.Name); ok {
		now.takeUnits(t.targets[i])
	}
	return t.replace(now), nil
}

// Without returns a Trial with the named target removed, and the units that were on that target, so that the caller can
// place them elsewhere.
func (t *Trial) Without(target string) (*Trial, []kind.Instance) {
	i, ok := t.find(target)
	if !ok {
		return t, nil
	}
	var left []kind.Instance
	for _, u := range t.targets[i].Units {
		left = append(left, u.Object)
	}
	return &Trial{t.s, slices.Delete(slices.Clone(t.targets), i, i+1)}, left
}

// Targets returns all targets with their units, sorted by name.
func (t *Trial) Targets() []*Target { return t.targets }

func (t *Trial) replace(now *Target) *Trial {
	i, ok := t.find(now.Name)
	out := slices.Clone(t.targets)
	if ok {
		out[i] = now
		return &Trial{t.s, out}
	}
	return &Trial{t.s, slices.Insert(out, i, now)}
}

func (t *Trial) find(name string) (int, bool) {
	return slices.BinarySearchFunc(t.targets, name, func(t *Target, name string) int { return strings.Compare(t.Name, name) })
}
