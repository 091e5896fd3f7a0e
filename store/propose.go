package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/raftlog"
	"github.com/keelson-dev/keelson/store/internal/transport"
)

func (m *member) submit(cmd command) proposal {
	if refused := m.failure(); refused != nil {
		return proposal{err: refused}
	}
	w := &m.waiting
	w.Lock()
	if w.closed {
		w.Unlock()
		return proposal{err: ErrClosed}
	}
	w.number++
	cmd.session, cmd.seq, cmd.ack = m.session, w.number, w.number
	if len(w.all) > 0 {
		cmd.ack = w.all[0].first
	}
	p := w.queue.add(&cmd, m.store.cfg.MaxBatchBytes, func() *batch {
		b := newBatch(m.memory(), m.stride)
		b.first = cmd.seq
		w.all = append(w.all, b)
		return b
	})
	w.Unlock()
	if p.at == 0 { // otherwise who came first has done it
		m.nudge()
	}
	return p
}

// memory returns what the next entry is packed into. The caller holds the lock.
func (m *member) memory() []byte {
	w := &m.waiting
	last := len(w.spare) - 1
	if last < 0 {
		return room(w.size)
	}
	spare := w.spare[last]
	w.spare = w.spare[:last]
	return spare
}

// ran is called by the state machine of a lone store when a batch has run. The disk has a copy of its entry, and Raft has no
// use for it any more, unless it was given it again.
func (m *member) ran(b *batch) {
	w := &m.waiting
	w.Lock()
	defer w.Unlock()
	if m.lone() && !b.repeated && cap(b.entry) <= raftlog.SpareBytes && len(w.spare) < 2 {
		w.spare = append(w.spare, b.entry)
	}
}

// find returns the place in all of the batch that begins with a number, or where it would be. The caller holds the
// lock.
func (m *member) find(first uint64) (at int, found bool) {
	return slices.BinarySearchFunc(m.waiting.all, first, func(b *batch, first uint64) int { return cmp.Compare(b.first, first) })
}

// remove takes a batch out of all, and reports whether it was there: then it is for the caller to finish it. The
// caller holds the lock.
func (m *member) remove(b *batch) bool {
	at, found := m.find(b.first)
	if found = found && m.waiting.all[at] == b; found {
		m.waiting.all = slices.Delete(m.waiting.all, at, at+1)
	}
	return found
}

// owned is called by the state machine, which is about to run an entry.
func (m *member) owned(first *command, count int) *batch {
	if first.session != m.session {
		return nil
	}
	m.waiting.Lock()
	at, found := m.find(first.seq)
	if !found {
		m.waiting.Unlock()
		return nil // it has run before
	}
	b := m.waiting.all[at]
	m.remove(b)
	m.waiting.Unlock()
	if count != b.count {
		b.fail(fmt.Errorf("%w: %d of %d commands have run", ErrUnknownOutcome, count, b.count))
		return nil
	}
	b.pass()
	return b
}

// moving is called by the state machine when it has something to run: it is committed, and the followers need not wait
// until this member has run it.
func (m *member) moving() {
	if m.leaderTerm.Load() == 0 {
		return
	}
	select {
	case m.hurry <- struct{}{}:
	default:
	}
}

// onRestored is called by the state machine. What the snapshot has run of this member's commands has an outcome that
// nobody can tell any more.
func (m *member) onRestored(st *state) {
	m.staleLog.unchecked.Store(true)
	var lost []*batch
	m.waiting.Lock()
	m.waiting.all = slices.DeleteFunc(m.waiting.all, func(b *batch) bool {
		ran := b.sealed && st.ran(m.session, b.first)
		if ran {
			lost = append(lost, b)
		}
		return ran
	})
	m.waiting.Unlock()
	for _, b := range lost {
		b.fail(fmt.Errorf("%w: this member fell behind and was sent a snapshot", ErrUnknownOutcome))
	}
	m.progress.fire()
}

// propose is the loop that carries proposals to the leader, one batch at a time: what queues up meanwhile is the next. It is
// the next one's turn while the last one runs here.
func (m *member) propose() {
	defer close(m.done)
	defer m.stop()
	defer m.entering.Wait()
	for {
		runtime.Gosched() // who is about to propose comes along: an entry costs the same for one as for many
		turn := m.turn.next()
		b := m.batch()
		if refused := m.failure(); refused != nil {
			m.refuse(refused)
			return
		}
		if b == nil {
			<-m.work
			continue
		}
		err := m.carry(b, turn)
		switch {
		case err == nil || b.runs():
			continue
		case errors.Is(err, transport.ErrStranger):
			m.drop(b, fmt.Errorf("%w: %w", ErrUnknownOutcome, err))
			continue
		case errors.Is(err, errNoSpace): // to repeat it would hold up the deletions behind it
			outcome := ErrQuota
			if b.repeated {
				outcome = ErrUnknownOutcome
			}
			m.drop(b, fmt.Errorf("%w: %w", outcome, err))
			continue
		}
		m.again(b)
		_ = m.pause(m.background, turn) // its end is found at the top
	}
}

// batch takes what waits, and completes it.
func (m *member) batch() *batch {
	m.waiting.Lock()
	defer m.waiting.Unlock()
	for {
		b := m.waiting.queue.next()
		if b == nil {
			return nil
		}
		if at, found := m.find(b.first); !found || m.waiting.all[at] != b {
			continue // it has an outcome by now
		}
		if int(b.abandoned.Load()) == b.count { // nobody waits for it
			m.remove(b)
			continue
		}
		b.seal()
		m.waiting.size = len(b.entry)
		return b
	}
}

// again puts back what has no outcome, as it is: its numbers tell the state machine when it comes twice.
func (m *member) again(b *batch) {
	m.waiting.Lock()
	defer m.waiting.Unlock()
	b.repeated = true
	m.waiting.queue = slices.Insert(m.waiting.queue, 0, b)
}

// drop ends proposals that the leader will not take.
func (m *member) drop(b *batch, err error) {
	m.waiting.Lock()
	mine := m.remove(b)
	m.waiting.Unlock()
	if mine {
		b.fail(err)
	}
}

// refuse ends all proposals when the member closes or has failed.
func (m *member) refuse(err error) {
	m.waiting.Lock()
	all := m.waiting.all
	m.waiting.all, m.waiting.queue, m.waiting.closed = nil, nil, true
	m.waiting.Unlock()
	for _, b := range all {
		if b.sealed {
			b.fail(fmt.Errorf("%w: %w", ErrUnknownOutcome, err))
		} else {
			b.fail(err)
		}
	}
}

// carry brings an entry to the leader. Nil means that it is committed.
func (m *member) carry(b *batch, turn <-chan struct{}) error {
	_, leader := m.raft.LeaderWithID()
	switch leader {
	case "":
		return ErrNotLeader
	case m.self:
		if !m.fits(len(b.entry)) {
			return errNoSpace
		}
		return m.enter(func() error {
			future := m.raft.ApplyLog(raft.Log{Data: b.entry, Extensions: m.commitStamp()}, 0)
			if b.begins(turn) {
				return nil
			}
			return future.Error()
		})
	}
	applied := m.store.current.Load().applied
	content := append(binary.BigEndian.AppendUint64(nil, applied), b.entry...)
	answer, err := m.callLeader(leader, callPropose, content, b.running)
	if err != nil {
		return err
	}
	if slices.Equal(answer, []byte{proposalDoesNotFit}) {
		return errNoSpace
	}
	if len(answer) == 0 || answer[0] != 0 {
		return ErrNotLeader
	}
	m.notices.take(string(leader), answer[1:])
	return nil
}

// callLeader is a call that ends early, with errTurn, when somebody else leads, or when over is closed.
func (m *member) callLeader(leader raft.ServerID, kind byte, content []byte, over <-chan struct{}) ([]byte, error) {
	turn := m.turn.next()
	if _, now := m.raft.LeaderWithID(); now != leader {
		return nil, ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(m.background, callTimeout)
	defer cancel()
	return m.peers.To(string(leader)).CallUntil(ctx, turn, over, kind, content)
}
