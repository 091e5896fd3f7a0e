package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/encoding"
	"github.com/keelson-dev/keelson/store/internal/transport"
)

// Changes of membership.
const (
	memberAdd      byte = 1
	memberRemove   byte = 2
	memberTransfer byte = 3
	memberUpdate   byte = 4
	memberSync     byte = 5 // changes nothing, and waits for the changes before it
	memberAnnounce byte = 6 // memberUpdate for a member's own address at its start, which the leader may improve on (see move)
)

const (
	// caughtUp is how many commands a member may be behind to be made a voter.
	caughtUp       = 500
	monitorIdle    = time.Second
	monitorJoining = 100 * time.Millisecond
	memberTimeout  = 10 * time.Second
)

// MemberStatus is one member of a cluster, in Status.
type MemberStatus struct {
	Peer
	// Voter says that the member counts for majorities; one that is joining does not yet. Leader says that it leads.
	Voter, Leader bool
	// ID is MemberID of its name.
	ID uint64
	// Version is the newest version of the formats that it can be with, ClientURLs are where it serves clients; 0 and
	// none until it has opened for the first time and told.
	Version    int
	ClientURLs []string
	// Known says that the rest was heard from the member within the last seconds: by the leader, which tells it to the
	// others every second.
	Known bool
	// Applied is the number of commands the member has run, Lag how many the leader then had run more. The Lag of a member that has
	// stopped or does not respond is at least 1, within two seconds.
	Applied, Lag uint64
	// Silence is how long the member has not responded to the leader. It is 0 if the member responded to the last request, and in the
	// Status of other members than the leader.
	Silence time.Duration
	// Release is the member's release of Keelson: a tag or a commit. Only Probe sets it.
	Release string
	// Diverged says that the member's hash differed from the leader's at the same command: one of the two has data
	// that are wrong, see ErrDiverged.
	Diverged bool
	// Failure says why the member has stopped, if it has: a failed disk, say.
	Failure string
	// SlowDisk is how long a write to the member's log takes, if most have taken over 250 ms for three seconds. Otherwise it is 0.
	SlowDisk time.Duration
	// UnreachableFrom are the members that hear from this voter but have been unable to connect to it for four seconds, as when a
	// firewall closes its port.
	UnreachableFrom []string
}

// AddMember has a new member join, by way of whichever member it is called on. The new one begins without a vote,
// gets what the others have, and is made a voter when it has caught up. Open it with Config.Join, before or after.
// Its name must never have been another member's: Raft's safety depends on what a member remembers. It fails with
// ErrMember, or when ctx ends.
func (s *Store) AddMember(ctx context.Context, p Peer) error {
	_, err := s.AddMemberIfAbsent(ctx, p)
	return err
}

// RemoveMember removes a member, which may be the one that leads, or is broken, or this one. Close it afterwards; its
// files are of no use any more. To replace a member, add the new one, wait for its vote, and remove the old one. If the new one
// needs the same address, remove the old one first.
//
// The leader makes one change at a time. It rejects the removal of a voter with ErrMember unless a quorum of the remaining voters
// respond within two seconds and have caught up.
func (s *Store) RemoveMember(ctx context.Context, name string) error {
	_, err := s.RemoveMemberIfPresent(ctx, name)
	return err
}

// TransferLeadership has another voter lead; an empty name leaves the choice to the one that leads now. Writes wait only once that voter
// has caught up, and for at most two seconds.
//
// It fails with ErrMember if there is no such voter, if the voter does not respond within two seconds or does not take over, and
// after 30 seconds without a leader or with a voter that is still catching up.
func (s *Store) TransferLeadership(ctx context.Context, name string) error {
	const op = "transfer leadership"
	bounded, cancel := context.WithTimeout(ctx, transferPatience)
	defer cancel()
	_, err := s.changeMember(bounded, op, memberTransfer, Peer{Name: name})
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		err = fmt.Errorf("%w: for %v, no member has led or the voter has not caught up", ErrMember, transferPatience)
		return &Error{Op: op, Key: name, Err: err}
	}
	return err
}

// UpdateMember tells the members that one of them is at another address now. A member that is opened with another
// address for itself in Config.Peers than it had does so by itself; this is for when that can't be, such as when the
// others refuse or can't be reached from there.
//
// It fails with ErrMember if the quorum depends on the member, and it cannot be reached.
func (s *Store) UpdateMember(ctx context.Context, p Peer) error {
	_, err := s.changeMember(ctx, "update member", memberUpdate, p)
	return err
}

func (s *Store) changeMember(ctx context.Context, op string, kind byte, p Peer) (changed bool, err error) {
	m, ok := s.engine.(*member)
	if !ok || m.lone() {
		return false, &Error{Op: op, Key: p.Name, Err: fmt.Errorf("%w: the store has no name, and so can have no other members", ErrMember)}
	}
	switch err := m.change(ctx, kind, p); {
	case err == nil || errors.Is(err, errUnchanged):
		return err == nil, nil
	case ctx.Err() != nil:
		return false, ctx.Err()
	default:
		return false, &Error{Op: op, Key: p.Name, Err: err}
	}
}

// change asks the leader, again and again as leaders come and go. All changes can be repeated.
func (m *member) change(ctx context.Context, kind byte, p Peer) error {
	content := append(encoding.AppendBytes([]byte{kind}, []byte(p.Name)), p.Addr...)
	maybeApplied := false // by an earlier attempt
	for {
		turn := m.turn.next()
		if err := m.failure(); err != nil {
			return err
		}
		var err error
		done := make(chan struct{})
		if !m.spawn(func() { err = m.changeOnce(kind, p, content); close(done) }) {
			return ErrClosed
		}
		select {
		case <-done:
		case <-ctx.Done():
			return ctx.Err()
		}
		if errors.Is(err, errUnchanged) && maybeApplied {
			return nil
		}
		if err == nil || errors.Is(err, errUnchanged) || errors.Is(err, ErrMember) || errors.Is(err, transport.ErrStranger) {
			return err
		}
		maybeApplied = maybeApplied || !errors.Is(err, errNotApplied)
		if err := m.pause(ctx, turn); err != nil {
			return err
		}
	}
}

// pause waits a moment, or until another member leads.
func (m *member) pause(ctx context.Context, turn <-chan struct{}) error {
	timer := time.NewTimer(retryDelay)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-turn:
	case <-m.background.Done():
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (m *member) changeOnce(kind byte, p Peer, content []byte) error {
	_, leader := m.raft.LeaderWithID()
	switch leader {
	case "":
		return errNotApplied
	case m.self:
		return m.changeHere(kind, p)
	}
	answer, err := m.sendChange(leader, content)
	switch {
	case err != nil && kind == memberRemove && p.Name == string(leader): // a leader never removes itself
		return errors.Join(err, errNotApplied)
	case err != nil:
		return err
	case len(answer) == 0:
		return ErrNotLeader
	case answer[0] == changeDone && len(answer) == 1:
		return nil
	case answer[0] == changeDone && kind == memberSync:
		return m.awaitNotice(leader, answer[2:])
	case answer[0] == changeDone:
		return errUnchanged
	case answer[0] == changeRejected:
		return fmt.Errorf("%w: %s", ErrMember, strings.TrimPrefix(string(answer[1:]), ErrMember.Error()+": "))
	case answer[0] == changeNotApplied:
		return errNotApplied
	default:
		return ErrNotLeader
	}
}

// changeHere is the leader's part.
func (m *member) changeHere(kind byte, p Peer) error {
	return m.withConfiguration(func(servers []raft.Server) error { return m.changeServers(servers, kind, p) })
}

func (m *member) changeServers(servers []raft.Server, kind byte, p Peer) error {
	at := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == p.Name })
	id := raft.ServerID(p.Name)
	switch kind {
	case memberSync:
		return errUnchanged
	case memberAdd:
		switch {
		case p.Name == "" || p.Addr == "" || len(p.Name) > 255:
			return fmt.Errorf("%w: a member needs a name of up to 255 bytes and an address", ErrMember)
		case at >= 0 && string(servers[at].Address) == p.Addr:
			return errUnchanged
		case at >= 0:
			return fmt.Errorf("%w: there is a member of this name at %s", ErrMember, servers[at].Address)
		case len(servers) >= MaxMembers:
			return fmt.Errorf("%w: there are %d members, and more are not allowed", ErrMember, len(servers))
		case slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.Address) == p.Addr }):
			return fmt.Errorf("%w: another member is at %s: remove that member first, or use another address", ErrMember, p.Addr)
		}
		m.monitor.forget(p.Name)
		err := m.reconfigure(func() raft.IndexFuture {
			return m.raft.AddNonvoter(id, raft.ServerAddress(p.Addr), 0, memberTimeout)
		})
		m.monitor.nudge()
		return err
	case memberUpdate:
		switch {
		case p.Addr == "":
			return fmt.Errorf("%w: a member needs an address", ErrMember)
		case at < 0:
			return fmt.Errorf("%w: it is no member", ErrMember)
		case string(servers[at].Address) == p.Addr:
			return errUnchanged
		case slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.Address) == p.Addr }):
			return fmt.Errorf("%w: another member is at %s", ErrMember, p.Addr)
		}
		if err := m.checkMove(servers, servers[at], p.Addr); err != nil {
			return err
		}
		return m.enter(func() error {
			if servers[at].Suffrage == raft.Voter {
				return m.raft.AddVoter(id, raft.ServerAddress(p.Addr), 0, memberTimeout).Error()
			}
			return m.raft.AddNonvoter(id, raft.ServerAddress(p.Addr), 0, memberTimeout).Error()
		})
	case memberRemove:
		return m.removeServer(servers, p)
	case memberTransfer:
		switch {
		case p.Name == "":
			return m.transfer()
		case id == m.self:
			return errUnchanged
		case at < 0 || servers[at].Suffrage != raft.Voter:
			return fmt.Errorf("%w: it is no voter", ErrMember)
		}
		if err := m.awaitRunning(id); err != nil {
			return err
		}
		return m.transferTo(id)
	default:
		return fmt.Errorf("%w: unknown change %d", ErrMember, kind)
	}
}

// status implements engine.
func (m *member) status(status *Status) {
	m.durable.status(status)
	if m.lone() {
		return
	}
	status.Name = string(m.self)
	_, leader := m.raft.LeaderWithID()
	status.LeaderName = string(leader)
	v := m.store.current.Load()
	self := tableRow{name: status.Name, known: true, applied: status.Applied}
	if failure := m.failure(); failure != nil {
		self.failure = failure.Error()
	}
	rows, vitals := m.rows(self), m.allVitals()
	for _, s := range m.configuration().Servers {
		member := MemberStatus{
			Peer:  Peer{string(s.ID), string(s.Address)},
			Voter: s.Suffrage == raft.Voter, Leader: s.ID == leader, ID: MemberID(string(s.ID)),
		}
		about, _ := v.about(member.Name)
		member.Version, member.ClientURLs = int(about.version), slices.Clone(about.urls)
		row := rows[member.Name]
		member.Known, member.Applied, member.Lag, member.Diverged = row.known, row.applied, row.lag, row.diverged
		member.Failure, member.UnreachableFrom = row.failure, vitals.unreachableFrom(member.Name)
		if disk := vitals[member.Name].disk; disk.slow {
			member.SlowDisk = disk.latency.Round(time.Millisecond)
		}
		if status.Leader {
			member.Silence = m.monitor.silence(member.Name)
		}
		if !member.Known || member.Failure != "" {
			member.Lag = max(1, member.Lag, behind(member.Applied, status.Applied))
		}
		status.Members = append(status.Members, member)
	}
}
