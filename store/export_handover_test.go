package store

import (
	"context"
	"encoding/binary"
	"errors"
)

// RefuseEntries makes a member pass no entry to Raft, as a transfer that never ends would.
func (s *Store) RefuseEntries() { s.engine.(*member).intake.closed.Store(true) }

// Campaign has a follower start an election behind the leader's back.
func (s *Store) Campaign(ctx context.Context) error {
	m := s.engine.(*member)
	_, leader := m.raft.LeaderWithID()
	if !m.serveTakeover(ctx, string(leader), binary.BigEndian.AppendUint64(nil, m.raft.CurrentTerm())) {
		return errors.New("it did not start an election")
	}
	return nil
}
