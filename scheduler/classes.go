package scheduler

import (
	"cmp"
	"slices"
)

// classes groups targets by the properties that plugins see.
type classes struct {
	list  []class
	byKey map[string]int // those with members
	free  []int          // the others
}

// class is a set of targets that differ only in rank.
type class struct {
	key     string
	members int
	n       int     // the number of members with a seat
	ranks   []rank  // the highest first
	sums    []int64 // of counts
}

type rank struct {
	score int64
	seats []uint64 // sorted
}

// member is a target in its class.
type member struct {
	target *Target // nil if the slot is empty
	class  int
	rank   int64   // the weighted scores that depend on the target alone
	counts []int64 // of all plugins; nil if all are 0

	unseated bool // it contributes only its counts
}

// of returns the class of a key, and creates it if necessary.
func (c *classes) of(key []byte) int {
	if i, ok := c.byKey[string(key)]; ok {
		return i
	}
	i := len(c.list)
	if n := len(c.free); n > 0 {
		i, c.free = c.free[n-1], c.free[:n-1]
	} else {
		c.list = append(c.list, class{})
	}
	c.list[i].key = string(key)
	if c.byKey == nil {
		c.byKey = make(map[string]int)
	}
	c.byKey[c.list[i].key] = i
	return i
}

// move moves a member to its new class. Either state may be empty.
func (c *classes) move(before, now member) {
	stays := before.target != nil && now.target != nil && before.target.seat == now.target.seat &&
		before.class == now.class && before.rank == now.rank && before.unseated == now.unseated
	if now.target != nil {
		k := &c.list[now.class]
		k.members++
		if k.count(now.counts, 1); !stays && !now.unseated {
			k.add(now.rank, now.target.seat)
		}
	}
	if before.target == nil {
		return
	}
	k := &c.list[before.class]
	k.members--
	if k.count(before.counts, -1); !stays && !before.unseated {
		k.remove(before.rank, before.target.seat)
	}
	if k.members == 0 {
		delete(c.byKey, k.key)
		c.free = append(c.free, before.class)
	}
}

func (k *class) count(counts []int64, by int64) {
	for len(k.sums) < len(counts) {
		k.sums = append(k.sums, 0)
	}
	for i, n := range counts {
		k.sums[i] += by * n
	}
}

func (k *class) find(score int64) (int, bool) {
	return slices.BinarySearchFunc(k.ranks, score, func(r rank, score int64) int { return cmp.Compare(score, r.score) })
}

func (k *class) add(score int64, seat uint64) {
	i, ok := k.find(score)
	if !ok {
		k.ranks = slices.Insert(k.ranks, i, rank{score: score})
	}
	r := &k.ranks[i]
	at, _ := slices.BinarySearch(r.seats, seat)
	r.seats = slices.Insert(r.seats, at, seat)
	k.n++
}

func (k *class) remove(score int64, seat uint64) {
	i, _ := k.find(score)
	r := &k.ranks[i]
	at, _ := slices.BinarySearch(r.seats, seat)
	if r.seats = slices.Delete(r.seats, at, at+1); len(r.seats) == 0 {
		k.ranks = slices.Delete(k.ranks, i, i+1)
	}
	k.n--
}

// group returns a class as it appears in a snapshot, without the hidden members.
func (k *class) group(hidden *class, counts int) group {
	g := group{times: int64(k.n - hidden.n), sums: make([]int64, counts)}
	copy(g.sums, k.sums)
	for i, n := range hidden.sums {
		g.sums[i] -= n
	}
	for i := range k.ranks {
		g.best = equals{in: k.ranks[i].seats}
		if j, ok := hidden.find(k.ranks[i].score); ok {
			g.best.out = hidden.ranks[j].seats
		}
		if g.best.len() > 0 {
			break
		}
	}
	return g
}
