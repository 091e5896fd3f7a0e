package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/transport"
)

// rollCallTimeout is how long the leader waits for members to show that they can vote.
const rollCallTimeout = 2 * time.Second

var (
	errNoResponse = errors.New("it does not respond")
	errCatchingUp = errors.New("it is catching up")
)

// checkQuorum is the leader's check before a change: a quorum of the next configuration's voters must show, after this call began,
// that they run and have caught up. lost, unless it is empty, is a voter that the change cuts off. The caller is inside
// withConfiguration, so no other change can invalidate the result.
func (m *member) checkQuorum(next []raft.Server, lost raft.ServerID) error {
	var asked []raft.ServerID
	voters := 0
	for _, s := range next {
		if s.Suffrage != raft.Voter {
			continue
		}
		if voters++; s.ID != lost {
			asked = append(asked, s.ID)
		}
	}
	if voters == 0 {
		return errors.New("it is the only voter")
	}
	quorum := voters/2 + 1
	if fit, problems := m.rollCall(asked, quorum); fit < quorum {
		summary := fmt.Sprintf("it takes %d of %d voters, and %d would be healthy", quorum, voters, fit)
		return errors.New(strings.Join(append([]string{summary}, problems...), "; "))
	}
	return nil
}

// rollCall counts the members that are fit to vote, up to the wanted number. If there are fewer, it returns the problems of the others.
func (m *member) rollCall(members []raft.ServerID, wanted int) (fit int, problems []string) {
	ctx, cancel := cancelAfter(m.background, rollCallTimeout)
	defer cancel()
	target := m.store.current.Load().applied
	results := make(chan error, len(members))
	for _, id := range members {
		m.loops.Go(func() {
			err := m.awaitFit(ctx, id, target)
			if err != nil {
				err = fmt.Errorf("%s: %w", id, err)
			}
			results <- err
		})
	}
	for range members {
		if err := <-results; err != nil {
			problems = append(problems, err.Error())
		} else if fit++; fit == wanted {
			return fit, nil
		}
	}
	slices.Sort(problems)
	return fit, problems
}

// awaitFit polls a member until it is fit to vote, and returns why it is not if ctx is done first.
func (m *member) awaitFit(ctx context.Context, id raft.ServerID, target uint64) error {
	if id == m.self {
		return nil
	}
	if h, _ := m.monitor.last(string(id)); h.diverged {
		return errors.New("its data differ from the leader's")
	}
	problem := errNoResponse
	for {
		response, err := m.peers.To(string(id)).Call(ctx, callTell, nil) // without a table, it only reports
		if said, decodeErr := decodeReport(response); err == nil && decodeErr == nil {
			if said.failure != "" {
				return errors.New(said.failure)
			}
			if behind(said.applied, target) <= caughtUp {
				return nil
			}
			problem = errCatchingUp
		}
		if m.pause(ctx, nil) != nil || m.term() == 0 {
			return problem
		}
	}
}

// removeServer is the leader's part of a removal. With an address, it removes only a learner at that address that does not respond.
func (m *member) removeServer(servers []raft.Server, p Peer) error {
	term := m.term()
	at := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == p.Name })
	if at < 0 {
		return errUnchanged
	}
	s := servers[at]
	switch {
	case len(servers) == 1:
		return fmt.Errorf("%w: it is the only member", ErrMember)
	case p.Addr != "":
		if s.Suffrage == raft.Voter || string(s.Address) != p.Addr || m.responds(s.ID) {
			return fmt.Errorf("%w: %q at %s is a voter, has moved or is running", ErrMember, s.ID, s.Address)
		}
	case s.Suffrage == raft.Voter:
		if err := m.checkQuorum(slices.Delete(slices.Clone(servers), at, at+1), ""); err != nil {
			return fmt.Errorf("%w: the cluster would have no quorum without %s: %w", ErrMember, s.ID, err)
		}
	}
	if err := m.stillLeads(term); err != nil {
		return err
	}
	if s.ID == m.self { // a leader that leaves hands over first; its successor checks again, and removes it
		return cmp.Or(m.transfer(), errNotApplied)
	}
	err := m.reconfigure(func() raft.IndexFuture { return m.raft.RemoveServer(s.ID, 0, memberTimeout) })
	m.monitor.nudge()
	return err
}

// responds reports whether a member is running, however far behind it is.
func (m *member) responds(id raft.ServerID) bool {
	ctx, cancel := context.WithTimeout(m.background, rollCallTimeout)
	defer cancel()
	response, err := m.peers.To(string(id)).Call(ctx, callTell, nil)
	if err != nil {
		return false
	}
	said, err := decodeReport(response)
	return err != nil || said.failure == "" // one that is still starting sends no report
}

// checkMove is the leader's check before it changes a member's address. Raft uses a new address at once, so a wrong one for a voter
// that the quorum needs could never be taken back.
func (m *member) checkMove(servers []raft.Server, s raft.Server, addr string) error {
	if s.Suffrage != raft.Voter || s.ID == m.self {
		return nil
	}
	term := m.term()
	if without := m.checkQuorum(servers, s.ID); without != nil {
		ctx, cancel := context.WithTimeout(m.background, callTimeout)
		defer cancel()
		if err := m.peers.Greet(ctx, transport.Peer{Name: string(s.ID), Addr: addr}); err != nil {
			return fmt.Errorf("%w: %s is not reachable at %s (%v), and the cluster would have no quorum without it: %w",
				ErrMember, s.ID, addr, err.Error(), without)
		}
	}
	return m.stillLeads(term)
}

// stillLeads returns errNotApplied unless this member has led since a check began. Another leader may have changed the configuration.
func (m *member) stillLeads(term uint64) error {
	if term == 0 || m.term() != term {
		return errNotApplied
	}
	return nil
}

// promote gives a learner its vote, unless it was removed, moved or stopped since the caller saw it. Adding a running voter never costs an
// existing quorum, but adding a stopped one may.
func (m *member) promote(learner raft.Server) error {
	return m.withConfiguration(func(servers []raft.Server) error {
		term := m.term()
		if !slices.Contains(servers, learner) {
			return nil
		}
		if fit, problems := m.rollCall([]raft.ServerID{learner.ID}, 1); fit == 0 {
			return errors.New(problems[0])
		}
		if err := m.stillLeads(term); err != nil {
			return err
		}
		return m.reconfigure(func() raft.IndexFuture { return m.raft.AddVoter(learner.ID, learner.Address, 0, memberTimeout) })
	})
}
