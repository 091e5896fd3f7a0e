package mvcc

import (
	"cmp"
	"slices"
)

// KV is package store's KV.
type KV struct {
	Key, Value                           []byte
	CreateRevision, ModRevision, Version int64
	Lease                                int64
}

// VersionOverhead is what a version counts for in addition to its key and value. The state machine compares sizes with the bounds in
// commands and mixes them into its hash, so this number must be the same in all releases, whatever the layout. It covers the largest
// form, a link with a loose record, but not the allocator's rounding of keys and values.
const VersionOverhead = 160

// Revision returns the revision that wrote the version.
func (v *Version) Revision() int64 { return v.revision }

// Tombstone reports whether the version is a deletion. It then has only a key and a revision.
func (v *Version) Tombstone() bool { return v.tombstone }

// Prev returns the previous version, or nil if there is none or it was compacted.
func (v *Version) Prev() *Version {
	if v.depth == 0 {
		return nil
	}
	return v.link().prev
}

// UpTo returns the newest version at or before revision, starting from this one, or nil if there is none.
func (v *Version) UpTo(revision int64) *Version {
	for v != nil && v.revision > revision {
		if v.depth == 0 {
			return nil
		}
		if l := v.link(); l.jump.revision > revision {
			v = l.jump
		} else {
			v = l.prev
		}
	}
	return v
}

// At returns the version that is current at revision, or nil if the key does not exist then.
func (v *Version) At(revision int64) *Version {
	if v = v.UpTo(revision); v == nil || v.Tombstone() {
		return nil
	}
	return v
}

// CountSince returns how many of this version and the earlier ones are of revision or later.
func (v *Version) CountSince(revision int64) int {
	if earlier := v.UpTo(revision - 1); earlier != nil {
		return int(v.depth - earlier.depth)
	}
	return int(v.depth) + 1
}

// Before returns the previous version, or nil if the key did not exist then or that version is no longer known.
func (v *Version) Before() *Version {
	if prev := v.Prev(); prev != nil && !prev.Tombstone() {
		return prev
	}
	return nil
}

// AppendAfter appends the versions after last, up to this one, oldest first. With a nil last, it appends all of them.
func (v *Version) AppendAfter(all []*Version, last *Version) []*Version {
	start := len(all)
	for ; v != last; v = v.Prev() {
		all = append(all, v)
	}
	slices.Reverse(all[start:])
	return all
}

// Without returns the newest of new versions that replace those after drop. The old ones stay as they are, for older copies of the tree.
// Those from revision on remember their replacement, and the caller must call TakeMoved for each.
func (v *Version) Without(drop *Version, revision int64) (newest *Version) {
	for _, old := range v.AppendAfter(make([]*Version, 0, 8), drop) {
		newest = old.Follow(newest)
		if old.revision >= revision {
			old.link().moved = newest // it follows drop, so it is a link
		}
	}
	return newest
}

// TakeMoved returns the version's replacement by Without, and forgets it. If there is none, it returns the version itself.
func (v *Version) TakeMoved() *Version {
	if v.depth == 0 || v.link().moved == nil {
		return v
	}
	moved := v.link().moved
	v.link().moved = nil
	return moved
}

// Sorted returns versions in the order of their creation. It sorts a contiguous copy of the sort keys, since the versions are scattered in
// memory.
func Sorted(versions []*Version) []*Version {
	type place struct {
		revision int64
		sub      int32
		at       int32
	}
	places := make([]place, len(versions))
	for i, v := range versions {
		places[i] = place{v.revision, v.Sub(), int32(i)}
	}
	slices.SortFunc(places, func(a, b place) int {
		if a.revision != b.revision {
			return cmp.Compare(a.revision, b.revision)
		}
		return cmp.Compare(a.sub, b.sub)
	})
	all := make([]*Version, len(versions))
	for i, p := range places {
		all[i] = versions[p.at]
	}
	return all
}

// VersionSize returns what a version counts for in the size of a store.
func VersionSize(v *Version) int64 { return int64(v.dataSize()) + VersionOverhead }
