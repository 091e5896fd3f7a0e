package proctree

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	killTimeout     = 5 * time.Second // after which a process counts as having survived SIGKILL; freeing much memory takes seconds
	listingTimeout  = time.Second     // after the grace period, after which a canceled command is killed without a snapshot
	maxPollInterval = 50 * time.Millisecond
)

// ErrAbandoned means that processes have survived SIGKILL, and that Config.Abandon is closed. The tree's record stays.
var ErrAbandoned = errors.New("processes have survived SIGKILL")

// scope selects the members that are to stop. It is called with the tree locked.
type scope func(s *snapshot, members map[int]process) map[int]process

// stopping is the stop of one command, or of the unit.
type stopping struct {
	scope    scope
	command  *command // nil for the unit
	kept     bool     // the command's process group is not to stop
	deadline time.Time
}

// Stop begins the unit's grace period, and does not wait. All processes get SIGTERM, except those of commands whose contexts are not
// canceled: with such a command, the application stops the unit in its own way. All get SIGKILL at the end of the period.
func (t *Tree) Stop() { t.StopBy(time.Now().Add(t.cfg.Grace)) }

// StopBy is Stop for a grace period that has begun earlier.
func (t *Tree) StopBy(deadline time.Time) {
	defer t.lock()()
	if !t.deadline.IsZero() {
		return
	}
	t.deadline = deadline
	if t.gone != nil {
		t.enforce()
	}
}

// enforce stops the unit's processes in the background. Close returns the error.
func (t *Tree) enforce() {
	deadline := t.deadline
	t.background.Go(func() {
		if t.stop(stopping{scope: t.unspared}) == nil && rungroup.Sleep(t.gone, time.Until(deadline)) {
			_ = t.stop(stopping{scope: t.unspared})
		}
	})
}

// Close stops all processes within the grace period that Stop has begun, or else a new one. It returns when they have gone, or with
// [ErrAbandoned].
func (t *Tree) Close() error {
	unlock := t.lock()
	t.closed = true
	if t.deadline.IsZero() {
		t.deadline = time.Now().Add(t.cfg.Grace)
	}
	unlock()
	if t.gone == nil {
		return nil
	}
	err := t.stop(stopping{scope: t.unspared})
	unlock = t.lock()
	t.setGone()
	unlock()
	t.background.Wait()
	t.host.trees.Delete(t)
	defer t.lock()()
	t.reportOOMKills()
	t.closeEmptyJobs()
	if t.cfg.Tethered {
		t.host.watchdog.release(t)
	}
	if err == nil {
		t.Cgroup.remove()
		_ = os.Remove(t.path) // there may be none, and a stale record finds nothing
	}
	return err
}

func (t *Tree) killNow() {
	unlock := t.lock()
	t.closed, t.deadline = true, time.Now()
	unlock()
	t.signal(stopping{scope: t.unspared, deadline: time.Now()})
}

// expired reports whether the unit's grace period is over.
func (t *Tree) expired() bool { return !t.deadline.IsZero() && !time.Now().Before(t.deadline) }

// unspared is the scope of the unit.
func (t *Tree) unspared(s *snapshot, members map[int]process) map[int]process {
	var spared []process
	for _, c := range t.commands {
		wanted := !t.closed && c.ctx.Err() == nil
		if wanted && (c.late || !t.expired()) {
			spared = append(spared, c.roots(s, t.Owner.Session)...)
		}
	}
	selected := maps.Clone(members)
	for pid := range s.family(spared, t.Owner.Session) {
		delete(selected, pid)
	}
	return selected
}

// stop returns when no process is left in a scope.
func (t *Tree) stop(st stopping) error {
	st.deadline = time.Now().Add(t.cfg.Grace)
	for interval := time.Millisecond; ; {
		r := t.signal(st)
		if r.done {
			return nil
		}
		if len(r.survivors) > 0 && t.cfg.Survived != nil {
			t.cfg.Survived(strings.Join(r.survivors, ", "))
		}
		if r.stuck && rungroup.IsClosed(t.cfg.Abandon) {
			return fmt.Errorf("%w: %v", ErrAbandoned, r.pending)
		}
		// Looking at the known processes is much cheaper than a snapshot.
		for changed := false; !changed; interval = min(2*interval, maxPollInterval) {
			missed := pause(min(interval, time.Until(r.next)))
			st.deadline, r.next = st.deadline.Add(-missed), r.next.Add(-missed)
			changed = len(r.pending) == 0 || !time.Now().Before(r.next) || slices.ContainsFunc(r.pending, process.gone)
		}
	}
}

// pause sleeps in real time, and returns how much of it the clock has missed. The clock of a synctest bubble stands still while a
// command is waited for or its output is read.
func pause(d time.Duration) (missed time.Duration) {
	if d <= 0 {
		return 0
	}
	before := time.Now()
	sleep(d)
	if time.Since(before) > 0 {
		return 0
	}
	return d
}

func (p process) gone() bool { return !p.alive() }

// round is the result of signaling a scope once.
type round struct {
	done      bool
	pending   []process
	next      time.Time // when to signal again, unless a process exits before
	survivors []string  // that were not reported yet
	stuck     bool      // all of pending have survived SIGKILL
}

func (t *Tree) signal(st stopping) (r round) {
	defer t.lock()()
	if t.empty {
		return round{done: true}
	}
	s := t.host.snapshot(time.Now(), t.Since)
	if s.failed { // for lack of file descriptors, for example
		return round{next: time.Now().Add(time.Second)}
	}
	members := t.refresh(s)
	r.pending, r.next = oldestFirst(st.scope(s, members)), st.deadline
	treeExpiresFirst := !t.deadline.IsZero() && t.deadline.Before(r.next)
	if treeExpiresFirst && (st.command == nil || !st.command.late) {
		r.next = t.deadline
	}
	// The cgroup may have processes that are too short-lived to be listed.
	r.done = len(r.pending) == 0 && (st.command != nil || !t.closed || !t.Cgroup.populated())
	overdue := !time.Now().Before(r.next)
	// So may a process group, which the kernel signals atomically. Its number is taken while it has a member.
	if c := st.command; c != nil && !st.kept && !s.replaced(c.identity) {
		mayHaveMissed := r.done && s.incomplete
		if mayHaveMissed || (overdue && len(c.group(s, members)) > 0) {
			c.signalGroup(syscall.SIGKILL)
		}
	}
	switch {
	case r.done:
	case overdue:
		if t.expired() {
			t.Cgroup.kill()
		}
		t.kill(&r)
	default:
		t.terminate(r.pending, members)
	}
	return r
}

func (t *Tree) terminate(processes []process, members map[int]process) {
	processes = slices.DeleteFunc(slices.Clone(processes), func(p process) bool {
		_, hasParent := members[p.parent]
		m := t.members[p.identity]
		return m.terminated || (m.cleanup && hasParent)
	})
	for _, p := range processes { // first, because the kernel hangs up a stopped process group when its parent exits
		p.resume()
	}
	for _, p := range processes {
		t.members[p.identity].terminated = true
		p.signal(syscall.SIGTERM)
		if slices.ContainsFunc(t.commands, func(c *command) bool { return c.hangup && c.identity == p.identity }) {
			p.signal(syscall.SIGHUP)
		}
	}
}

func (t *Tree) kill(r *round) {
	r.next, r.stuck = time.Now().Add(time.Second), len(r.pending) > 0
	for _, p := range r.pending {
		p.signal(syscall.SIGKILL)
		switch m := t.members[p.identity]; {
		case m.killed.IsZero():
			m.killed, r.stuck = time.Now(), false
		case time.Since(m.killed) < killTimeout:
			r.stuck = false
		case !m.reported:
			m.reported, r.survivors = true, append(r.survivors, p.String())
		}
	}
}
