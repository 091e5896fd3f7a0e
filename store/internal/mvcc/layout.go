package mvcc

import (
	"bytes"
	"math"
	"slices"
	"unsafe"
)

// Version is one version of a key. It links to the earlier versions, so the newest represents all of them. What readers see is immutable.
//
// A Version is the first field of one of three forms, and tells which:
//
//	depth > 0      a link
//	keySize > 0    otherwise, a packed record
//	keySize == 0   otherwise, a loose record
//
// Only New and Follow create them, and only this file converts between them. Never copy a Version: the rest of its form would be missing.
type Version struct {
	revision  int64
	depth     int32 // the number of earlier versions
	tombstone bool
	keySize   uint8 // of a packed record
	valueSize int16 // of a packed record; -1 for a nil value
}

// packed is a record whose key and value follow it in the same allocation, from packedSize on. It must have no pointers: it is allocated
// as bytes.
type packed struct {
	Version
	created int64
	number  uint32
	sub     uint16
}

const (
	packedSize = int(unsafe.Offsetof(packed{}.sub) + unsafe.Sizeof(packed{}.sub))
	// maxPacked limits a packed record. Above it, the allocator's rounding can cost more than packing saves. It also limits what a caller
	// keeps in memory by holding only a key.
	maxPacked = 2048
)

// loose is a record that cannot be packed. Its key is an allocation of its own, which the next loose version shares.
type loose struct {
	Version
	key, value             []byte
	created, number, lease int64
	sub                    int32
}

// link is a version that has earlier ones. It repeats the head of its record, except for the depth, so that a read of a packed
// version waits for one cache line and not two. If the record is loose, the rest of packed is unused.
type link struct {
	packed
	record *Version // never a link
	prev   *Version
	jump   *Version // prev or a version further back, so that a search is logarithmic in the depth
	moved  *Version // its replacement during a compaction; only the writer uses it
}

// New returns a version with a copy of kv, which follows prev unless that is nil. sub is its order among the changes of its revision.
func New(kv *KV, sub int32, prev *Version) *Version {
	if packable(kv, sub) {
		return newPacked(kv, sub).Follow(prev)
	}

	l := &loose{
		revision: kv.ModRevision, tombstone: kv.Version == 0,
		value: bytes.Clone(kv.Value), created: kv.CreateRevision, number: kv.Version, lease: kv.Lease, sub: sub,
	}
	if prev != nil && !prev.isPacked() {
		l.key = prev.loose().key
	} else {
		l.key = bytes.Clone(kv.Key)
	}
	return l.Follow(prev)
}

// packable reports whether a packed record can hold a version. It has no lease: the store's index of leases refers to the key for as long
// as the lease lasts, and would keep an old value in memory with it.
func packable(kv *KV, sub int32) bool {
	small := len(kv.Key) > 0 && len(kv.Key) <= math.MaxUint8 && packedSize+len(kv.Key)+len(kv.Value) <= maxPacked
	narrow := uint64(kv.Version) <= math.MaxUint32 && uint32(sub) <= math.MaxUint16
	return small && narrow && kv.Lease == 0
}

func newPacked(kv *KV, sub int32) *Version {
	head := packed{
		revision: kv.ModRevision, tombstone: kv.Version == 0, keySize: uint8(len(kv.Key)), valueSize: int16(len(kv.Value)),
		created: kv.CreateRevision, number: uint32(kv.Version), sub: uint16(sub),
	}
	if kv.Value == nil {
		head.valueSize = -1
	}

	// The allocator rounds a size above 16 bytes to a multiple of 8, and aligns it so. That also covers the padding of a packed.
	all := bytes.Join([][]byte{unsafe.Slice((*byte)(unsafe.Pointer(&head)), packedSize), kv.Key, kv.Value}, nil)
	return (*Version)(unsafe.Pointer(unsafe.SliceData(all)))
}

// Follow returns a version with the record of this one that follows prev, or is the first if that is nil. The jump distances are those of
// Myers, "An applicative random-access stack" (1983).
func (v *Version) Follow(prev *Version) *Version {
	if prev == nil {
		return v.record()
	}
	l := &link{record: v.record(), prev: prev, jump: prev}
	if v.isPacked() {
		l.packed = *v.head()
	} else {
		l.Version = *v
	}
	l.depth = prev.depth + 1
	if prev.depth > 0 {
		if j := prev.link().jump; j.depth > 0 && prev.depth-j.depth == j.depth-j.link().jump.depth {
			l.jump = j.link().jump
		}
	}
	return &l.Version
}

// link requires a depth above 0.
func (v *Version) link() *link { return (*link)(unsafe.Pointer(v)) }

func (v *Version) record() *Version {
	if v.depth > 0 {
		return v.link().record
	}
	return v
}

// isPacked reports whether the version's record is packed. head, key and value require that, and loose the opposite.
func (v *Version) isPacked() bool { return v.keySize > 0 }

func (v *Version) head() *packed { return (*packed)(unsafe.Pointer(v)) }
func (v *Version) loose() *loose { return (*loose)(unsafe.Pointer(v.record())) }

// key and value have no spare capacity, so that a caller's append copies them.
func (v *Version) key() []byte {
	return unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(v.record()), packedSize)), v.keySize)
}

func (v *Version) value() []byte {
	if v.valueSize < 0 {
		return nil
	}
	// Slicing the whole record avoids a pointer past its end for an empty value.
	start := packedSize + int(v.keySize)
	return unsafe.Slice((*byte)(unsafe.Pointer(v.record())), start+int(v.valueSize))[start:]
}

// Load sets kv to the version. It shares the key and the value, which keep this record in memory, but no other version.
func (v *Version) Load(kv *KV) {
	kv.ModRevision = v.revision
	if v.isPacked() {
		kv.Key, kv.Value = v.key(), v.value()
		kv.CreateRevision, kv.Version, kv.Lease = v.head().created, int64(v.head().number), 0
		return
	}
	l := v.loose()
	kv.Key, kv.Value = slices.Clip(l.key), slices.Clip(l.value)
	kv.CreateRevision, kv.Version, kv.Lease = l.created, l.number, l.lease
}

// Name returns the key. Unless the version has a lease, that may keep its value in memory too.
func (v *Version) Name() string {
	if v.isPacked() {
		return Text(v.key())
	}
	return Text(v.loose().key)
}

// Value returns the value, which must not be changed.
func (v *Version) Value() []byte {
	if v.isPacked() {
		return v.value()
	}
	return v.loose().value
}

// dataSize returns the length of the key and the value together.
func (v *Version) dataSize() int {
	if v.isPacked() {
		return int(v.keySize) + max(0, int(v.valueSize))
	}
	return len(v.loose().key) + len(v.loose().value)
}

// Created returns the revision that created the key.
func (v *Version) Created() int64 {
	if v.isPacked() {
		return v.head().created
	}
	return v.loose().created
}

// Number returns how often the key was put since it was created.
func (v *Version) Number() int64 {
	if v.isPacked() {
		return int64(v.head().number)
	}
	return v.loose().number
}

// Lease returns the key's lease, or 0.
func (v *Version) Lease() int64 {
	if v.isPacked() {
		return 0
	}
	return v.loose().lease
}

// Sub returns the version's order among the changes of its revision.
func (v *Version) Sub() int32 {
	if v.isPacked() {
		return int32(v.head().sub)
	}
	return v.loose().sub
}
