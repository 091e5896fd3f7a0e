package devices

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// maxSteps bounds how many times devices are tried on one node. Equivalent devices are tried once, so only claims with contradictory
// constraints over many different devices come near it.
const maxSteps = 50_000

// errSteps ends a search that takes too long.
var errSteps = errors.New("node(s) had too many combinations of devices to try")

// search is a backtracking search for devices for the requests of all claims, in order.
type search struct {
	*Allocator
	node        *corev1.Node
	claims      []*resourcev1.ResourceClaim
	constraints [][]*constraint // by claim
	requests    [][]*wish       // the alternatives of each request, the best first

	alike map[*stocked]string // equal for equivalent devices
	taken []taking
	left  map[*pool]map[counter]resource.Quantity // the free counters of the pools visited so far
	steps int
}

// taking is a device that was chosen for a wish.
type taking struct {
	*stocked
	wish     *wish
	shares   amounts // its share of a device that allows multiple allocations; otherwise nil
	counted  bool    // it consumed the pool's counters
	confined []*constraint
}

func (s *search) run() ([]resourcev1.AllocationResult, error) {
	s.left = map[*pool]map[counter]resource.Quantity{}
	s.compare()
	switch {
	case s.request(0):
		return s.results(), nil
	case s.steps > maxSteps:
		return nil, errSteps
	}
	return nil, errors.New("node(s) had no devices that satisfy all requests and constraints together")
}

// compare determines which devices are equivalent: they match the same wishes, and no constraint or counter distinguishes them.
func (s *search) compare() {
	marks := map[*stocked]*strings.Builder{}
	for i, wishes := range s.requests {
		for j, w := range wishes {
			for _, d := range w.devices {
				if marks[d] == nil {
					marks[d] = &strings.Builder{}
				}
				fmt.Fprintf(marks[d], "%d.%d ", i, j)
			}
		}
	}
	s.alike = make(map[*stocked]string, len(marks))
	for d, b := range marks {
		for _, own := range s.constraints {
			for _, c := range own {
				fmt.Fprintf(b, "%q ", attributeValues(d, c.attribute))
			}
		}
		if len(d.ConsumesCounters) > 0 || deref(d.AllowMultipleAllocations) {
			b.WriteString(d.id.String())
		}
		s.alike[d] = b.String()
	}
}

// request satisfies the i-th request and all later ones.
func (s *search) request(i int) bool {
	if i == len(s.requests) {
		return true
	}
	return slices.ContainsFunc(s.requests[i], func(w *wish) bool { return s.device(i, w, w.count, 0) })
}

// device finds the missing devices for a wish of the i-th request, starting at a position in its list, and then satisfies all later
// requests.
func (s *search) device(i int, w *wish, missing, from int) bool {
	if missing == 0 {
		return s.request(i + 1)
	}
	if missing > s.room(w.claim) {
		return false
	}
	failed := map[string]bool{}
	for k := from; k <= len(w.devices)-missing; k++ {
		d := w.devices[k]
		if failed[s.alike[d]] || s.occupied(w, d) {
			continue
		}
		if s.steps++; s.steps > maxSteps {
			return false
		}
		if s.take(w, d) {
			if s.device(i, w, missing-1, k+1) {
				return true
			}
			s.giveBack()
		}
		failed[s.alike[d]] = true
	}
	return false
}

// room returns how many more devices a claim can have.
func (s *search) room(claim int) int {
	n := resourcev1.AllocationResultsMaxSize
	for _, t := range s.taken {
		if t.wish.claim == claim {
			n--
		}
	}
	return n
}

// occupied reports whether a device was taken in this search, so that the wish cannot have it too. Equivalent devices may still be free.
func (s *search) occupied(w *wish, d *stocked) bool {
	return slices.ContainsFunc(s.taken, func(t taking) bool {
		if t.stocked != d {
			return false
		}
		if w.admin || t.wish.admin {
			return t.wish.claim == w.claim // at most once per claim
		}
		return !deref(d.AllowMultipleAllocations)
	})
}

// take takes an unoccupied device for a wish, if nothing else prevents it. If it returns false, it has changed nothing.
func (s *search) take(w *wish, d *stocked) bool {
	t := taking{stocked: d, wish: w}

	// A shared device may have users already: allocated claims, and earlier choices of this search. Admin access consumes nothing.
	first, sum := !s.Used.has(d.id), s.Used.shares[d.id]
	for _, other := range s.taken {
		if other.stocked == d && !other.wish.admin {
			first, sum = false, sum.plus(other.shares)
		}
	}
	if deref(d.AllowMultipleAllocations) {
		t.shares, _ = consumed(d.Device, w.capacity)
		if !w.admin && !sum.plus(t.shares).within(d.Device) {
			return false
		}
	}

	// A constraint remembers the devices that it has accepted. t.confined lists those to undo, here or when the search backtracks.
	for _, c := range s.constraints[w.claim] {
		if c.concerns(w) {
			if !c.add(d) {
				t.release()
				return false
			}
			t.confined = append(t.confined, c)
		}
	}

	// A device consumes its pool's counters once, however many claims share it. This check is last because release does not undo it.
	if !w.admin && first && len(d.ConsumesCounters) > 0 {
		if !s.count(d) {
			t.release()
			return false
		}
		t.counted = true
	}

	s.taken = append(s.taken, t)
	return true
}

func (t *taking) release() {
	for _, c := range t.confined {
		c.drop()
	}
}

// giveBack undoes the last take that succeeded.
func (s *search) giveBack() {
	t := s.taken[len(s.taken)-1]
	s.taken = s.taken[:len(s.taken)-1]
	t.release()
	if t.counted {
		add(s.left[t.pool], consumption(t.Device), false)
	}
}

// count subtracts a device's consumption from its pool's counters, if they suffice.
func (s *search) count(d *stocked) bool {
	left := s.left[d.pool]
	if left == nil {
		left = make(map[counter]resource.Quantity, len(d.pool.counters))
		for k, q := range d.pool.counters {
			left[k] = q.DeepCopy()
		}
		for _, other := range d.pool.devices {
			if s.Used.has(other.id) {
				add(left, consumption(other.Device), true)
			}
		}
		s.left[d.pool] = left
	}
	wants := consumption(d.Device)
	for k, q := range wants {
		if has := left[k]; has.Cmp(q) < 0 {
			return false
		}
	}
	add(left, wants, true)
	return true
}

// add adjusts counters by a device's consumption.
func add(left, consumes map[counter]resource.Quantity, negative bool) {
	for k, q := range consumes {
		now := left[k]
		if negative {
			now.Sub(q)
		} else {
			now.Add(q)
		}
		left[k] = now
	}
}
