package store

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/encoding"
	"github.com/keelson-dev/keelson/store/internal/transport"
)

// The kinds of calls between members, each with its request and response. Their numbers are part of the protocol.
const (
	callPropose     byte = 1 // the proposer's applied count, an entry: 0 if it was committed, and maybe a notice
	callReadIndex   byte = 2 // the caller's term: an applied count, and maybe a notice
	callConfirm     byte = 3 // a term: 0 if it is still current
	noticeCommitted byte = 4 // a term, an index in that term
	callMember      byte = 5 // a membership change: its outcome
	callTell        byte = 6 // a table: a report
	// 7 is callVouch.
	callLeaseRenew     byte = 8 // leases: the time to live of each, or 0
	callLeaseRemaining byte = 9 // a lease: its remaining time

	callVitals   byte = 10 // the caller's vitals: this member's
	callTestDisk byte = 11 // nothing: the duration of a write
	callTakeOver byte = 12 // a term: 0 if this member has started an election

	callIntroduce byte = 20 // an introduction, or nothing: this member's
)

// proposalDoesNotFit is a response to callPropose: the leader's disk has no space for the entry.
const proposalDoesNotFit byte = 2

// cancelAfter limits the wait for calls to other members. Unlike a deadline, a cancellation leaves their connections open.
func cancelAfter(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(limit, cancel)
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// Answer implements handler. It serves a call of another member; the constants above describe each request and response.
func (m *member) Answer(ctx context.Context, from string, kind byte, content []byte) []byte {
	refused := []byte{1}
	// The transport accepts calls before Raft has started.
	m.mu.Lock()
	started := m.raft != nil
	m.mu.Unlock()
	if !started {
		return refused
	}

	// A member that has stopped still serves these two calls, whose responses tell the others that it has.
	if kind == callTell {
		return m.hear(from, content)
	}
	if kind == callIntroduce {
		return m.respondToIntroduction(from, content)
	}
	if m.failure() != nil {
		return refused
	}

	switch kind {
	case callPropose:
		if len(content) < 8 || !m.admits(binary.BigEndian.Uint64(content), content[8:]) {
			return refused
		}
		if !m.fits(len(content[8:])) {
			return []byte{proposalDoesNotFit}
		}
		if m.apply(content[8:]) != nil {
			return refused
		}
		return m.enclose([]byte{0}, from)
	case callReadIndex:
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		// A caller that is in this member's term counts toward the quorum that confirms the leadership.
		known := uint64(0) // no leader has term 0
		if len(content) == 8 {
			known = binary.BigEndian.Uint64(content)
		}
		applied, err := m.readIndex(ctx, raft.ServerID(from), known)
		if err != nil {
			return refused
		}
		return m.enclose(binary.BigEndian.AppendUint64(nil, applied), from)
	case callLeaseRenew, callLeaseRemaining:
		if response, ok := m.serveLease(ctx, content, kind == callLeaseRenew); ok {
			return response
		}
		return refused
	case callConfirm:
		// A leader asks before it serves a read. If a quorum is still in its term, no later leader can have committed anything.
		if len(content) != 8 || binary.BigEndian.Uint64(content) != m.currentTerm() {
			return refused
		}
		return []byte{0}
	case callVitals:
		return m.servePoll(from, content)
	case callTestDisk:
		if response, ok := m.serveDiskTest(); ok {
			return response
		}
		return refused
	case callTakeOver:
		if !m.serveTakeover(ctx, from, content) {
			return refused
		}
		return []byte{0}
	case noticeCommitted:
		m.notices.take(from, content)
		return nil
	case callMember:
		d := encoding.Decoder{Rest: content}
		change, name := d.Byte(), d.Bytes()
		if d.Err != nil {
			return refused
		}

		// A member's announcement of its own address is automatic, so move checks it before it replaces an address that works.
		var err error
		if p := (Peer{string(name), string(d.Rest)}); change == memberAnnounce && p.Name == from {
			err = m.move(p)
		} else {
			err = m.changeHere(change, p)
		}

		// The caller must know whether a failed change can still take effect: only changeFailed leaves that open.
		switch {
		case err == nil:
			return []byte{changeDone}
		case errors.Is(err, errUnchanged):
			// For memberSync, the notice tells the caller how far it has to catch up.
			return m.notice([]byte{changeDone, 0})
		case errors.Is(err, ErrMember):
			return append([]byte{changeRejected}, err.Error()...)
		case errors.Is(err, errNotApplied):
			return []byte{changeNotApplied}
		}
		return []byte{changeFailed}
	case transport.CallVouch:
		if !slices.ContainsFunc(m.known(), func(p transport.Peer) bool { return p.Name == string(content) }) {
			return refused
		}
		return []byte{0}
	default:
		return refused
	}
}

// Quick implements handler.
func (m *member) Quick(kind byte) bool {
	return kind == callConfirm || kind == callTell || kind == callVitals || kind == transport.CallVouch || kind == noticeCommitted
}

// admits validates another member's entry before it is appended to the log: a corrupt entry would stop all members, and a long-delayed one
// may hold commands of a session that has been forgotten.
func (m *member) admits(applied uint64, entry []byte) bool {
	if m.term() == 0 || applied+sessionStale < m.store.current.Load().applied {
		return false
	}
	if len(entry) > 0 && uint64(entry[0]) > m.store.current.Load().version {
		return false // it would be rejected, or this member has yet to apply the version upgrade
	}
	commands, err := decodeEntry(entry)
	var c command
	for _, p := range commands {
		if err == nil {
			err = c.decodeInto(p)
		}
	}
	return err == nil
}
