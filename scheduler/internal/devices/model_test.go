package devices_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/scheduler/internal/devices"
)

// thing is a device of the naive model.
type thing struct {
	model, numa, slices int // attributes, and what it consumes of a counter that all share
	tainted, used       bool
}

// want is a subrequest in the naive model.
type want struct {
	model     int // -1: any
	count     int // 0: all
	tolerates bool
}

// world is a small case: requests, each with its alternatives, and constraints over all of them.
type world struct {
	things         []thing
	requests       [][]want
	match, differ  bool // by numa
	counterOfThese int
}

func randomWorld(r *rand.Rand) world {
	w := world{match: r.IntN(3) == 0, differ: r.IntN(4) == 0, counterOfThese: 2 + r.IntN(5)}
	for range 1 + r.IntN(5) {
		w.things = append(w.things, thing{model: r.IntN(2), numa: r.IntN(3), slices: r.IntN(3), tainted: r.IntN(6) == 0, used: r.IntN(6) == 0})
	}
	for range 1 + r.IntN(3) {
		var would []want
		for range 1 + r.IntN(2) {
			would = append(would, want{model: r.IntN(3) - 1, count: []int{0, 1, 1, 2, 3}[r.IntN(5)], tolerates: r.IntN(2) == 0})
		}
		w.requests = append(w.requests, would)
	}
	return w
}

// solve is the naive solution. It tries all combinations, the best first, and returns which want of each request is satisfied, or nil if
// there is no solution.
func (w world) solve() []int {
	choice := make([]int, len(w.requests))
	var try func(i int) []int
	try = func(i int) []int {
		if i == len(w.requests) {
			if w.possible(choice, 0, make([]int, len(w.things))) {
				return slices.Clone(choice)
			}
			return nil
		}
		for choice[i] = range w.requests[i] {
			if out := try(i + 1); out != nil {
				return out
			}
		}
		return nil
	}
	return try(0)
}

// possible tries assigning each thing to no request (0) or to a request.
func (w world) possible(choice []int, at int, owner []int) bool {
	if at == len(w.things) {
		return w.valid(choice, owner)
	}
	for owner[at] = 0; owner[at] <= len(w.requests); owner[at]++ {
		if w.possible(choice, at+1, owner) {
			return true
		}
	}
	return false
}

// valid checks a complete assignment.
func (w world) valid(choice, owner []int) bool {
	counter, takes, nodes := w.counterOfThese, 0, []int{}
	for i, t := range w.things {
		if t.used {
			counter -= t.slices
		}
		if owner[i] == 0 {
			continue
		}
		takes += t.slices
		nodes = append(nodes, t.numa)
		by := w.requests[owner[i]-1][choice[owner[i]-1]]
		unsuitable := (t.tainted && !by.tolerates) || (by.model >= 0 && by.model != t.model)
		if t.used || unsuitable {
			return false
		}
	}
	if takes > max(counter, 0) {
		return false
	}
	for r, would := range w.requests {
		by, got, all := would[choice[r]], 0, 0
		for i, t := range w.things {
			if owner[i] == r+1 {
				got++
			}
			if by.model < 0 || by.model == t.model {
				all++
			}
		}
		wrongCount := (by.count > 0 && got != by.count) || (by.count == 0 && (got != all || all == 0))
		if wrongCount {
			return false
		}
	}
	slices.Sort(nodes)
	different := len(slices.Compact(slices.Clone(nodes)))
	return (!w.match || different <= 1) && (!w.differ || different == len(nodes))
}

// objects converts the case to the allocator's input.
func (w world) objects() (*resourcev1.ResourceSlice, *resourcev1.ResourceSlice, *devices.Use, *resourcev1.ResourceClaim) {
	s, used := slice("all", 2), devices.NewUse()
	for i, t := range w.things {
		d := resourcev1.Device{Name: fmt.Sprint("d", i), Attributes: map[resourcev1.QualifiedName]resourcev1.DeviceAttribute{
			"model": {IntValue: new(int64(t.model))}, "numa": {IntValue: new(int64(t.numa))},
		}}
		if t.slices > 0 {
			// The Go type of a consumed counter differs between releases of k8s.io/api.
			consumed := fmt.Appendf(nil, `[{"counterSet": "set", "counters": {"slices": {"value": "%d"}}}]`, t.slices)
			if err := json.Unmarshal(consumed, &d.ConsumesCounters); err != nil {
				panic(err)
			}
		}
		if t.tainted {
			d.Taints = []resourcev1.DeviceTaint{{Key: "bad", Effect: resourcev1.DeviceTaintEffectNoSchedule}}
		}
		if t.used {
			used.Add(&resourcev1.AllocationResult{Devices: resourcev1.DeviceAllocationResult{Results: []resourcev1.DeviceRequestAllocationResult{{Driver: driver, Pool: "all", Device: d.Name}}}})
		}
		s.Spec.Devices = append(s.Spec.Devices, d)
	}
	counters := slice("all", 2)
	counters.Name = "counters"
	counters.Spec.SharedCounters = []resourcev1.CounterSet{{Name: "set", Counters: map[string]resourcev1.Counter{"slices": {Value: *resource.NewQuantity(int64(w.counterOfThese), resource.DecimalSI)}}}}
	c := &resourcev1.ResourceClaim{ObjectMeta: metav1.ObjectMeta{Name: "c"}}
	for i, would := range w.requests {
		r := resourcev1.DeviceRequest{Name: fmt.Sprint("r", i)}
		for j, by := range would {
			sub := resourcev1.DeviceSubRequest{Name: fmt.Sprint("s", j), DeviceClassName: "any", AllocationMode: resourcev1.DeviceAllocationModeExactCount, Count: int64(by.count)}
			if by.count == 0 {
				sub.AllocationMode = resourcev1.DeviceAllocationModeAll
			}
			if by.model >= 0 {
				sub.Selectors = cel(fmt.Sprintf(`device.attributes["%s"].model == %d`, driver, by.model))
			}
			if by.tolerates {
				sub.Tolerations = []resourcev1.DeviceToleration{{Operator: resourcev1.DeviceTolerationOpExists}}
			}
			r.FirstAvailable = append(r.FirstAvailable, sub)
		}
		c.Spec.Devices.Requests = append(c.Spec.Devices.Requests, r)
	}
	numa := resourcev1.FullyQualifiedName(driver + "/numa")
	if w.match {
		c.Spec.Devices.Constraints = append(c.Spec.Devices.Constraints, resourcev1.DeviceConstraint{MatchAttribute: &numa})
	}
	if w.differ {
		c.Spec.Devices.Constraints = append(c.Spec.Devices.Constraints, resourcev1.DeviceConstraint{DistinctAttribute: &numa})
	}
	return s, counters, used, c
}

// TestAgainstAllCombinations compares the allocator with one that tries everything.
func TestAgainstAllCombinations(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	found, compiler := 0, newCompiler(t)
	for n := range 4000 {
		w := randomWorld(r)
		s, counters, used, claim := w.objects()
		a := devices.Allocator{Inventory: devices.NewInventory([]*resourcev1.ResourceSlice{s, counters}, nil), Used: used, Classes: anyClass, Selectors: compiler}
		out, err := a.Allocate(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "node"}}, []*resourcev1.ResourceClaim{claim})
		want := w.solve()
		if want == nil {
			require.Error(t, err, "case %d: %+v", n, w)
			continue
		}
		found++
		require.NoError(t, err, "case %d: %+v", n, w)
		choice, owner := make([]int, len(w.requests)), make([]int, len(w.things))
		for _, d := range out[0].Devices.Results {
			var r, sub, i int
			_, err := fmt.Sscanf(d.Request+" "+d.Device, "r%d/s%d d%d", &r, &sub, &i)
			require.NoError(t, err)
			require.Zero(t, owner[i], "a device twice: case %d: %+v", n, w)
			choice[r], owner[i] = sub, r+1
		}
		require.Equal(t, want[0], choice[0], "earlier requests choose first: case %d: %+v", n, w)
		require.True(t, w.valid(choice, owner), "case %d: %+v gives %v", n, w, owner)
	}
	require.Greater(t, found, 900)
}
