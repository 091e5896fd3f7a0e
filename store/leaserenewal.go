package store

import (
	"context"
	"encoding/binary"
	"slices"
	"time"
)

// leaseRemaining returns the time that a lease has left by the leader's clock, after renewing it if renew is set.
// It reports false if the leader is unreachable, does not know the lease, or has decided that it expired.
func (s *Store) leaseRemaining(ctx context.Context, id int64, renew bool) (time.Duration, bool) {
	if ctx.Err() != nil {
		return 0, false
	}
	m, replicated := s.engine.(*member)
	var remaining time.Duration
	switch leads := !replicated || m.term() != 0; {
	case renew && leads:
		remaining = s.renewHere(ctx, id)[0]
	case renew:
		remaining = m.renewAtLeader(ctx, id)
	case leads:
		return s.leaseRemainingHere(id)
	default:
		if response, ok := m.askLeader(callLeaseRemaining, binary.BigEndian.AppendUint64(nil, uint64(id)), ctx.Done()); ok {
			return time.Duration(binary.BigEndian.Uint64(response)), true
		}
	}
	return remaining, remaining > 0
}

// askLeader sends the IDs of leases to the leader, and returns a duration for each.
func (m *member) askLeader(call byte, ids []byte, canceled <-chan struct{}) (durations []byte, ok bool) {
	_, leader := m.raft.LeaderWithID()
	if leader == "" || leader == m.self || m.failure() != nil {
		return nil, false
	}
	durations, err := m.callLeader(leader, call, ids, canceled)
	return durations, err == nil && len(durations) == len(ids)
}

// renewHere renews leases on the leader. It returns the TTL of each lease, or 0 if it has not renewed it. A renewal counts only if a quorum
// confirms the leadership afterwards: any later leader is then elected after the renewal, and gives the lease enough time.
func (s *Store) renewHere(ctx context.Context, ids ...int64) []time.Duration {
	ttls, term := make([]time.Duration, len(ids)), s.engine.term()
	if term == 0 {
		return ttls
	}
	renewed := make([]bool, len(ids))
	for i, id := range ids { // first, so that a slow disk lets none of these expire
		renewed[i] = !s.needsLog(id, term) && s.leaseKeeper.renew(id)
	}
	logged := s.logRenewals(ctx, term, ids)
	for i, id := range ids {
		ttls[i] = logged[id]
	}
	if !slices.Contains(renewed, true) || s.engine.readable(ctx) != nil {
		return ttls
	}
	leases := s.current.Load().leases
	if s.engine.term() != term {
		return ttls
	}
	for i, id := range ids {
		if rec, found := leases.Get(leaseRecord{id: id}); found && renewed[i] {
			ttls[i] = rec.ttl
		}
	}
	return ttls
}

// needsLog is leaseAges.needsLog, except that a store in memory has no later leader.
func (s *Store) needsLog(id int64, term uint64) bool {
	_, replicated := s.engine.(*member)
	return replicated && s.leaseAges.needsLog(id, term)
}

// logRenewals renews, through the log, those leases that need it, and returns their times to live.
func (s *Store) logRenewals(ctx context.Context, term uint64, ids []int64) map[int64]time.Duration {
	proposed, waiting := time.Now(), map[int64]proposal{}
	for _, id := range ids {
		if _, found := waiting[id]; !found && s.needsLog(id, term) {
			waiting[id] = s.engine.submit(command{kind: commandRenew, lease: id})
		}
	}
	if len(waiting) == 0 {
		return nil
	}
	ttls := map[int64]time.Duration{}
	for id, p := range waiting {
		if r, err := p.wait(ctx); err == nil && r.err == nil {
			ttls[id] = r.ttl
			s.leaseAges.openWindow(id, term, proposed)
		}
	}
	return ttls
}

func (s *Store) leaseRemainingHere(id int64) (time.Duration, bool) {
	term := s.engine.term()
	rec, found := s.current.Load().leases.Get(leaseRecord{id: id})
	if term == 0 || !found || s.engine.term() != term {
		return 0, false
	}
	return s.leaseKeeper.remaining(rec, time.Now()), true
}

// serveLease handles another member's leaseRemaining.
func (m *member) serveLease(ctx context.Context, request []byte, renew bool) (response []byte, ok bool) {
	if len(request) == 0 || len(request)%8 != 0 {
		return nil, false
	}
	var ids []int64
	for id := range slices.Chunk(request, 8) {
		ids = append(ids, int64(binary.BigEndian.Uint64(id)))
	}
	if !renew {
		remaining, ok := m.store.leaseRemainingHere(ids[0])
		return binary.BigEndian.AppendUint64(nil, uint64(remaining)), ok
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for _, ttl := range m.store.renewHere(ctx, ids...) {
		response = binary.BigEndian.AppendUint64(response, uint64(ttl))
		ok = ok || ttl > 0
	}
	return response, ok
}
