package packed

import (
	"bytes"
	"errors"
	"fmt"
	"sync"

	"github.com/klauspost/compress/s2"
)

// A packed value is the prefix, the number of its dictionary, and the data as a block of S2, whose first bytes say how long they are.
const (
	prefix   = "\x00kp"
	newest   = 1       // dictionary; Pack writes it
	minData  = 128     // less is not worth it
	maxData  = 8 << 20 // more than any object has
	maxRatio = 64      // of data to a value: what would take less stays as it is, so that small values never take much memory
)

var (
	dictionary = sync.OnceValue(func() *s2.Dict { return s2.MakeDictManual([]byte(dictionary1), 0) })
	encoders   = sync.Pool{New: func() any { return new(encoder) }}
	rooms      = sync.Pool{New: func() any { return new([]byte) }}
	errDamaged = errors.New("packed object is damaged")
)

// Pack returns a value that stands for data: data themselves when packing makes them no shorter.
func Pack(data []byte) []byte {
	if len(data) < minData || len(data) > maxData {
		return data
	}
	if len(data) <= maxSmall {
		e := encoders.Get().(*encoder)
		defer encoders.Put(e)
		return valueOf(data, e.encode(data))
	}
	room := rooms.Get().(*[]byte)
	defer rooms.Put(room)
	if n := s2.MaxEncodedLen(len(data)); cap(*room) < n {
		*room = make([]byte, n)
	}
	return valueOf(data, dictionary().Encode((*room)[:cap(*room)], data))
}

// valueOf returns what is stored for data, given their block.
func valueOf(data, block []byte) []byte {
	size := len(prefix) + 1 + len(block)
	if size >= len(data) || size*maxRatio < len(data) {
		return data
	}
	return append(append(append(make([]byte, 0, size), prefix...), newest), block...)
}

// Is reports whether a value is packed.
func Is(value []byte) bool { return len(value) > len(prefix) && string(value[:len(prefix)]) == prefix }

// Size is the length of what a value stands for; 0 if it is damaged.
func Size(value []byte) int {
	if !Is(value) {
		return len(value)
	}
	size, _, _ := begin(value)
	return size
}

// begin reads how long the data are, and gives their block.
func begin(value []byte) (size int, block []byte, err error) {
	if d := value[len(prefix)]; d != newest {
		return 0, nil, fmt.Errorf("packed object needs dictionary %d, and this release has %d: a newer one wrote it", d, newest)
	}
	block = value[len(prefix)+1:]
	size, err = s2.DecodedLen(block)
	if err != nil || size > maxData || size > len(value)*maxRatio {
		return 0, nil, errDamaged
	}
	return size, block, nil
}

// Equal reports whether a value stands for data.
func Equal(value, data []byte) bool {
	if !Is(value) {
		return bytes.Equal(value, data)
	}
	if Size(value) != len(data) {
		return false
	}
	room := rooms.Get().(*[]byte)
	defer rooms.Put(room)
	was, err := Open(*room, value)
	if err != nil {
		return false
	}
	*room = was
	return bytes.Equal(was, data)
}

// Open returns what a value stands for: the value itself when it is not packed. Else it is written into room's memory, or into new memory when
// that is too small.
func Open(room, value []byte) ([]byte, error) {
	if !Is(value) {
		return value, nil
	}
	_, block, err := begin(value)
	if err != nil {
		return nil, err
	}
	data, err := dictionary().Decode(room, block)
	if err != nil {
		return nil, errDamaged
	}
	return data, nil
}
