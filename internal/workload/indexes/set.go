package indexes

import (
	"cmp"
	"iter"
	"slices"
	"strconv"
	"strings"
)

// Set is an immutable set of non-negative numbers. The zero value is empty.
type Set struct {
	intervals []interval // ascending, with a gap between any two
}

type interval struct{ first, last int }

// Parse returns the set of the indexes that Ranges yields.
func Parse(text string, limit int) Set {
	count := 0
	for range Ranges(text, limit) { // Growing the slice would take five times the memory.
		count++
	}
	all := make([]interval, 0, count)
	for first, last := range Ranges(text, limit) {
		all = append(all, interval{first, last})
	}
	return merge(all)
}

// Ranges yields the first and last index of each part of a text, as far as they are below limit. It skips what it cannot read, since any
// client may have written a status.
func Ranges(text string, limit int) iter.Seq2[int, int] {
	return func(yield func(first, last int) bool) {
		for part := range strings.SplitSeq(text, ",") {
			first, last, isRange := strings.Cut(part, "-")
			from, err := strconv.Atoi(first)
			if err != nil || from < 0 {
				continue
			}
			to := from
			if isRange {
				if to, err = strconv.Atoi(last); err != nil {
					continue
				}
			}
			if to = min(to, limit-1); from <= to && !yield(from, to) {
				return
			}
		}
	}
}

// Of returns the set of some indexes, which may be in any order.
func Of(indexes ...int) Set {
	all := make([]interval, len(indexes))
	for i, index := range indexes {
		all[i] = interval{index, index}
	}
	return merge(all)
}

// Union returns the indexes that are in either set.
func (s Set) Union(other Set) Set { return merge(slices.Concat(s.intervals, other.intervals)) }

// merge takes ownership of its argument.
func merge(all []interval) Set {
	slices.SortFunc(all, func(a, b interval) int { return cmp.Compare(a.first, b.first) })
	merged := all[:0]
	for _, next := range all {
		if n := len(merged); n > 0 && next.first-1 <= merged[n-1].last {
			merged[n-1].last = max(merged[n-1].last, next.last)
		} else {
			merged = append(merged, next)
		}
	}
	return Set{merged}
}

// Has reports whether an index is in the set.
func (s Set) Has(index int) bool {
	rest := s.from(index)
	return len(rest) > 0 && rest[0].first <= index
}

// Len returns the number of indexes.
func (s Set) Len() (n int) {
	for _, i := range s.intervals {
		n += i.last - i.first + 1
	}
	return n
}

// Count returns the number of indexes from first to last, both included.
func (s Set) Count(first, last int) (n int) {
	for _, i := range s.from(first) {
		if i.first > last {
			break
		}
		n += min(i.last, last) - max(i.first, first) + 1
	}
	return n
}

// from returns the intervals that end at an index or after it.
func (s Set) from(index int) []interval {
	at, _ := slices.BinarySearchFunc(s.intervals, index, func(i interval, index int) int { return cmp.Compare(i.last, index) })
	return s.intervals[at:]
}

// Missing yields the indexes below limit that are not in the set, in ascending order.
func (s Set) Missing(limit int) iter.Seq[int] {
	return func(yield func(int) bool) {
		rest := s.intervals
		for index := 0; index < limit; index++ {
			if len(rest) > 0 && rest[0].first == index {
				index, rest = rest[0].last, rest[1:]
			} else if !yield(index) {
				return
			}
		}
	}
}

// String returns the text that Parse reads. As in a Job's status, only three or more consecutive indexes are written with a dash.
func (s Set) String() string {
	var text []byte
	for _, i := range s.intervals {
		if len(text) > 0 {
			text = append(text, ',')
		}
		text = strconv.AppendInt(text, int64(i.first), 10)
		switch i.last - i.first {
		case 0:
			continue
		case 1:
			text = append(text, ',')
		default:
			text = append(text, '-')
		}
		text = strconv.AppendInt(text, int64(i.last), 10)
	}
	return string(text)
}
