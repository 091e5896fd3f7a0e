package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

// quorumWait is how long a decision waits for a leader election to end.
const quorumWait = 10 * time.Second

// slowDisk is the one Problem that does not prevent a removal: a cluster on slow disks must be able to replace them.
const slowDisk = "its disk is slow"

const catchingUp = "it is catching up"

// ErrNotFound means that no member has the given name.
var ErrNotFound = errors.New("no such member")

// Member has the fields of controlplane.Member, and is the status of the API's Member objects.
type Member struct {
	Name       string `json:"-"`
	Address    string `json:"address"`
	Release    string `json:"release,omitempty"`
	Voter      bool   `json:"voter"`
	Leader     bool   `json:"leader"`
	Healthy    bool   `json:"healthy"`
	Problem    string `json:"problem,omitempty"`
	Lag        int64  `json:"lag"`
	SafeToStop bool   `json:"safeToStop"`
}

// List asks each member for its state, and sorts them by name.
func List(ctx context.Context, s *store.Store) ([]Member, error) {
	probed, err := s.Probe(ctx)
	if err != nil {
		return nil, err
	}
	all, marked := summarize(withUnreadable(s, probed)), newcomers(ctx, s)
	for i, m := range all {
		all[i].SafeToStop = m.SafeToStop && checkDiscovery(all, m.Name, marked) == nil
	}
	return all, nil
}

func summarize(probed []store.MemberStatus) []Member {
	quorum := slices.ContainsFunc(probed, func(m store.MemberStatus) bool { return m.Leader })
	var all []Member
	for _, p := range probed {
		m := Member{Name: p.Name, Address: p.Addr, Release: p.Release, Voter: p.Voter, Leader: p.Leader, Lag: int64(p.Lag)}
		switch impairment := Impairment(probed, p); {
		case impairment != "" && impairment != slowDisk:
			m.Problem = impairment
		case !p.Known:
			m.Problem = "it does not respond"
		case p.Failure != "":
			m.Problem = p.Failure
		case p.Diverged:
			m.Problem = "its data differ from the leader's"
		case !quorum && impairment == slowDisk:
			m.Problem = slowDisk + ", and there is no quorum"
		case !quorum:
			m.Problem = "there is no quorum"
		case impairment == slowDisk:
			m.Problem = slowDisk
		case p.Lag > 0:
			m.Problem = catchingUp
		case outdated(p):
			m.Problem = outdatedProblem + ": upgrade it"
		}
		if m.Healthy = m.Problem == ""; m.Name == "" {
			m.Name = store.FirstMember
		}
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	for i := range all {
		all[i].SafeToStop = checkQuorum(all, all[i].Name, false) == nil
	}
	return all
}

// Impairment returns why a running member cannot serve well, or "". If only one follower cannot connect to the leader, it is the follower
// that cannot serve; a single broken link between two followers impairs neither.
func Impairment(all []store.MemberStatus, m store.MemberStatus) string {
	var leader store.MemberStatus
	if i := slices.IndexFunc(all, func(m store.MemberStatus) bool { return m.Leader }); i >= 0 {
		leader = all[i]
	}
	witnesses := slices.DeleteFunc(slices.Clone(m.UnreachableFrom), func(name string) bool { return !credible(all, name) })
	switch {
	case len(witnesses) > 1 || slices.Contains(witnesses, leader.Name):
		return strings.Join(witnesses, ", ") + " cannot connect to it"
	case slices.Contains(leader.UnreachableFrom, m.Name):
		return "it cannot connect to the leader"
	case m.SlowDisk > 0:
		return slowDisk
	}
	return ""
}

// credible reports whether a member's failure to connect counts against the other side: it is a voter, and has not failed with most voters.
func credible(all []store.MemberStatus, name string) bool {
	voters, failures, voter := 0, 0, false
	for _, m := range all {
		if !m.Voter {
			continue
		}
		voters++
		voter = voter || m.Name == name
		if slices.Contains(m.UnreachableFrom, name) {
			failures++
		}
	}
	return voter && 2*failures <= voters
}

// checkQuorum returns a Refusal unless the other voters keep a quorum when a member stops or, if removed is set, leaves the cluster.
func checkQuorum(all []Member, name string, removed bool) error {
	voters, healthy := 0, 0
	var problems []string
	for _, m := range all {
		if !m.Voter || (m.Name == name && removed) {
			continue
		}
		switch voters++; {
		case m.Name == name:
		case m.Healthy, removed && m.Problem == slowDisk:
			healthy++
		default:
			problems = append(problems, fmt.Sprintf("; %s: %s", m.Name, m.Problem))
		}
	}
	switch {
	case !slices.ContainsFunc(all, func(m Member) bool { return m.Name == name }):
		var names []string
		for _, m := range all {
			names = append(names, m.Name)
		}
		return fmt.Errorf("%w: %q, want one of %s", ErrNotFound, name, strings.Join(names, ", "))
	case voters == 0:
		return refusef("%s is the only voter", name)
	case 2*healthy <= voters:
		return refusef("the cluster would have no quorum without %s: it takes %d of %d voters, and %d would be healthy%s",
			name, voters/2+1, voters, healthy, strings.Join(problems, ""))
	}
	return nil
}

// Check returns a Refusal unless the cluster keeps its quorum when a member stops or is removed. It returns another error while
// agents and nodes may know no other member.
func Check(ctx context.Context, s *store.Store, name string, removed bool) error {
	waiting, cancel := context.WithTimeout(ctx, quorumWait)
	defer cancel()
	_, _ = s.Revision(waiting) // List reports the problem
	all, err := List(ctx, s)
	if err != nil {
		return err
	}
	if err := checkQuorum(all, name, removed); err != nil {
		return err
	}
	return checkDiscovery(all, name, newcomers(ctx, s))
}

// Remove removes a member if the others keep their quorum. The store's leader decides that, together with the change. Check comes first
// because it fails without a quorum instead of waiting. Remove waits until agents and nodes know another member. No replica can take the
// member's place afterwards; see Readmit.
func Remove(ctx context.Context, s *store.Store, name string) error {
	err := Check(ctx, s, name, true)
	for errors.Is(err, errUndiscovered) && rungroup.Sleep(ctx, time.Second) {
		err = Check(ctx, s, name, true)
	}
	if err != nil {
		return err
	}

	address, err := exclude(ctx, s, name)
	if err != nil {
		return err
	}
	removed, err := s.RemoveMemberIfPresent(ctx, name)
	switch {
	case name == s.Name() && errors.Is(err, store.ErrNotMember):
		return nil
	case errors.Is(err, store.ErrMember):
		return errors.Join(Refusal(err.Error()), Readmit(ctx, s, address))
	case err == nil && !removed:
		return fmt.Errorf("%w: %q was just removed by another request", ErrNotFound, name)
	}
	for err == nil && name != s.Name() { // a follower learns of it a moment later
		var status store.Status
		if status, err = s.Status(ctx); status.Failure != nil || !slices.ContainsFunc(status.Members, named(name)) {
			break
		}
		rungroup.Sleep(ctx, 20*time.Millisecond)
	}
	return err
}

// AwaitVote waits until the store's own member is a voter.
func AwaitVote(ctx context.Context, s *store.Store) error {
	for {
		status, err := s.Status(ctx)
		if err = errors.Join(err, status.Failure); err != nil {
			return err
		}
		if i := slices.IndexFunc(status.Members, named(s.Name())); i >= 0 && status.Members[i].Voter {
			return nil
		}
		rungroup.Sleep(ctx, 50*time.Millisecond)
	}
}

func named(name string) func(store.MemberStatus) bool {
	return func(m store.MemberStatus) bool { return m.Name == name }
}
