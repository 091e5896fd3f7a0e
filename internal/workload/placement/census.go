package placement

import (
	"iter"
	"slices"

	"k8s.io/apimachinery/pkg/types"
)

// Kin is all that the spreading of other units depends on. The units of a set share a few values, however many they are.
type Kin struct {
	Set        types.UID // the unit's controller; empty if it has none, or if the unit is leaving
	Generation string    // the same for the units of Set that will run together after a rollout
	Group      string    // see Unit.Spread
	Vacates    bool      // it has a Group and is leaving, and no data will bring it back
}

// Census counts the units on a target, so that no decision has to visit each. The zero value is that of a target without units.
type Census struct {
	Successors int64 // units that have a Predecessor

	counts []kinCount // one for each Kin that has units, except the zero Kin
}

type kinCount struct {
	kin   Kin
	units int64
}

// Clone returns a copy that Add may change.
func (c Census) Clone() Census {
	c.counts = slices.Clone(c.counts)
	return c
}

// Add counts n units of a Kin. n may be negative.
func (c *Census) Add(kin Kin, n int64) {
	if kin == (Kin{}) {
		return
	}

	i := slices.IndexFunc(c.counts, func(count kinCount) bool { return count.kin == kin })
	switch {
	case i < 0:
		c.counts = append(c.counts, kinCount{kin: kin, units: n})
	case c.counts[i].units+n == 0:
		c.counts = slices.Delete(c.counts, i, i+1)
	default:
		c.counts[i].units += n
	}
}

// ByKin returns the number of units of each Kin but the zero value, in no particular order.
func (c Census) ByKin() iter.Seq2[Kin, int64] {
	return func(yield func(Kin, int64) bool) {
		for _, count := range c.counts {
			if !yield(count.kin, count.units) {
				return
			}
		}
	}
}
