package transport

import (
	"sync"

	"github.com/hashicorp/raft"
)

// progress records how much of the leader's log each follower has acknowledged. Raft knows that too, but does not tell.
type progress struct {
	mu      sync.Mutex
	term    uint64
	matched map[raft.ServerID]uint64 // in that term
}

// note records a request that a follower has accepted.
func (p *progress) note(id raft.ServerID, req *raft.AppendEntriesRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if req.Term > p.term {
		p.term, p.matched = req.Term, map[raft.ServerID]uint64{}
	}
	if req.Term == p.term { // a heartbeat names no entry, and so changes nothing
		p.matched[id] = max(p.matched[id], req.PrevLogEntry+uint64(len(req.Entries)))
	}
}

// Matched returns the index up to which a follower is known to have the log of this member, as the leader of a term.
func (t *Raft) Matched(id raft.ServerID, term uint64) uint64 {
	t.progress.mu.Lock()
	defer t.progress.mu.Unlock()
	if term != t.progress.term {
		return 0
	}
	return t.progress.matched[id]
}
