package store

import (
	"encoding/binary"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/raftlog"
	"github.com/keelson-dev/keelson/store/internal/transport"
)

// commitNotices is what this member heard last of what is committed.
type commitNotices struct {
	heard, stored signal

	mu          sync.Mutex
	from        string
	term, index uint64
	last        uint64 // the newest entry on this member's disk, or one that was
}

// noticingDisk tells when entries have been written.
type noticingDisk struct {
	raftlog.Disk
	notices *commitNotices
}

func (d *noticingDisk) StoreLog(entry *raft.Log) error { return d.StoreLogs([]*raft.Log{entry}) }

func (d *noticingDisk) StoreLogs(entries []*raft.Log) error {
	if err := d.Disk.StoreLogs(entries); err != nil {
		return err
	}
	d.notices.mu.Lock()
	d.notices.last = entries[len(entries)-1].Index
	d.notices.mu.Unlock()
	d.notices.stored.fire()
	return nil
}

// observers is who sees, at this member, what is committed without asking for it.
type observers struct {
	watchers atomic.Int64
	looked   atomic.Bool // a serializable read has come since none was called
}

func (s *observers) look() {
	if !s.looked.Load() { // else all processors would write to it
		s.looked.Store(true)
	}
}

// none reports whether there was nobody since the last call.
func (s *observers) none() bool { return !s.looked.Swap(false) && s.watchers.Load() == 0 }

// spread tells followers what is committed as soon as it is. Raft does it with the entries that come next, or after
// up to a tenth of a second: too long for who watches on a follower, or reads there. A follower that says that there is
// nobody is told only when it asks for something, with the answer: to wake a process for each write costs a good part of one.
func (m *member) spread() {
	for {
		select {
		case <-m.hurry:
		case <-m.background.Done():
			return
		}
		for _, p := range m.known() {
			if p.Name == string(m.self) || m.unseen(p.Name) {
				continue
			}
			if notice := m.notice(nil); notice != nil {
				m.peers.To(p.Name).Notify(noticeCommitted, notice)
			}
		}
	}
}

// notice appends what is committed to p, unless this member does not lead.
func (m *member) notice(p []byte) []byte {
	index := m.raft.CommitIndex() // before the term: it must not be one that a later leader has committed
	term := m.term()
	if term == 0 {
		return p
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(p, term), index)
}

// unseen reports whether a member has said of itself that nobody there sees what is committed without asking.
func (m *member) unseen(name string) bool {
	h, found := m.monitor.last(name)
	return found && h.unseen
}

// enclose appends a notice to an answer, for a member that gets none by itself.
func (m *member) enclose(answer []byte, to string) []byte {
	if m.unseen(to) {
		return m.notice(answer)
	}
	return answer
}

// take hears the notice that p is, if it is one.
func (n *commitNotices) take(from string, p []byte) {
	if len(p) == 16 {
		n.hear(from, binary.BigEndian.Uint64(p), binary.BigEndian.Uint64(p[8:]))
	}
}

// hear takes a leader's notice in. The newest counts.
func (n *commitNotices) hear(from string, term, index uint64) {
	n.mu.Lock()
	n.from, n.term, n.index = from, term, index
	n.mu.Unlock()
	n.heard.fire()
}

func (n *commitNotices) newest() (from string, term, index uint64, stored bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.from, n.term, n.index, n.last >= n.index
}

// learn gives Raft the leader's notices, each as what it is: a message of Raft's that appends nothing after an entry
// of the leader's own term and says that this one is committed. A notice that is here before its entry waits for it.
func (m *member) learn() {
	for {
		heard := m.notices.heard.next()
		from, term, index, stored := m.notices.newest()
		var entries <-chan struct{} // who waits for nothing is not woken by each write
		if !stored {
			entries = m.notices.stored.next()
			from, term, index, stored = m.notices.newest()
		}
		if stored && m.raft.CommitIndex() < index {
			if sender, err := m.peers.Find(func(p transport.Peer) bool { return p.Name == from }); err == nil {
				if addr, leader := m.raft.LeaderWithID(); string(leader) == from { // to Raft, another address is another leader
					sender.Addr = string(addr)
				}
				header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(sender.Name), Addr: []byte(sender.Addr)}
				_, _ = m.transport.Deliver(m.background, &raft.AppendEntriesRequest{ // Raft's next message tells it too
					RPCHeader: header, Term: term, PrevLogEntry: index, PrevLogTerm: term, LeaderCommitIndex: index,
				})
			}
		}
		select {
		case <-heard:
		case <-entries:
		case <-m.background.Done():
			return
		}
	}
}
