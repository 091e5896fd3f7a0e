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

// VersionOverhead is the approximate size of a version in addition to its key and value.
const VersionOverhead = 160

// Version is one version of a key. A tombstone has Version 0 and only Key and ModRevision. It links to the earlier versions, so the newest
// represents all of them. The fields that readers see are immutable.
type Version struct {
	KV
	Sub   int32    // order among the changes of its revision
	Depth int32    // the number of earlier versions
	Prev  *Version // the previous version; nil if there is none, or it was compacted
	jump  *Version // a version further back, so that a search is logarithmic in Depth
	Moved *Version // its replacement during a compaction; used only by the state machine
}

func (v *Version) Tombstone() bool { return v.Version == 0 }

func (v *Version) Name() string { return Text(v.Key) }

// Follow links a version after another one, or makes it the first. The jump distances are those of Myers, "An applicative random-access
// stack" (1983).
func (v *Version) Follow(prev *Version) {
	v.Prev, v.jump, v.Depth = prev, prev, 0
	if prev == nil {
		return
	}
	v.Depth = prev.Depth + 1
	if j := prev.jump; j != nil && j.jump != nil && prev.Depth-j.Depth == j.Depth-j.jump.Depth {
		v.jump = j.jump
	}
}

// UpTo returns the newest version at or before revision, starting from this one, or nil if there is none.
func (v *Version) UpTo(revision int64) *Version {
	for v != nil && v.ModRevision > revision {
		if v.jump != nil && v.jump.ModRevision > revision {
			v = v.jump
		} else {
			v = v.Prev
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
		return int(v.Depth - earlier.Depth)
	}
	return int(v.Depth) + 1
}

// Before returns the previous version, or nil if the key did not exist then or that version is no longer known.
func (v *Version) Before() *Version {
	if v.Prev == nil || v.Prev.Tombstone() {
		return nil
	}
	return v.Prev
}

// Since returns a version and those before it down to last, oldest first.
func (v *Version) Since(last *Version) []*Version {
	all := make([]*Version, v.Depth-last.Depth+1)
	for i := len(all) - 1; i >= 0; i-- {
		all[i] = v
		v = v.Prev
	}
	return all
}

// Oldest returns the oldest retained version.
func (v *Version) Oldest() *Version {
	for v.Prev != nil {
		v = v.Prev
	}
	return v
}

// Chain links the versions of a key, given oldest first, and returns the newest.
func Chain(versions []*Version) (newest *Version) {
	for _, v := range versions {
		v.Follow(newest)
		newest = v
	}
	return newest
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
		places[i] = place{v.ModRevision, v.Sub, int32(i)}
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

// VersionSize returns the approximate memory size of a version.
func VersionSize(v *Version) int64 { return int64(len(v.Key)+len(v.Value)) + VersionOverhead }
