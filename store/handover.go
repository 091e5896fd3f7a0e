package store

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// Causes of a handover, as the metric labels them.
const (
	causeUnreachable = "unreachable"
	causeSlowDisk    = "slow_disk"
	causeStalled     = "stalled"
)

const (
	// muchFaster is how many times faster than the leader's a disk must be to justify an election.
	muchFaster = 4
	// maxHandoverBackoff bounds the pause between attempts. Writes wait while a transfer is in progress.
	maxHandoverBackoff = 30 * time.Second
	// diskTestKey is the key in the log store that a test of the disk writes. Nothing reads it.
	diskTestKey = "DiskTest"
)

// electorate is a leader's view of the voters when it considers a handover. Its methods are pure.
//
// Leadership cannot bounce while the faults stay the same: it moves from an unreachable member only to one that is connected to more
// voters, and from a slow member only to one that is neither slow nor unreachable.
type electorate struct {
	leader string
	size   int          // the number of voters
	voters vitalsByName // those of them with recent vitals
	// stalled means that the leader has been unable to apply a write for stalledAfter. Leadership then moves to any voter that could.
	stalled bool
	lagging []string // the voters that lack entries of the leader, which therefore would not vote for them
}

func (m *member) electorate() electorate {
	e := electorate{leader: string(m.self), voters: vitalsByName{}}
	all := m.allVitals()
	for _, s := range m.configuration().Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		e.size++
		if m.transport.Matched(s.ID, m.raft.CurrentTerm()) < m.raft.LastIndex() {
			e.lagging = append(e.lagging, string(s.ID))
		}
		h, _ := m.monitor.last(string(s.ID))
		if v, found := all[string(s.ID)]; found && !h.diverged {
			e.voters[string(s.ID)] = v
		}
	}
	return e
}

// unreachable reports whether at least two voters cannot connect to a member. A single voter may be at fault itself.
func (e electorate) unreachable(name string) bool { return len(e.voters.unreachableFrom(name)) >= 2 }

func (e electorate) impaired(name string) bool {
	return e.voters[name].disk.slow || e.unreachable(name)
}

// fault returns why the leader should hand over, as a label and as a log message. Both are empty if it should not.
func (e electorate) fault() (cause, reason string) {
	switch disk := e.voters[e.leader].disk; {
	case e.unreachable(e.leader):
		return causeUnreachable, strings.Join(e.voters.unreachableFrom(e.leader), ", ") + " cannot connect to it"
	case disk.slow:
		return causeSlowDisk, fmt.Sprintf("its disk takes %v for a write", disk.latency.Round(time.Millisecond))
	case e.stalled:
		return causeStalled, "it has been unable to apply a write for " + stalledAfter.String()
	}
	return "", ""
}

// replaced reports whether a newer term has begun. A leader that waits for its disk learns that from Raft only afterwards.
func (e electorate) replaced() bool {
	for _, v := range e.voters {
		if v.term > e.voters[e.leader].term {
			return true
		}
	}
	return false
}

// supporters returns a voter and those with which it has connections in both directions.
func (e electorate) supporters(name string) []string {
	names := []string{name}
	for _, other := range e.voters[name].reaches {
		if slices.Contains(e.voters[other].reaches, name) {
			names = append(names, other)
		}
	}
	return names
}

// fast reports whether a disk with a latency is fast, and much faster than the leader's.
func (e electorate) fast(latency time.Duration) bool {
	return latency < min(slowWrite, e.voters[e.leader].disk.latency/muchFaster)
}

// successor returns the best voter that can win an election and does not have the leader's fault; "" if there is none.
func (e electorate) successor(cause string) string {
	leader := e.voters[e.leader]
	slow := func(name string) bool { return !e.fast(e.voters[name].disk.latency) }
	for _, name := range e.ranked() {
		v, supporters := e.voters[name], e.supporters(name)
		better := len(supporters) > len(e.supporters(e.leader))
		switch cause {
		case causeSlowDisk: // a quorum that includes a slow disk would commit no faster, and might never elect anyone
			better = !slow(name) && !e.unreachable(name)
			supporters = slices.DeleteFunc(supporters, slow)
		case causeStalled: // no leader can commit with followers whose disks hang
			better = !e.impaired(name)
			supporters = slices.DeleteFunc(supporters, func(voter string) bool {
				return e.impaired(voter) || (voter == e.leader && slices.Contains(e.lagging, name))
			})
		}
		if better && 2*len(supporters) > e.size && behind(v.applied, leader.applied) <= caughtUp {
			return name
		}
	}
	return ""
}

// ranked returns the followers, the best candidate first.
func (e electorate) ranked() []string {
	names := slices.DeleteFunc(slices.Collect(maps.Keys(e.voters)), func(name string) bool { return name == e.leader })
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(
			cmp.Compare(bit(e.impaired(a), 1), bit(e.impaired(b), 1)),
			cmp.Compare(len(e.supporters(b)), len(e.supporters(a))),
			cmp.Compare(e.voters[b].applied, e.voters[a].applied),
			cmp.Compare(a, b),
		)
	})
	return names
}

// leaderWatchdog hands over the leadership of a member that is unreachable, has a slow disk, or applies no writes for any other reason.
// Raft notices none of these, because the leader's heartbeats use connections that it opened, and wait for neither its disk nor its
// entries. It belongs to one goroutine.
type leaderWatchdog struct {
	*member
	slowDisk bool     // as last logged
	blocked  []string // as last logged
	stuck    string   // the cause for which it last logged that there is no successor
	retryAt  time.Time
	backoff  time.Duration
	applied  uint64   // at the last check
	noop     proposal // see exerciseDisks
	stall    stall
}

func (w *leaderWatchdog) run() {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for w.failure() == nil {
		turn := w.turn.next()
		w.logChanges()
		if w.raft.State() == raft.Leader { // not term, which a slow leader takes long to set
			w.check()
		}
		select {
		case <-ticker.C:
			w.exerciseDisks()
			w.watchProgress()
		case <-turn:
		case <-w.background.Done():
			return
		}
	}
}

func (w *leaderWatchdog) logChanges() {
	logger, own := w.store.cfg.Logger.Sugar(), w.ownVitals()
	switch {
	case own.disk.slow && !w.slowDisk:
		logger.Warnf("the disk of member %q is slow: a write takes %v", w.self, own.disk.latency.Round(time.Millisecond))
	case !own.disk.slow && w.slowDisk:
		logger.Infof("the disk of member %q is no longer slow", w.self)
	}
	for _, name := range own.blocked {
		if !slices.Contains(w.blocked, name) {
			logger.Warnf("member %q is running, but %q cannot connect to it: check its address, and the firewalls between them", name, w.self)
		}
	}
	w.slowDisk, w.blocked = own.disk.slow, own.blocked
}

// exerciseDisks makes an idle cluster write while a disk is suspect, so that the suspicion is confirmed or cleared. Otherwise an idle
// cluster writes nothing.
func (w *leaderWatchdog) exerciseDisks() {
	before := w.applied
	if w.applied = w.store.current.Load().applied; w.applied != before || w.term() == 0 || !w.noop.over() {
		return
	}
	for _, v := range w.allVitals() {
		if v.disk.suspect() {
			w.noop = w.submit(command{kind: commandForget}) // no member has the empty name
			return
		}
	}
}

func (w *leaderWatchdog) check() {
	e := w.electorate()
	e.stalled = w.stall.length >= stalledAfter
	cause, reason := e.fault()
	if cause == "" {
		w.stuck, w.backoff = "", 0
		return
	}
	if time.Now().Before(w.retryAt) || e.replaced() {
		return
	}
	successor := e.successor(cause)
	if successor != "" && cause == causeSlowDisk {
		successor = w.testDisks(e).successor(cause)
	}
	logger := w.store.cfg.Logger.Sugar()
	if successor == "" {
		if w.stuck != cause {
			logger.Warnf("member %q remains the leader although %s: no other voter would do better", w.self, reason)
		}
		w.stuck = cause
		return
	}
	logger.Warnf("member %q hands over leadership to %q because %s", w.self, successor, reason)
	var err error
	if own := e.voters[e.leader]; own.disk.slow || e.stalled { // it cannot wait for its entries to be replicated
		err = w.requestTakeover(w.background, successor, own.term)
	} else {
		err = w.transferTo(raft.ServerID(successor))
	}
	if err != nil {
		logger.Warnf("leadership could not be handed over to %q: %v", successor, err)
		w.backoff = min(2*w.backoff+pollInterval, maxHandoverBackoff)
	} else {
		w.store.metrics.handedOver(cause)
		w.backoff = 0
	}
	w.stuck, w.retryAt = "", time.Now().Add(max(w.backoff, vitalsLifetime))
}

// testDisks returns the electorate in which the followers that fail to write quickly now are suspect. Their vitals may not show
// that: while the leader waits for its disk, they get nothing to write.
func (m *member) testDisks(e electorate) electorate {
	ctx, cancel := cancelAfter(m.background, pollInterval)
	defer cancel()
	followers := e.ranked()
	failed := make(chan string, len(followers)) // or "" for one that passed
	for _, name := range followers {
		m.loops.Go(func() {
			response, err := m.peers.To(name).Call(ctx, callTestDisk, nil)
			if err == nil && len(response) == 8 && e.fast(time.Duration(binary.BigEndian.Uint64(response))) {
				name = ""
			}
			failed <- name
		})
	}
	tested := e
	tested.voters = maps.Clone(e.voters)
	for range followers {
		if name := <-failed; name != "" {
			v := tested.voters[name]
			v.disk.latency = max(v.disk.latency, slowWrite)
			tested.voters[name] = v
		}
	}
	return tested
}

// serveDiskTest responds to callTestDisk with the duration of a write. It does not queue tests behind one that hangs.
func (m *member) serveDiskTest() (response []byte, ok bool) {
	if !m.monitor.testing.CompareAndSwap(false, true) {
		return nil, false
	}
	defer m.monitor.testing.Store(false)
	began := time.Now()
	err := m.logs.SetUint64([]byte(diskTestKey), uint64(began.UnixNano()))
	return binary.BigEndian.AppendUint64(nil, uint64(time.Since(began))), err == nil && m.failure() == nil
}
