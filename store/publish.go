package store

import "github.com/keelson-dev/keelson/watch"

// publish makes what the state machine did visible: first to reads, then to watchers, so that who learns of a
// revision can read it. The state machine's goroutine calls it.
func (s *Store) publish(st *state) {
	before, v := s.current.Load(), st.snapshot()
	changes, notes := st.drain()
	s.current.Store(v)
	s.noteGrowth(before, v)
	s.metrics.published(changes, v.compacted > before.compacted)
	log := logOf(s)
	if len(changes) > 0 {
		// Revisions rise by construction, and after Close there is nobody to tell.
		_ = log.AppendAll(transactions(changes))
	}
	if v.compacted > before.compacted {
		log.Compact(v.compacted - 1)
	}
	s.leaseAges.note(notes, v)
	s.leaseKeeper.note(notes)
}

// install puts a whole new state in place, at the start, after a restore, and when a member that had fallen behind is
// sent a snapshot. In the last case watchers go on, unless the snapshot lacks what they have not seen; otherwise they
// end.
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

// catchUp installs a later state of the same store by adding to the watch log what is missing, if it is known.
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
