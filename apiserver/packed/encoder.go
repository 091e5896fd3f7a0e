package packed

import (
	"encoding/binary"
	"math/bits"
	"sync"
)

// The encoder of package s2 has a table of 64 kB on its stack, so the goroutine of each write would grow its stack and copy it. The one
// here writes the same format with a smaller table on the heap. See https://github.com/klauspost/compress/tree/master/s2#dictionaries.
const (
	maxSmall = 32 << 10 // with the dictionary before it, every offset fits in 16 bits

	minMatch                = 4
	ownBits, dictionaryBits = 12, 14

	tagLiteral, tagCopy1, tagCopy2 = 0, 1, 2
)

var dictionaryIndex = sync.OnceValue(func() *index {
	x := &index{text: []byte(dictionary1)}
	for i := len(x.text) - 8; i >= 0; i-- {
		x.positions[hash(x.text[i:], dictionaryBits)] = uint16(i)
	}
	return x
})

// index finds candidate positions of a byte sequence in a text.
type index struct {
	text      []byte
	positions [1 << dictionaryBits]uint16
}

// encoder is the memory for packing one value.
type encoder struct {
	positions [1 << ownBits]uint16
	block     []byte
}

// hash reads eight bytes, and hashes the first six.
func hash(b []byte, width int) uint64 {
	const prime = 227718039650203
	return (binary.LittleEndian.Uint64(b) << 16 * prime) >> (64 - width)
}

// encode returns the block for at most maxSmall bytes. It is valid until the next call.
func (e *encoder) encode(data []byte) []byte {
	clear(e.positions[:])
	dict := dictionaryIndex()
	block := binary.AppendUvarint(e.block[:0], uint64(len(data)))
	done := 0 // the block has the data up to here
	for at := 0; at+8 <= len(data); {
		slot := &e.positions[hash(data[at:], ownBits)]
		source, from, length := data, int(*slot), 0
		*slot = uint16(at)
		if from < at {
			length = common(data[from:], data[at:])
		}
		offset := at - from
		known := int(dict.positions[hash(data[at:], dictionaryBits)])
		if n := common(dict.text[known:], data[at:]); n > length {
			source, from, length, offset = dict.text, known, n, at+len(dict.text)-known
		}
		if length < minMatch {
			at += 1 + (at-done)>>5 // skip faster through incompressible data
			continue
		}
		for at > done && from > 0 && source[from-1] == data[at-1] {
			at, from, length = at-1, from-1, length+1
		}
		block = appendCopy(appendLiteral(block, data[done:at]), offset, length)
		at += length
		done = at
	}
	e.block = appendLiteral(block, data[done:])
	return e.block
}

// common returns the length of the common prefix.
func common(a, b []byte) (n int) {
	for ; n+8 <= len(a) && n+8 <= len(b); n += 8 {
		if diff := binary.LittleEndian.Uint64(a[n:]) ^ binary.LittleEndian.Uint64(b[n:]); diff != 0 {
			return n + bits.TrailingZeros64(diff)/8
		}
	}
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

func appendLiteral(block, text []byte) []byte {
	switch n := len(text) - 1; {
	case n < 0:
	case n < 60:
		block = append(block, byte(n)<<2|tagLiteral)
	case n < 1<<8:
		block = append(block, 60<<2|tagLiteral, byte(n))
	default:
		block = append(block, 61<<2|tagLiteral, byte(n), byte(n>>8))
	}
	return append(block, text...)
}

func appendCopy(block []byte, offset, length int) []byte {
	if length < 12 && offset < 1<<11 {
		return append(block, byte(offset>>8)<<5|byte(length-minMatch)<<2|tagCopy1, byte(offset))
	}
	first := min(length, 64)
	if length-first < 8 && length > first {
		first -= 8 // the shortest repeat that has a length of its own
	}
	block = append(block, byte(first-1)<<2|tagCopy2, byte(offset), byte(offset>>8))
	switch rest := length - first; { // A copy with the offset 0 repeats the previous offset.
	case rest == 0:
		return block
	case rest < 8+1<<8:
		return append(block, 5<<2|tagCopy1, 0, byte(rest-8))
	default:
		rest -= minMatch + 1<<8
		return append(block, 6<<2|tagCopy1, 0, byte(rest), byte(rest>>8))
	}
}
