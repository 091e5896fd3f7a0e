package store

import (
	"bytes"

	"github.com/keelson-dev/keelson/store/internal/mvcc"
	"github.com/keelson-dev/keelson/watch"
)

const (
	// A watcher has a backlog if that saves at least so many visits for each one that it takes.
	backlogGain = 4
	// maxBacklog limits the keys and versions of a backlog, since each of its batches visits them again.
	maxBacklog = 32 * pastRevisions
)

// backlog is the revisions that a watcher reads from the versions of its own keys, before its cursor in the watch log takes over. The log
// would pass all writes since the watcher's start, and many watchers of quiet keys resume at once after a failover.
//
// It holds no version, so a watcher that does not read keeps nothing from being compacted. The zero value is empty.
type backlog struct {
	key, end []byte
	next     int64 // 0 once it is empty
	last     int64
	cluster  uint64
}

// backlogOf returns the backlog of a watcher that opens at a view. It is empty if the log serves the watcher as well, or has to reject it.
func (v *view) backlogOf(req *WatchRequest) backlog {
	if req.Revision == 0 || req.Revision < v.compacted {
		return backlog{}
	}

	b := backlog{key: bytes.Clone(req.Key), end: bytes.Clone(req.End), next: req.Revision, last: v.revision, cluster: v.cluster}
	affordable := min(len(v.touchedSince(b.next))/backlogGain, maxBacklog)
	visits := 0
	v.scan(b.key, b.end, false, func(newest *mvcc.Version) bool {
		visits++
		if at := newest.UpTo(b.last); at != nil {
			visits += at.CountSince(b.next)
		}
		return visits < affordable
	})
	if visits >= affordable {
		return backlog{}
	}
	return b
}

// read returns the next events and the revision up to which they are all. There are none only if the backlog is then empty.
func (b *backlog) read(v *view) (events []watch.Event[Event], through int64, _ error) {
	switch {
	case v.cluster != b.cluster: // see Store.install
		return nil, 0, watch.ErrClosed
	case b.next < v.compacted:
		return nil, 0, &watch.CompactedError{Requested: b.next, CompactRevision: v.compacted - 1}
	}

	var versions []*mvcc.Version
	v.scan(b.key, b.end, false, func(newest *mvcc.Version) bool {
		for at := newest.UpTo(b.last); at != nil && at.Revision() >= b.next; at = at.Prev() {
			versions = append(versions, at)
		}
		return true
	})
	changes := changesOf(mvcc.Sorted(versions), b.last, pastRevisions)
	for _, c := range changes {
		events = append(events, c.events...)
	}

	through, b.next = b.last, 0
	if len(events) < len(versions) {
		through = changes[len(changes)-1].revision
		b.next = through + 1
	}
	return events, through, nil
}
