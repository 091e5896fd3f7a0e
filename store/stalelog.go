package store

import (
	"errors"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// staleLog discards the entries that an installed snapshot contradicts, such as those that a former leader never committed. Raft keeps
// them (hashicorp/raft issue 697, in v1.7.3 and v1.8.0). It then rejects whatever follows the snapshot, so that the leader sends it again
// without end, and as a later leader it could send them to others.
type staleLog struct {
	unchecked atomic.Bool // a snapshot has been restored since the last check
	// The last entry of that snapshot. Only the goroutine that screens messages uses them.
	index, term uint64
}

// prepare readies the log for a leader's request, and the request for the log.
func (s *staleLog) prepare(m *member, r *raft.AppendEntriesRequest) error {
	if s.unchecked.Swap(false) {
		if err := s.discardPrefix(m); err != nil {
			s.unchecked.Store(true)
			return err
		}
	}

	// Raft would commit up to the end of its own log, although only the entries up to the end of the request are known to match.
	r.LeaderCommitIndex = min(r.LeaderCommitIndex, r.PrevLogEntry+uint64(len(r.Entries)))

	// Raft remembers the term of its last entry, and would compare that instead of the snapshot's. It replaces the later entries itself.
	if r.PrevLogEntry == s.index && r.PrevLogTerm == s.term {
		r.PrevLogEntry, r.PrevLogTerm = 0, 0
	}
	return nil
}

// discardPrefix deletes the entries up to the newest snapshot, unless the log has the snapshot's last entry and so leads up to it.
func (s *staleLog) discardPrefix(m *member) error {
	list, listErr := m.snapshots.List()
	first, firstErr := m.logs.FirstIndex()
	last, lastErr := m.logs.LastIndex()
	if err := errors.Join(listErr, firstErr, lastErr); err != nil || len(list) == 0 {
		return err
	}
	snapshot := list[0]
	s.index, s.term = snapshot.Index, snapshot.Term
	if last == 0 || first > snapshot.Index {
		return nil
	}

	if last >= snapshot.Index {
		var entry raft.Log
		if err := m.logs.GetLog(snapshot.Index, &entry); err != nil || entry.Term == snapshot.Term {
			return nil // a restore leaves a gap there
		}
	}
	return m.logs.DeleteRange(first, min(last, snapshot.Index))
}
