package store

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// leaderGrace is how long WithLeader tolerates a missing leader: three election timeouts, as in etcd.
const leaderGrace = 3 * time.Second

// Membership is a cluster as one member sees it. A store without a name has the zero Membership.
type Membership struct {
	// Leader is the name of the Raft leader, or empty if this member knows none. Two members can briefly both see themselves here, so
	// use an election of package concurrency for work that must not overlap.
	Leader string
	// Voters count toward the quorum. Learners have been added, and become voters once they have caught up.
	Voters, Learners []Peer
}

// WatchMembership yields the current Membership, and again whenever it changes. Changes in quick succession may be coalesced. It needs no
// quorum. The last value is an error: that of ctx, or the reason why the store has stopped.
func (s *Store) WatchMembership(ctx context.Context) iter.Seq2[Membership, error] {
	return func(yield func(Membership, error) bool) {
		var last *Membership
		for {
			changed := s.membershipChanged.next()
			now := s.membership()
			if err := ctx.Err(); err != nil {
				yield(Membership{}, err)
				return
			}
			if err := s.engine.local(); err != nil {
				yield(Membership{}, &Error{Op: "watch membership", Err: err})
				return
			}
			if last == nil || !now.equal(*last) {
				last = &Membership{Leader: now.Leader, Voters: slices.Clone(now.Voters), Learners: slices.Clone(now.Learners)}
				if !yield(now, nil) {
					return
				}
			}
			select {
			case <-changed:
			case <-time.After(time.Second): // Raft does not announce a configuration that comes with a snapshot or is rolled back
			case <-s.stopped:
			case <-ctx.Done():
			}
		}
	}
}

func (s *Store) membership() Membership {
	m, ok := s.engine.(*member)
	if !ok || m.lone() {
		return Membership{}
	}
	_, leader := m.raft.LeaderWithID()
	now := Membership{Leader: string(leader)}
	for _, server := range m.configuration().Servers {
		peer := Peer{Name: string(server.ID), Addr: string(server.Address)}
		if server.Suffrage == raft.Voter {
			now.Voters = append(now.Voters, peer)
		} else {
			now.Learners = append(now.Learners, peer)
		}
	}
	return now
}

func (m Membership) equal(other Membership) bool {
	return m.Leader == other.Leader && slices.Equal(m.Voters, other.Voters) && slices.Equal(m.Learners, other.Learners)
}

// WithLeader returns a copy of ctx that is canceled with the cause [ErrNoLeader] once this member has known no leader for three seconds,
// which is longer than most elections. It is already canceled if the member knows none now. If the store stops, the cause says why.
// Call cancel to release its resources.
func (s *Store) WithLeader(ctx context.Context) (_ context.Context, cancel context.CancelFunc) {
	ctx, end := context.WithCancelCause(ctx)
	switch err := s.engine.local(); {
	case err != nil:
		end(err)
	case !s.HasLeader():
		end(ErrNoLeader)
	default:
		go func() { end(s.awaitLeaderLoss(ctx)) }()
	}
	return ctx, func() { end(nil) }
}

func (s *Store) awaitLeaderLoss(ctx context.Context) error {
	var expired <-chan time.Time // nil while there is a leader
	for {
		changed := s.membershipChanged.next()
		if s.HasLeader() {
			expired = nil
		} else if expired == nil {
			expired = time.After(leaderGrace)
		}
		select {
		case <-changed:
		case <-expired:
			if !s.HasLeader() { // the signal is late while a new leader commits its first entry
				return ErrNoLeader
			}
			expired = nil
		case <-s.stopped:
			return s.engine.local()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
