package store

import "github.com/keelson-dev/keelson/watch"

// publish makes the state machine's changes visible: first to reads, then to watchers, so that a client that learns of a revision can read
// it. The state machine's goroutine calls it.
func (s *Store) publish(st *state) {
	if st.unwatched {
		s.skipEvents(st)
	}
	before, v := s.current.Load(), st.snapshot()
	changes, notes := st.drain()
	s.current.Store(v)
	s.noteGrowth(before, v)
	s.metrics.published(changes, v.compacted > before.compacted)
	log := logOf(s)
	if len(changes) > 0 {
		// Revisions increase by construction, and after Close there are no watchers.
		_ = log.AppendAll(transactions(changes))
	}
	if v.compacted > before.compacted {
		log.Compact(v.compacted - 1)
		s.delivered[0].Store(nil) // they may hold discarded values
		s.delivered[1].Store(nil)
	}
	s.leaseAges.note(notes, v)
	s.leaseKeeper.note(notes)
}

// skipEvents replaces the watch log, which no watcher reads, with one that begins after changes that have no events. As after a snapshot,
// later watchers get those from the versions.
func (s *Store) skipEvents(st *state) {
	log, _ := newLog(s, st.revision) // it fails only for a negative revision
	log.Compact(max(0, st.compacted-1))
	old := logOf(s)
	st.events, st.log = nil, log
	s.log.Store(log)
	old.Close(ErrClosed)
}

// install replaces the whole state: at startup, after a restore, and when a member that had fallen behind receives a snapshot. In the last
// case watchers continue, unless the snapshot lacks events that they have not seen; otherwise they are ended.
func (s *Store) install(st *state) error {
	if done, err := s.catchUp(st); done || err != nil {
		return err
	}
	log, err := newLog(s, st.revision)
	if err != nil {
		return err
	}
	log.Compact(max(0, st.compacted-1))
	st.log = log
	st.drain()
	before := s.current.Swap(st.snapshot())
	if old, ok := s.log.Swap(log).(*watch.Log[Event]); ok {
		if before.cluster == st.cluster {
			old.Close(&watch.CompactedError{Requested: before.revision + 1, CompactRevision: st.compacted - 1})
		} else {
			old.Close(ErrClosed)
		}
	}
	s.leaseAges.install(s.current.Load())
	s.leaseKeeper.reset(s.current.Load().leases)
	return nil
}

// catchUp installs a later state of the same store by appending the missing events to the watch log, if they are known.
func (s *Store) catchUp(st *state) (done bool, err error) {
	before := s.current.Load()
	sameCluster := before != nil && before.cluster != 0 && before.cluster == st.cluster
	if !sameCluster || st.revision < before.revision || st.compacted > before.revision+1 {
		return false, nil
	}
	log := logOf(s)
	st.drain()
	st.log = log
	s.current.Store(st.snapshot())
	changes := st.history(before.revision+1, st.revision, 0)
	if err := log.AppendAll(transactions(changes)); err != nil {
		return false, err
	}
	if err := log.Advance(st.revision); err != nil {
		return false, err
	}
	if st.compacted > before.compacted {
		log.Compact(st.compacted - 1)
	}
	s.leaseAges.install(s.current.Load())
	s.leaseKeeper.reset(s.current.Load().leases)
	return true, nil
}
