package scheduler

import (
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"
)

// labelIndex counts placed units by label and target, for the keys that selectors have used.
type labelIndex struct {
	keys  map[string]bool
	units tally[label]
}

type label struct{ key, value string }

// maxIndexed limits the number of indexed label keys.
const maxIndexed = 100

func (x *labelIndex) count(u *Unit, target string, by int) {
	if len(x.keys) == 0 {
		return
	}
	for key, value := range u.Pod.Labels {
		if x.keys[key] {
			x.units.add(label{key, value}, target, by)
		}
	}
}

// find returns tallies that together include all targets with units that a selector matches, and possibly others. It returns false if it
// cannot narrow down the targets.
func (x *labelIndex) find(s labels.Selector, all map[unitKey]placed) (found []map[string]int, ok bool) {
	requirements, selectable := s.Requirements()
	if !selectable {
		return nil, true
	}
	fewest := 0
	for i := range requirements {
		r := &requirements[i]
		switch r.Operator() {
		case selection.In, selection.Equals, selection.DoubleEquals:
		default:
			continue
		}
		x.add(r.Key(), all)
		var tallies []map[string]int
		n := 0
		for _, value := range r.ValuesUnsorted() {
			if on := x.units[label{r.Key(), value}]; len(on) > 0 {
				tallies = append(tallies, on)
				n += len(on)
			}
		}
		if !ok || n < fewest {
			found, fewest, ok = tallies, n, true
		}
	}
	return found, ok
}

// add starts indexing a key.
func (x *labelIndex) add(key string, all map[unitKey]placed) {
	if x.keys[key] {
		return
	}
	if len(x.keys) >= maxIndexed || x.keys == nil {
		x.keys, x.units = make(map[string]bool), make(tally[label])
	}
	x.keys[key] = true
	for _, p := range all {
		if value, ok := p.unit.Pod.Labels[key]; ok {
			x.units.add(label{key, value}, p.target, 1)
		}
	}
}
