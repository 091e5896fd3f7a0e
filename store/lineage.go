package store

import (
	"encoding/binary"
	"slices"

	"github.com/keelson-dev/keelson/store/internal/encoding"
)

// maxSpans is how many terms a lineage remembers.
const maxSpans = 128

// lineage records the entries that a member knows to be committed: which entries belong to which term, oldest first, with gaps. It outlives
// the log. A lineage is immutable, so it can be shared.
//
// Raft guarantees that all members of a cluster commit the same entries, as long as no member forgets what it has stored. Two lineages that
// contradict each other therefore prove that one did, such as a member whose directory was replaced by an earlier copy.
type lineage []span

// span records that the entries from first to last are committed and belong to a term.
type span struct {
	term, first, last uint64
	// sum is the checksum of the command that follows the first entry, or 0 if that is not known. It tells two leaderships apart that
	// got the same term because a member forgot its vote.
	sum uint64
}

// end returns the newest span, or zeros.
func (l lineage) end() span {
	if len(l) == 0 {
		return span{}
	}
	return l[len(l)-1]
}

// with returns the lineage extended by a span that ends later.
func (l lineage) with(s span) lineage {
	end := l.end()
	switch {
	case s.last <= end.last:
		return l
	case s.term == end.term && len(l) > 0:
		s.first, s.sum = end.first, end.sum
		l = l[:len(l)-1]
	case len(l) >= maxSpans:
		l = l[len(l)-maxSpans+1:]
	}
	return append(slices.Clip(l), s)
}

// fork returns an index at which two lineages contradict each other, or 0. Terms never decrease along a log.
func (l lineage) fork(other lineage) uint64 {
	for _, a := range l {
		for _, b := range other {
			sumsDiffer := a.sum != 0 && b.sum != 0 && a.sum != b.sum
			switch {
			case a.term < b.term && a.last >= b.first:
				return b.first
			case a.term > b.term && b.last >= a.first:
				return a.first
			case a.term == b.term && a.first == b.first && sumsDiffer:
				return a.first + 1
			}
		}
	}
	return 0
}

// covers reports whether a lineage reaches as far as another, and does not contradict it.
func (l lineage) covers(other lineage) bool {
	return l.end().last >= other.end().last && l.fork(other) == 0
}

// entryOf returns the lineage of a single entry.
func entryOf(term, index uint64) lineage { return lineage{{term: term, first: index, last: index}} }

func (l lineage) encode(p []byte) []byte {
	p = binary.AppendUvarint(p, uint64(len(l)))
	for _, s := range l {
		for _, n := range []uint64{s.term, s.first, s.last, s.sum} {
			p = binary.AppendUvarint(p, n)
		}
	}
	return p
}

func decodeLineage(d *encoding.Decoder) (l lineage) {
	n := d.Count()
	if n > maxSpans {
		d.Fail("has too many terms")
	}
	for ; n > 0 && d.Err == nil; n-- {
		l = append(l, span{term: d.Uint(), first: d.Uint(), last: d.Uint(), sum: d.Uint()})
	}
	return l
}
