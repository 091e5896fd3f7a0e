package plugins

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/scheduler"
)

// Resources keeps a pod off nodes that don't have what it requests, and prefers nodes that would be left with the most
// free CPU and memory, used evenly. A unit of a custom kind that requests other resources prefers the target with the largest
// free share of all that it requests.
type Resources struct{}

// Name implements scheduler.Plugin.
func (Resources) Name() string { return "NodeResourcesFit" }

// Filter implements scheduler.Filter; the reason names every resource that is short. Where the whole node has too little, it does not help
// if others leave.
func (Resources) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	need, free, all := &c.Unit.Requests, t.Free(), &t.Allocatable
	var short []string
	code := scheduler.Unschedulable
	if need.Pods > free.Pods {
		short = append(short, "Too many pods")
	}
	lack := func(name string, need, free, all int64) {
		if need > 0 && need > free {
			short = append(short, "Insufficient "+name)
			if need > all {
				code = scheduler.Unresolvable
			}
		}
	}
	lack("cpu", need.MilliCPU, free.MilliCPU, all.MilliCPU)
	lack("memory", need.Memory, free.Memory, all.Memory)
	lack("ephemeral-storage", need.EphemeralStorage, free.EphemeralStorage, all.EphemeralStorage)
	for name, n := range need.Others {
		lack(string(name), n, free.Others[name], all.Others[name])
	}
	if len(short) == 0 {
		return nil
	}
	slices.Sort(short)
	// This is said of thousands of nodes for each kind of pod: Reject would format it, and the scheduler copy it to name the plugin.
	return &scheduler.Verdict{Code: code, Plugin: Resources{}.Name(), Reason: strings.Join(short, ", ")}
}

// Weight implements scheduler.Weigher: the score is the mean of two that count once each.
func (Resources) Weight() int64 { return 2 }

// Score is the mean of how much would stay free and how much more evenly CPU and memory would be used than before. Pods without requests don't matter for
// the latter. Source: kube-scheduler's LeastAllocated and NodeResourcesBalancedAllocation.
func (Resources) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	need, all := &c.Unit.Requests, &t.Allocatable
	if len(need.Others) > 0 && !isPod(c.Unit) {
		if score, ok := freeShare(need, t); ok {
			return score
		}
	}
	cpu, memory := likelyUse(need)
	for _, u := range t.Units {
		moreCPU, moreMemory := likelyUse(&u.Requests)
		cpu, memory = cpu+moreCPU, memory+moreMemory
	}
	score := 1 - (used(cpu, all.MilliCPU)+used(memory, all.Memory))/2
	if need.MilliCPU > 0 || need.Memory > 0 {
		uneven := func(cpu, memory int64) float64 { return math.Abs(used(cpu, all.MilliCPU)-used(memory, all.Memory)) / 2 }
		score += 0.75 + (uneven(t.Requested.MilliCPU, t.Requested.Memory)-uneven(t.Requested.MilliCPU+need.MilliCPU, t.Requested.Memory+need.Memory))/2
	}
	return int64(score / 2 * float64(scheduler.MaxScore))
}

// freeShare scores the mean share of the requested resources that would stay free. It returns false if all requests are zero.
func freeShare(need *scheduler.Resources, t *scheduler.Target) (int64, bool) {
	var sum, n int64 // integers, so that the order of the map does not matter
	count := func(need, taken, all int64) {
		if need > 0 {
			sum += int64((1 - used(taken+need, all)) * float64(scheduler.MaxScore))
			n++
		}
	}
	count(need.MilliCPU, t.Requested.MilliCPU, t.Allocatable.MilliCPU)
	count(need.Memory, t.Requested.Memory, t.Allocatable.Memory)
	for name, amount := range need.Others {
		count(amount, t.Requested.Others[name], t.Allocatable.Others[name])
	}
	return sum / max(n, 1), n > 0
}

// likelyUse is what a unit is taken to use: something, also if it requests nothing.
func likelyUse(r *scheduler.Resources) (cpu, memory int64) {
	return cmp.Or(r.MilliCPU, 100), cmp.Or(r.Memory, 200<<20)
}

// Requeue implements scheduler.Requeuer: units that leave, or are resized to less, free something.
func (Resources) Requeue(u *scheduler.Unit, e scheduler.Event) bool {
	switch e.Kind {
	case scheduler.UnitGone:
		return true
	case scheduler.UnitChanged:
		return e.Was != nil && shrank(&u.Requests, &e.Was.Requests, &e.Unit.Requests)
	case scheduler.TargetAdded, scheduler.TargetChanged:
		v := Resources{}.Filter(scheduler.NewCycle(u, nil), e.New)
		if v == nil || v.Code == scheduler.Unresolvable {
			return v == nil
		}
		// The target is large enough, so preemption may help if it is new or has grown.
		return e.Old == nil || shrank(&u.Requests, &e.New.Allocatable, &e.Old.Allocatable) || e.Old.Allocatable.Pods < e.New.Allocatable.Pods
	}
	return false
}

// shrank says whether less of something is taken that is needed.
func shrank(need, was, now *scheduler.Resources) bool {
	for name, n := range need.Others {
		if n > 0 && now.Others[name] < was.Others[name] {
			return true
		}
	}
	return need.MilliCPU > 0 && now.MilliCPU < was.MilliCPU || need.Memory > 0 && now.Memory < was.Memory ||
		need.EphemeralStorage > 0 && now.EphemeralStorage < was.EphemeralStorage
}

func used(amount, of int64) float64 {
	if of <= 0 {
		return 1
	}
	return min(1, float64(amount)/float64(of))
}

// Ports keeps pods that want the same port of their node apart.
type Ports struct{}

// Name implements scheduler.Plugin.
func (Ports) Name() string { return "NodePorts" }

// Filter implements scheduler.Filter.
func (Ports) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	for want := range controller.HostPorts(c.Unit.Pod) {
		for _, u := range t.Units {
			for has := range controller.HostPorts(u.Pod) {
				if want.Clashes(has) {
					return scheduler.Reject("node(s) didn't have free ports for the requested pod ports")
				}
			}
		}
	}
	return nil
}

// Requeue implements scheduler.Requeuer.
func (Ports) Requeue(_ *scheduler.Unit, e scheduler.Event) bool {
	return e.Kind == scheduler.UnitGone || e.Kind == scheduler.TargetAdded
}
