package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sort"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/encoding"
	"github.com/keelson-dev/keelson/store/internal/raftlog"
	"github.com/keelson-dev/keelson/store/internal/transport"
)

// memoKey is where a member keeps its memo in the stable store.
const memoKey = "KeelsonMemo"

// memo is the state that a member keeps across restarts in addition to Raft's. A later release may append fields.
type memo struct {
	cluster   uint64 // Recover changes the cluster's ID, which voids the memo
	committed lineage
	forkedAt  uint64           // the index at which the cluster has replaced committed entries; 0 if it has not
	found     []transport.Peer // members that are not where the configuration has them
}

func (r *memo) encode() []byte {
	p := r.committed.encode(binary.BigEndian.AppendUint64(nil, r.cluster))
	return appendPeers(binary.AppendUvarint(p, r.forkedAt), r.found)
}

func decodeMemo(p []byte) (memo, error) {
	d := encoding.Decoder{Rest: p}
	r := memo{cluster: d.Fixed(), committed: decodeLineage(&d), forkedAt: d.Uint(), found: decodePeers(&d)}
	return r, d.Err
}

// commitRecord tracks what this member knows to be committed, which Raft forgets at each restart.
//
// It is saved when the member closes, when writes pause, and when a term begins. In between it costs no sync: each entry carries its
// leader's commit index (see commitStamp), so a crash loses only the knowledge of the last entries.
type commitRecord struct {
	known    atomic.Pointer[lineage] // nil until loadMemo has run
	cluster  atomic.Uint64           // of the memo
	forkedAt atomic.Uint64
	saving   chan struct{} // full while the memo is written
	saved    memo          // owned by the goroutine that filled saving
}

// commitStamp returns the Extensions of an entry that this member proposes.
func (m *member) commitStamp() []byte {
	if m.lone() {
		return nil
	}
	return binary.AppendUvarint(nil, m.raft.CommitIndex())
}

// stampedCommit returns the commit index that the newest entries carry, or 0.
func (m *member) stampedCommit() uint64 {
	const depth = 16 // only commands have stamps, and none from an earlier release
	last := m.raft.LastIndex()
	for i := last; i > 0 && last-i < depth; i-- {
		var entry raft.Log
		if m.logs.GetLog(i, &entry) != nil {
			break
		}
		if index, n := binary.Uvarint(entry.Extensions); n > 0 && index < i {
			return index
		}
	}
	return 0
}

// loadMemo runs after Raft has started and before any peer is accepted. It fails if the member has stopped at a fork before.
func (m *member) loadMemo() error {
	var r memo
	p, err := m.logs.Get([]byte(memoKey))
	if err != nil && !raftlog.NotFound(err) {
		return err
	}
	if len(p) > 0 && !m.lone() {
		if r, err = decodeMemo(p); err != nil {
			return fmt.Errorf("the record of committed entries: %w", err)
		}
	}
	if cluster := m.store.current.Load().cluster; cluster != 0 && cluster != r.cluster {
		r = memo{}
	}
	if r.forkedAt != 0 {
		return m.forkError(r.forkedAt, r.committed)
	}
	m.record.saved = r
	m.record.cluster.Store(r.cluster)
	m.record.known.Store(&r.committed)
	for _, p := range r.found {
		m.peers.Learn(transport.Peer{Name: p.Name}, p.Addr)
	}
	if !m.lone() {
		m.noteCommitted(m.stampedCommit())
	}
	return nil
}

// knownCluster returns the cluster's ID as far as it is committed, also before a restarted member has applied its log; 0 if it is unknown.
func (m *member) knownCluster() uint64 {
	return cmp.Or(m.store.current.Load().cluster, m.record.cluster.Load())
}

// committed returns the lineage that this member knows to be committed.
func (m *member) committed() lineage { return m.noteCommitted(m.raft.CommitIndex()) }

// noteBeforeSnapshot extends the lineage while the log can still tell where each term begins. Afterwards that would be a gap, in which no
// member can find a fork.
func (m *member) noteBeforeSnapshot() {
	if m.record.known.Load() != nil && !m.lone() {
		m.committed()
	}
}

// noteCommitted extends the lineage to a committed index and to the newest snapshot. Entries that cannot be read are omitted.
func (m *member) noteCommitted(index uint64) lineage {
	before := m.record.known.Load()
	l := *before
	if len(l) > 0 && index <= l.end().last {
		return l
	}
	list, err := m.snapshots.List()
	if err != nil {
		return l
	}
	var snapshot uint64 // up to it, the log may have entries that were never committed
	if len(list) > 0 {
		snapshot = list[0].Index
		l = l.with(span{term: list[0].Term, first: snapshot, last: snapshot})
	}
	for l.end().last < index {
		next, err := m.readSpan(l.end().last+1, index)
		if err != nil {
			break
		}
		l = l.with(next)
		if end := &l[len(l)-1]; end.sum == 0 && end.first >= snapshot && end.first < end.last {
			end.sum = m.commandSum(end.first + 1) // with has returned a copy
		}
	}
	if hasFailed(m.failure()) { // a failed disk returns bogus entries
		return *before
	}
	for ; l.end().last > before.end().last; before = m.record.known.Load() {
		if m.record.known.CompareAndSwap(before, &l) {
			return l
		}
	}
	return *before
}

// readSpan returns the entries of one term that begin at first and end at last or before.
func (m *member) readSpan(first, last uint64) (s span, err error) {
	termAt := func(index uint64) uint64 {
		var entry raft.Log
		err = cmp.Or(err, m.logs.GetLog(index, &entry))
		return entry.Term
	}
	s = span{term: termAt(first), first: first, last: last}
	if termAt(last) != s.term {
		s.last = first + uint64(sort.Search(int(last-first), func(i int) bool { return termAt(first+1+uint64(i)) != s.term }))
	}
	return s, err
}

// commandSum returns span.sum for an entry.
func (m *member) commandSum(index uint64) uint64 {
	var entry raft.Log
	if m.logs.GetLog(index, &entry) != nil || entry.Type != raft.LogCommand {
		return 0
	}
	return uint64(crc32.ChecksumIEEE(entry.Data))
}

// keepMemo saves the memo while the member runs.
func (m *member) keepMemo() {
	var previous uint64
	for m.failure() == nil {
		select {
		case <-time.After(monitorIdle):
		case <-m.background.Done():
			return
		}
		last := m.committed().end().last
		m.saveMemo(last == previous)
		previous = last
	}
}

// saveMemo writes the memo if it has changed. Unless exact is set, more entries of the same term do not count as a change.
func (m *member) saveMemo(exact bool) {
	m.record.saving <- struct{}{}
	defer func() { <-m.record.saving }()
	old := &m.record.saved
	r := memo{cluster: m.knownCluster(), committed: m.committed(), forkedAt: m.record.forkedAt.Load(), found: m.displaced()}
	unchanged := r.cluster == old.cluster && r.forkedAt == old.forkedAt && slices.Equal(r.found, old.found) &&
		r.committed.end().term == old.committed.end().term && (!exact || r.committed.end() == old.committed.end())
	if unchanged {
		return
	}
	if m.logs.Set([]byte(memoKey), r.encode()) == nil { // a failure stops the member
		*old = r
	}
}

// stopAtFork stops this member, now and at each later start, because the cluster's entries differ from its own from an index on.
func (m *member) stopAtFork(index uint64) error {
	if m.record.forkedAt.CompareAndSwap(0, index) {
		m.record.cluster.Store(cmp.Or(m.knownCluster(), m.clusterID()))
		m.saveMemo(true)
	}
	err := m.forkError(index, m.committed())
	m.fail(err)
	return err
}

func (m *member) forkError(index uint64, committed lineage) error {
	return fmt.Errorf("%w: member %q has entries up to %d that were committed, and the cluster has replaced them from entry %d on: "+
		"another member has lost data, such as by a return to an earlier copy of its directory. This directory is kept as it is, and may "+
		"have the only copy of acknowledged writes. Either recover the cluster from it (Recover), which discards what the others have "+
		"written since, or remove this member and add a new one with an empty directory", ErrDiverged, m.self, committed.end().last, index)
}

// screen implements transport.Config.Screen.
func (m *member) screen(request any) error {
	if m.record.forkedAt.Load() != 0 {
		return ErrDiverged
	}
	switch r := request.(type) {
	case *raft.RequestPreVoteRequest:
		return m.screenVote(ballot{candidate: string(r.ID), lastTerm: r.LastLogTerm, lastIndex: r.LastLogIndex})
	case *raft.RequestVoteRequest:
		return m.screenVote(ballot{candidate: string(r.ID), term: r.Term, lastTerm: r.LastLogTerm, lastIndex: r.LastLogIndex})
	case *raft.AppendEntriesRequest:
		if err := m.screenEntries(r); err != nil {
			return err
		}
		if err := m.staleLog.prepare(m, r); err != nil {
			return err
		}
		return m.screenSpace(r.Entries)
	case *raft.InstallSnapshotRequest:
		return m.screenSnapshot(r)
	}
	return nil
}

// screenEntries stops this member before a leader replaces committed entries.
func (m *member) screenEntries(r *raft.AppendEntriesRequest) error {
	if len(r.Entries) == 0 || r.Entries[0].Index > max(m.raft.CommitIndex(), m.record.known.Load().end().last) {
		return nil
	}
	committed := m.committed()
	if r.Term < m.raft.CurrentTerm() { // a former leader need not have what was committed later, and Raft rejects it
		return nil
	}
	for _, entry := range r.Entries {
		if index := committed.fork(entryOf(entry.Term, entry.Index)); index != 0 {
			return m.stopAtFork(index)
		}
	}
	return nil
}

// screenSnapshot stops this member before it installs a snapshot that lacks committed entries. The snapshot only identifies its last entry,
// so the leader is asked for its lineage.
func (m *member) screenSnapshot(r *raft.InstallSnapshotRequest) error {
	committed := m.committed()
	if len(committed) == 0 || r.Term < m.raft.CurrentTerm() {
		return nil
	}
	if index := committed.fork(entryOf(r.LastLogTerm, r.LastLogIndex)); index != 0 {
		return m.stopAtFork(index)
	}
	leader, err := m.peers.Find(func(p transport.Peer) bool { return p.Name == string(r.ID) })
	if err != nil { // it has joined while this member was away
		return nil
	}
	theirs := m.introductionOf(leader.Name)
	if theirs == nil { // it may have moved while this member was away, and then the snapshot has its new address
		theirs = m.introductionAt(leader.Name, string(r.Addr))
	}
	if theirs == nil {
		return errors.New("cannot connect to the leader to compare its snapshot with the entries that this member has committed")
	}
	if index := committed.fork(theirs.committed); index != 0 && theirs.cluster == m.knownCluster() {
		return m.stopAtFork(index)
	}
	return nil
}
