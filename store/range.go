package store

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/keelson-dev/keelson/store/internal/mvcc"
)

// readable reports whether revision can be read; 0 always can.
func (v *view) readable(revision int64) *Error {
	switch {
	case revision == 0:
		return nil
	case revision > v.revision:
		return &Error{Err: ErrFutureRevision, Revision: v.revision}
	case revision < v.compacted:
		return &Error{Err: ErrCompacted, Revision: v.compacted}
	}
	return nil
}

// limit returns the end of a range that has one, "" for that of all keys.
func limit(end []byte) string {
	if to := mvcc.Text(end); to != "\x00" {
		return to
	}
	return ""
}

// scan calls visit for the newest version of each key of the range, which may be a tombstone or later than the view, until it returns
// false.
func (v *view) scan(start, end []byte, descending bool, visit func(newest *mvcc.Version) bool) {
	from, to := mvcc.Text(start), limit(end)
	switch {
	case len(end) == 0:
		if newest := v.items.Get(from); newest != nil {
			visit(newest)
		}
	case descending:
		v.items.Descend(to, func(newest *mvcc.Version) bool { return newest.Name() >= from && visit(newest) })
	default:
		v.items.Ascend(from, to, visit)
	}
}

// ascend calls visit for each key of the range that exists at revision, in order, until it returns false.
func (v *view) ascend(start, end []byte, revision int64, visit func(*mvcc.Version) bool) {
	v.scan(start, end, false, func(newest *mvcc.Version) bool {
		at := newest.At(revision)
		return at == nil || visit(at)
	})
}

// rangeAt serves a range whose revision is readable.
func (v *view) rangeAt(req *RangeRequest) RangeResult {
	revision := cmp.Or(req.Revision, v.revision)
	res := RangeResult{Revision: v.revision}

	// At the newest revision the tree knows how many keys there are.
	known := len(req.End) > 0 && revision == v.revision
	if known {
		res.Count = int64(v.items.Count(mvcc.Text(req.Key), limit(req.End)))
		if req.CountOnly || res.Count == 0 {
			return res
		}
		if !req.bounded() {
			n := res.Count
			if req.Limit > 0 {
				n = min(n, req.Limit)
			}
			res.KVs = make([]KV, 0, n)
		}
	}

	// The tree yields keys in either order. For any other order, the last key may be the first of the result.
	byKey, best := req.SortBy == SortByKey, ranking{by: req.SortBy, descending: req.SortDescend, limit: req.Limit}
	var matched int64
	v.scan(req.Key, req.End, byKey && req.SortDescend, func(newest *mvcc.Version) bool {
		at := newest.At(revision)
		if at == nil {
			return true
		}
		if !known {
			res.Count++
		}
		if req.CountOnly || !req.within(at) {
			return true
		}

		matched++
		res.More = req.Limit > 0 && matched > req.Limit
		switch {
		case !byKey:
			best.add(at)
		case res.More:
			return !known
		default:
			res.KVs = req.appendResult(res.KVs, at)
		}
		return true
	})

	for _, at := range best.sorted() {
		res.KVs = req.appendResult(res.KVs, at)
	}
	return res
}

// appendResult appends a version as the range asks for it.
func (r *RangeRequest) appendResult(kvs []KV, at *mvcc.Version) []KV {
	kvs = appendKV(kvs, at)
	if r.KeysOnly {
		kvs[len(kvs)-1].Value = nil
	}
	return kvs
}

// ranking keeps the versions that sort first. Equal ones stay in the order in which they were added.
type ranking struct {
	by         SortTarget
	descending bool
	limit      int64 // 0 means all

	kept []*mvcc.Version // fewer than twice the limit
	last *mvcc.Version   // of the result so far, once that has been full
}

func (r *ranking) add(v *mvcc.Version) {
	if r.last != nil && r.compare(v, r.last) >= 0 {
		return
	}
	r.kept = append(r.kept, v)
	if r.limit > 0 && int64(len(r.kept))/2 >= r.limit {
		r.last = r.sorted()[r.limit-1]
	}
}

// sorted drops the versions beyond the limit, and returns the others.
func (r *ranking) sorted() []*mvcc.Version {
	slices.SortStableFunc(r.kept, r.compare)
	if r.limit > 0 && int64(len(r.kept)) > r.limit {
		r.kept = r.kept[:r.limit]
	}
	return r.kept
}

func (r *ranking) compare(a, b *mvcc.Version) int {
	if r.descending {
		a, b = b, a
	}
	return r.by.compare(a, b)
}

// ordered reports whether the result is in ascending order of keys.
func (r *RangeRequest) ordered() bool { return r.SortBy == SortByKey && !r.SortDescend }

// bounded reports whether there are bounds on revisions.
func (r *RangeRequest) bounded() bool {
	return r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
}

// within applies the bounds on revisions.
func (r *RangeRequest) within(v *mvcc.Version) bool {
	return (r.MinModRevision == 0 || v.Revision() >= r.MinModRevision) &&
		(r.MaxModRevision == 0 || v.Revision() <= r.MaxModRevision) &&
		(r.MinCreateRevision == 0 || v.Created() >= r.MinCreateRevision) &&
		(r.MaxCreateRevision == 0 || v.Created() <= r.MaxCreateRevision)
}

func (t SortTarget) compare(a, b *mvcc.Version) int {
	switch t {
	case SortByVersion:
		return cmp.Compare(a.Number(), b.Number())
	case SortByCreate:
		return cmp.Compare(a.Created(), b.Created())
	case SortByMod:
		return cmp.Compare(a.Revision(), b.Revision())
	case SortByValue:
		return bytes.Compare(a.Value(), b.Value())
	default:
		return cmp.Compare(a.Name(), b.Name())
	}
}
