package watch

import "hash/maphash"

// bitsPerTerm gives about one false positive in 4,000 for a set of two terms.
const bitsPerTerm = 4

// termSet is a Bloom filter of index terms. It lets a cursor skip most of the history without calling Config.Index, which matters when
// thousands of watches with different terms resume at once.
type termSet uint64

func newTermSet(seed maphash.Seed, terms ...string) (s termSet) {
	for _, term := range terms {
		hash := maphash.String(seed, term)
		for range bitsPerTerm {
			s |= 1 << (hash % 64)
			hash /= 64
		}
	}
	return s
}

// mayContainAny returns false only if s contains none of the given sets.
func (s termSet) mayContainAny(sets []termSet) bool {
	for _, other := range sets {
		if s&other == other {
			return true
		}
	}
	return false
}
