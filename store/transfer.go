package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// A leader transfers leadership by itself, and never calls Raft's LeadershipTransfer. That stops writes before its target has caught up,
// and a second call for a follower that is down can leave the member rejecting entries in all its later terms (hashicorp/raft issue 696,
// in v1.7.3 and v1.8.0).

const (
	// transferStep bounds each step of a transfer. It is Raft's election timeout.
	transferStep = time.Second
	// transferPoll is how often a step checks whether it is complete.
	transferPoll = time.Millisecond
	// transferPatience is how long TransferLeadership keeps trying while no attempt gets as far as to hold up writes.
	transferPatience = 30 * time.Second
)

// transfer hands leadership to the best voter that takes it.
func (m *member) transfer() error {
	// The voters without recent vitals come last: they are down, or have only just started.
	candidates := m.electorate().ranked()
	for _, s := range m.configuration().Servers {
		if s.Suffrage == raft.Voter && s.ID != m.self && !slices.Contains(candidates, string(s.ID)) {
			candidates = append(candidates, string(s.ID))
		}
	}
	if len(candidates) == 0 {
		return fmt.Errorf("%w: there is no other voter", ErrMember)
	}

	var failures []error
	for _, name := range candidates {
		err := m.transferTo(raft.ServerID(name))
		if err == nil || m.term() == 0 {
			return err
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

// awaitRunning rejects a voter that is down. It allows for one that is just starting.
func (m *member) awaitRunning(id raft.ServerID) error {
	ctx, cancel := cancelAfter(m.background, rollCallTimeout)
	defer cancel()
	switch err := m.awaitFit(ctx, id, m.store.current.Load().applied); {
	case err == nil:
		return nil
	case errors.Is(err, errCatchingUp):
		return errNotApplied
	default:
		return fmt.Errorf("%w: %q cannot lead: %w", ErrMember, id, err)
	}
}

// transferTo hands leadership to a voter. It returns errNotApplied if that can be tried again without harm. A failure that has held up
// writes is ErrMember, so that no caller repeats it.
func (m *member) transferTo(id raft.ServerID) error {
	term := m.raft.CurrentTerm() // not m.term: a leader may have to hand over before it has committed anything
	deposed := func() bool { return m.raft.State() != raft.Leader || m.raft.CurrentTerm() != term }
	has := func(index uint64) bool { return m.transport.Matched(id, term) >= index }

	// Writes continue while the voter shows that it keeps up.
	begun := m.raft.LastIndex()
	if !within(m.background, transferStep, func() bool { return has(begun) || deposed() }) || deposed() {
		return fmt.Errorf("%q is catching up: %w", id, errNotApplied)
	}

	// It can win the election only with the whole log, so the log must stop growing.
	if !m.intake.closed.CompareAndSwap(false, true) {
		return errNotApplied
	}
	defer m.intake.closed.Store(false)
	complete := func() bool { return m.intake.pending.Load() == 0 && has(m.raft.LastIndex()) }
	if !within(m.background, transferStep, func() bool { return complete() || deposed() }) {
		return fmt.Errorf("%w: %q has not received the newest entries within %v", ErrMember, id, transferStep)
	}

	// The member stays until the election is over, since its vote may be needed.
	ctx, cancel := cancelAfter(m.background, transferStep)
	defer cancel()
	if err := m.requestTakeover(ctx, string(id), term); err != nil {
		return fmt.Errorf("%w: %q has not taken over: %w", ErrMember, id, err)
	}
	within(ctx, transferStep, func() bool { return deposed() && m.hasLeader() }) // a member that is unreachable never hears the result
	if !deposed() {
		return fmt.Errorf("%w: %q has not started an election within %v", ErrMember, id, transferStep)
	}
	return nil
}

// within polls a condition until it holds, and reports whether that happened in time.
func within(ctx context.Context, limit time.Duration, holds func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for !holds() {
		select {
		case <-time.After(transferPoll):
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// requestTakeover asks a follower to start an election. Entries that only this member has are dropped, as after a crash, and their
// proposers send them again.
func (m *member) requestTakeover(ctx context.Context, name string, term uint64) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	response, err := m.peers.To(name).Call(ctx, callTakeOver, binary.BigEndian.AppendUint64(nil, term))
	if err == nil && !slices.Equal(response, []byte{0}) {
		return errors.New("it follows another leader, or has stopped")
	}
	return err
}

// serveTakeover responds to callTakeOver. Raft does not check who sends TimeoutNow, and a leader that waits for its disk learns late
// that it has been replaced.
func (m *member) serveTakeover(ctx context.Context, from string, content []byte) bool {
	addr, leader := m.raft.LeaderWithID()
	if string(leader) != from || len(content) != 8 || binary.BigEndian.Uint64(content) != m.raft.CurrentTerm() {
		return false
	}
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader), Addr: []byte(addr)}
	_, err := m.transport.Deliver(ctx, &raft.TimeoutNowRequest{RPCHeader: header})
	return err == nil
}
