package mask

import (
	"slices"
	"sort"
	"strings"
)

// dictionary finds the words that are prefixes of a text. Each word is 1 to pieceBytes long. The zero value is empty.
type dictionary struct {
	words []string  // sorted and distinct
	added []string  // since the last call of index
	first [256]bool // the bytes with which words begin

	shortest int // the length of the shortest word

	// prefix has, for each word, the index of the longest other word with which it begins, or -1.
	prefix []int32
}

func (d *dictionary) add(word string) {
	if _, known := slices.BinarySearch(d.words, word); known {
		return
	}
	d.added = append(d.added, word)
	if len(d.added) > len(d.words) { // or repeated words would pile up while there is no output
		d.index()
	}
}

// index makes match find the words that have been added.
func (d *dictionary) index() {
	if len(d.added) == 0 {
		return
	}
	d.words, d.added = append(d.words, d.added...), nil
	slices.Sort(d.words)
	d.words = slices.Compact(d.words)
	d.prefix = make([]int32, len(d.words))
	d.shortest = len(slices.MinFunc(d.words, func(a, b string) int { return len(a) - len(b) }))
	for i, word := range d.words {
		d.first[word[0]] = true
		d.prefix[i] = int32(d.longestPrefix(word, i-1))
	}
}

// match returns the length of the longest word with which text begins, and whether text is the beginning of a longer one.
func (d *dictionary) match(text string) (length int, incomplete bool) {
	if !d.first[text[0]] {
		return 0, false
	}
	next, equal := slices.BinarySearchFunc(d.words, text, strings.Compare)
	if equal {
		next++
	}
	if i := d.longestPrefix(text, next-1); i >= 0 {
		length = len(d.words[i])
	}
	return length, next < len(d.words) && strings.HasPrefix(d.words[next], text)
}

// longestPrefix returns the index of the longest word up to last with which text begins, or -1. The word at last must not sort after text.
// It then lies between any such word and text, and so begins with that word too.
func (d *dictionary) longestPrefix(text string, last int) int {
	if last < 0 || !strings.HasPrefix(text, d.words[last][:d.shortest]) {
		return -1
	}
	word := d.words[last]
	common := sort.Search(len(word), func(i int) bool { return !strings.HasPrefix(text, word[:i+1]) })
	for last >= 0 && len(d.words[last]) > common {
		last = int(d.prefix[last])
	}
	return last
}
