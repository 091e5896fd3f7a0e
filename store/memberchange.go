package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// Outcomes of one attempt to change the membership, in addition to success and ErrMember. After any other error, the
// change may or may not have been applied.
var (
	errUnchanged  = errors.New("the configuration is as requested already")
	errNotApplied = fmt.Errorf("%w: the change was not applied", ErrNotLeader)
)

// The first byte of a response to callMember.
const (
	changeDone       byte = 0 // with errUnchanged, followed by another 0 and a commit notice
	changeFailed     byte = 1
	changeRejected   byte = 2 // followed by the reason
	changeNotApplied byte = 3
)

// Members returns the members of the cluster. Unlike Status it waits for a quorum, and reflects every membership change that was complete
// when it was called, through any member. It may also show a concurrent change that is not committed yet.
func (s *Store) Members(ctx context.Context) ([]MemberStatus, error) {
	if _, err := s.Revision(ctx); err != nil {
		return nil, err
	}
	// A read waits for commands only, and a change of membership is not one. ErrMember means that the store has no name.
	if _, err := s.changeMember(ctx, "list members", memberSync, Peer{}); err != nil && !errors.Is(err, ErrMember) {
		return nil, err
	}
	return s.status().Members, nil
}

// AddMemberIfAbsent is like AddMember, but also reports whether this call added the member. Of repeated or concurrent calls, one reports
// true. A call that was retried with an unknown outcome, because the leader failed or a response was lost, also reports true.
// A call whose context was canceled may still take effect.
func (s *Store) AddMemberIfAbsent(ctx context.Context, p Peer) (added bool, err error) {
	return s.changeMember(ctx, "add member", memberAdd, p)
}

// RemoveMemberIfPresent is like RemoveMember, but also reports whether this call removed the member, as AddMemberIfAbsent does.
func (s *Store) RemoveMemberIfPresent(ctx context.Context, name string) (removed bool, err error) {
	return s.changeMember(ctx, "remove member", memberRemove, Peer{Name: name})
}

// RemoveAbandonedLearner removes a member only if the leader finds it to be a learner at p.Addr that does not respond, and fails with
// ErrMember otherwise, so it is safe against a join that resumes at that moment. It succeeds if there is no such member. The store
// never does this by itself, since a member may be opened long after it was added; MemberStatus.Silence tells how long the leader
// has waited.
func (s *Store) RemoveAbandonedLearner(ctx context.Context, p Peer) error {
	const op = "remove learner"
	if p.Addr == "" {
		return &Error{Op: op, Key: p.Name, Err: fmt.Errorf("%w: the learner's address is required", ErrMember)}
	}
	_, err := s.changeMember(ctx, op, memberRemove, p)
	return err
}

// formerLeaderWait is how long the response to a change may take after its leader has been replaced.
const formerLeaderWait = 500 * time.Millisecond

// sendChange sends a change to the leader. Unlike callLeader it keeps waiting for a moment when leadership moves, because only
// the former leader can tell whether it has applied the change.
func (m *member) sendChange(leader raft.ServerID, content []byte) ([]byte, error) {
	turn := m.turn.next()
	if _, now := m.raft.LeaderWithID(); now != leader {
		return nil, errNotApplied
	}
	ctx, cancel := context.WithTimeout(m.background, memberTimeout)
	defer cancel()
	m.loops.Go(func() {
		select {
		case <-turn:
			defer time.AfterFunc(formerLeaderWait, cancel).Stop()
			<-ctx.Done()
		case <-ctx.Done():
		}
	})
	return m.peers.To(string(leader)).Call(ctx, callMember, content)
}

// withConfiguration runs change on the leader, with a configuration that is committed and that nothing else changes meanwhile.
// Raft checks nothing itself: it adds a server that it is asked to promote or move, and moves one that it is asked to add.
func (m *member) withConfiguration(change func([]raft.Server) error) error {
	select {
	case m.changeLock <- struct{}{}:
	case <-time.After(memberTimeout):
		return errNotApplied
	case <-m.background.Done():
		return errNotApplied
	}
	term, err := m.term(), errNotApplied
	if term != 0 {
		err = change(m.configuration().Servers)
	}
	<-m.changeLock
	if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrEnqueueTimeout) || errors.Is(err, errTransferring) {
		return errNotApplied // these are returned before Raft appends anything
	}
	if errors.Is(err, errUnchanged) || errors.Is(err, ErrMember) {
		// Nothing was committed, so nothing has shown yet that this member still leads and its configuration is the newest.
		ctx, cancel := context.WithTimeout(m.background, callTimeout)
		defer cancel()
		if m.confirm(ctx, term, "", 0) != nil {
			return errNotApplied
		}
	}
	return err
}

// awaitNotice waits until this follower has every entry that a leader's commit notice covers.
func (m *member) awaitNotice(leader raft.ServerID, notice []byte) error {
	if len(notice) != 16 {
		return errNotApplied
	}
	m.notices.take(string(leader), notice)
	index := binary.BigEndian.Uint64(notice[8:])
	ctx, cancel := context.WithTimeout(m.background, callTimeout)
	defer cancel()
	for moved := m.progress.next(); m.raft.CommitIndex() < index; moved = m.progress.next() {
		if m.pause(ctx, moved) != nil {
			return errNotApplied
		}
	}
	return nil
}
