package scheduler

import (
	"cmp"
	"slices"
)

// equals holds the seats of targets that are equally good for a unit: those of in that are not in out. Both are sorted, and out is a subset
// of in.
type equals struct{ in, out []uint64 }

func (e equals) len() int { return len(e.in) - len(e.out) }

func (e equals) has(seat uint64) bool {
	_, in := slices.BinarySearch(e.in, seat)
	_, out := slices.BinarySearch(e.out, seat)
	return in && !out
}

// first returns the first seat.
func (e equals) first() uint64 {
	i := 0
	for i < len(e.out) && e.in[i] == e.out[i] {
		i++
	}
	return e.in[i]
}

// before returns how many of the sorted seats are less than seat. Seats are uniformly distributed hashes, so the search starts at the
// interpolated position.
func before(seats []uint64, seat uint64) int {
	i := int(float64(len(seats)) * (float64(seat) / (1 << 64)))
	for i = min(i, len(seats)); i > 0 && seats[i-1] >= seat; {
		i--
	}
	for i < len(seats) && seats[i] < seat {
		i++
	}
	return i
}

// nth returns the seat at index n of the sorted union of all. It steps there from the interpolated position.
func nth(all []equals, n int) uint64 {
	if len(all) == 1 && len(all[0].out) == 0 {
		return all[0].in[n]
	}

	// Merging the lists would take time in proportion to the number of targets. Seats are uniformly distributed hashes, so the wanted one
	// is near n/total of their range. Each list gets a cursor there.
	//
	// Invariant: the cursors split all lists at the same value, and passed is the number of seats before them that are not in out.
	total, passed := 0, 0
	for _, e := range all {
		total += e.len()
	}
	guess := uint64((float64(n) + 0.5) / float64(total) * (1 << 64))
	type place struct{ in, out int }
	places := make([]place, len(all))
	for i, e := range all {
		places[i] = place{before(e.in, guess), before(e.out, guess)}
		passed += places[i].in - places[i].out
	}

	// If the guess was too high, step back over the largest seat before the cursors. A seat in out was never counted.
	for passed > n {
		last := -1
		for i, p := range places {
			if p.in > 0 && (last < 0 || all[i].in[p.in-1] > all[last].in[places[last].in-1]) {
				last = i
			}
		}
		p, e := &places[last], &all[last]
		if p.in--; p.out > 0 && e.out[p.out-1] == e.in[p.in] {
			p.out--
		} else {
			passed--
		}
	}

	// Step forward over the smallest seat after the cursors, until exactly n lie before it.
	for {
		next := -1
		for i, p := range places {
			if p.in < len(all[i].in) && (next < 0 || all[i].in[p.in] < all[next].in[places[next].in]) {
				next = i
			}
		}
		p, e := &places[next], &all[next]
		seat := e.in[p.in]
		p.in++
		switch {
		case p.out < len(e.out) && e.out[p.out] == seat:
			p.out++
		case passed == n:
			return seat
		default:
			passed++
		}
	}
}

// choose picks one of several equally good targets. Units are spread evenly over them, and a given unit always gets the same target,
// whether or not the snapshot has groups.
func (s *Snapshot) choose(u *Unit, best []*Target) *Target {
	if s.groups == nil {
		return chosen(best, u.seat())
	}
	all, n := make([]equals, len(best)), 0
	for i, t := range best {
		all[i] = s.groups[s.index[t.Name]].best
		n += all[i].len()
	}
	seat := nth(all, int(u.seat()%uint64(n)))
	t := s.members[seat&(1<<slotBits-1)].target
	other := best[slices.IndexFunc(all, func(e equals) bool { return e.has(seat) })]
	i := s.index[other.Name]
	delete(s.index, other.Name) // later plugins see t instead
	s.Targets[i], s.index[t.Name] = t, i
	return t
}

// chosen returns the target at the unit's position in the order of seats.
func chosen(best []*Target, unit uint64) *Target {
	n := int(unit % uint64(len(best)))
	var counts [256]int // by the first byte: a full sort would take longer than all the rest
	for _, t := range best {
		counts[t.seat>>56]++
	}
	first := 0
	for ; n >= counts[first]; first++ {
		n -= counts[first]
	}
	near := make([]*Target, 0, counts[first])
	for _, t := range best {
		if t.seat>>56 == uint64(first) {
			near = append(near, t)
		}
	}
	slices.SortStableFunc(near, func(a, b *Target) int { return cmp.Compare(a.seat, b.seat) })
	return near[n]
}
