package store

import (
	"errors"
	"fmt"
)

// ballot is a request for a vote, from this member or another.
type ballot struct {
	candidate           string
	term                uint64 // 0 for a pre-vote
	lastTerm, lastIndex uint64 // of the candidate's log
}

// persistentObjections is how many requests for votes are rejected, without a leader in between, before a warning. A few are normal.
const persistentObjections = 20

var errUninformed = errors.New("this member has just started, and does not vote until it has asked its peers")

// screenVote keeps a member whose directory is a copy or was reverted from harming an election, as far as its peers can tell. Raft
// judges a candidate by the voter's own files alone.
func (m *member) screenVote(b ballot) error {
	committed, cluster := m.record.known.Load(), m.knownCluster()
	d := &m.discovery
	d.mu.Lock()
	if !d.informed {
		d.mu.Unlock()
		return errUninformed
	}
	err := b.check(*committed, cluster, d.met)
	if err != nil {
		d.objections++
	}
	warn, spent := err != nil && d.objections == persistentObjections, d.spentTerm
	d.mu.Unlock()
	if warn {
		m.store.cfg.Logger.Sugar().Warnf("no leader is elected: this member does not vote for %v. If that member is permanently lost, "+
			"restart this one to continue without those entries", err)
	}
	if err == nil && b.term != 0 && b.term <= spent {
		return fmt.Errorf("term %d began before this member started, so it may have forgotten a vote in it", b.term)
	}
	return err
}

// check returns why a candidate must not lead. As long as no member has lost data, it only objects to those that Raft would not elect.
func (b ballot) check(committed lineage, cluster uint64, met map[string]*introduction) error {
	var witness string
	for name, theirs := range met {
		end := theirs.committed.end()
		switch {
		case theirs.stopped, cluster != 0 && theirs.cluster != cluster:
		case committed.fork(theirs.committed) != 0:
			if name == b.candidate {
				return fmt.Errorf("%q, which has committed other entries than this member", name)
			}
		case met[b.candidate] != nil && met[b.candidate].committed.fork(theirs.committed) != 0: // either choice loses entries by now
		case b.lastTerm < end.term, b.lastTerm == end.term && b.lastIndex < end.last:
			witness = max(witness, name)
		}
	}
	if witness != "" {
		return fmt.Errorf("%q, which lacks entries that %q knows to be committed", b.candidate, witness)
	}
	return nil
}

// inform lets this member vote, once it has met these peers. term is its own term before that.
func (m *member) inform(met []encounter, term uint64) {
	d := &m.discovery
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.informed {
		return
	}
	d.informed = true
	for _, e := range met {
		if e.term > term {
			d.spentTerm = max(d.spentTerm, e.term)
		}
	}
}
