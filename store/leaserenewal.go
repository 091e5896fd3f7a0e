package store

import (
	"context"
	"encoding/binary"
	"time"
)

// leaseRemaining returns the time that a lease has left by the leader's clock, after renewing it if renew is set. It writes nothing.
// It reports false if the leader is unreachable, is of an earlier release, does not know the lease, or has decided that it expired.
func (s *Store) leaseRemaining(ctx context.Context, id int64, renew bool) (time.Duration, bool) {
	if ctx.Err() != nil {
		return 0, false
	}
	m, replicated := s.engine.(*member)
	if !replicated || m.term() != 0 {
		return s.leaseRemainingHere(ctx, id, renew)
	}
	_, leader := m.raft.LeaderWithID()
	if leader == "" || leader == m.self || m.failure() != nil {
		return 0, false
	}
	call := callLeaseRemaining
	if renew {
		call = callLeaseRenew
	}
	response, err := m.callLeader(leader, call, binary.BigEndian.AppendUint64(nil, uint64(id)), ctx.Done())
	if err != nil || len(response) != 8 {
		return 0, false
	}
	return time.Duration(binary.BigEndian.Uint64(response)), true
}

// leaseRemainingHere is the leader's part. A renewal counts only if a quorum confirms the leadership afterwards: any later leader is
// then elected after the renewal, and gives the lease its full time.
func (s *Store) leaseRemainingHere(ctx context.Context, id int64, renew bool) (time.Duration, bool) {
	term := s.engine.term()
	if term == 0 || renew && (s.hasEarlierMember() || !s.leaseKeeper.renew(id) || s.engine.readable(ctx) != nil) {
		return 0, false
	}
	rec, found := s.current.Load().leases.Get(leaseRecord{id: id})
	switch {
	case !found || s.engine.term() != term:
		return 0, false
	case renew:
		return rec.ttl, true
	}
	return s.leaseKeeper.remaining(rec, time.Now()), true
}

// hasEarlierMember reports whether the leader has heard from a member that needs every renewal in the log.
func (s *Store) hasEarlierMember() bool {
	m, replicated := s.engine.(*member)
	if !replicated {
		return false
	}
	for _, peer := range m.known() {
		if h, found := m.monitor.last(peer.Name); found && h.supported != 0 && !h.renewsInMemory {
			return true
		}
	}
	return false
}

// serveLease handles another member's leaseRemaining.
func (m *member) serveLease(ctx context.Context, request []byte, renew bool) (response []byte, ok bool) {
	if len(request) != 8 {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	remaining, ok := m.store.leaseRemainingHere(ctx, int64(binary.BigEndian.Uint64(request)), renew)
	return binary.BigEndian.AppendUint64(nil, uint64(remaining)), ok
}
