package proctree

import (
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// How often a tree lists its processes while nothing is stopping: to record them, and as PID 1 to reap them.
const (
	watchInterval = 30 * time.Second
	reapInterval  = time.Second
)

// Tree is the processes of one run of a unit.
type Tree struct {
	host *Host
	cfg  Config

	gone       context.Context // canceled when Close is done with the processes; nil until the tree is opened
	setGone    context.CancelFunc
	background sync.WaitGroup

	locked chan struct{} // guards the fields below
	record
	path      string // of the record; empty if there is none
	commands  []*command
	lingering []*command // those whose jobs have outlived Run
	members   map[identity]*member
	updated   time.Time // members was accurate at this time
	empty     bool      // no process was found, and none was started since
	deadline  time.Time // the end of the unit's grace period; zero until it begins
	closed    bool
	oomKills  int64 // those that were reported
}

// Unit identifies the unit of a tree.
type Unit struct {
	UID  string `json:"uid"`
	Name string `json:"name"` // for messages
}

// Config describes a tree.
type Config struct {
	Unit Unit

	// Grace is the time between SIGTERM and SIGKILL, and GraceAfterCrash the same for a recovered tree. 0 means none.
	Grace, GraceAfterCrash time.Duration

	// Tethered has the processes killed as soon as this process dies. A command does not start if that cannot be arranged.
	Tethered bool

	// Survived is called once for each process that outlives SIGKILL. It must not block. It may be nil.
	Survived func(processes string)

	// Unrecorded is called with the reason if the record cannot be written. The tree works without one, but cannot be recovered. It may be
	// nil.
	Unrecorded func(error)

	// OOMKilled is called with the number of further processes that the kernel has killed for lack of memory. Those are counted only if the
	// tree has a cgroup with the memory controller. It must not block. It may be nil.
	OOMKilled func(count int64)

	// Abandon is closed when the tree should stop waiting for processes that outlive SIGKILL. Nil means never.
	Abandon <-chan struct{}
}

// member records what was done to a process.
type member struct {
	terminated bool
	cleanup    bool // it appeared after an ancestor was terminated
	killed     time.Time
	reported   bool
}

// NewTree returns a tree without processes.
func (h *Host) NewTree(cfg Config) *Tree {
	return &Tree{host: h, cfg: cfg, locked: make(chan struct{}, 1), members: map[identity]*member{}}
}

// lock is not a mutex, because it is held across system calls.
func (t *Tree) lock() (unlock func()) {
	t.locked <- struct{}{}
	return func() { <-t.locked }
}

// prepare writes the record and creates the cgroup, before the first command starts. A full or read-only disk stops no command: a unit
// must still restart, and exec may be the way to repair the machine.
func (t *Tree) prepare() {
	self := t.host.self()
	t.record = record{ID: rand.Text(), Unit: t.cfg.Unit, Grace: t.cfg.GraceAfterCrash, Owner: self, Since: self.Start}
	if t.host.dir != "" && self.Space != "" {
		path := filepath.Join(t.host.dir, t.ID)
		t.Cgroup = t.host.cgroup().child(cgroupPrefix + t.ID)
		if err := t.create(path); err == nil {
			t.path = path
		} else if t.cfg.Unrecorded != nil {
			t.cfg.Unrecorded(err)
		}
		if !t.host.createCgroup(t.Cgroup) {
			t.Cgroup = ""
		}
	}
	t.open()
}

func (t *Tree) open() {
	t.gone, t.setGone = context.WithCancel(context.Background())
	if t.host.dir != "" {
		t.host.trees.Store(t, nil)
	}
	if t.host.dir != "" && t.Owner.Space != "" {
		t.background.Go(t.watch)
	}
	if !t.deadline.IsZero() {
		t.enforce()
	}
}

// watch keeps the record current for processes that have lost their mark, such as by setting their title.
func (t *Tree) watch() {
	for began := time.Now(); ; {
		interval := t.host.listingInterval(time.Since(began))
		if !rungroup.Sleep(t.gone, interval-time.Duration(time.Now().UnixNano())%interval) { // all trees together, to share a snapshot
			return
		}
		after := time.Now().Add(-interval / 2)
		unlock := t.lock()
		if after.Before(t.updated) {
			after = t.updated
		}
		if !t.empty {
			t.refresh(t.host.snapshot(after, min(t.Since, t.host.self().Start)))
		}
		_ = t.tether() // it replaces a watchdog that has died, or the next round does
		t.reportOOMKills()
		unlock()
	}
}

// reportOOMKills needs the lock.
func (t *Tree) reportOOMKills() {
	if kills := t.Cgroup.oomKills(); kills > t.oomKills && t.cfg.OOMKilled != nil {
		t.cfg.OOMKilled(kills - t.oomKills)
		t.oomKills = kills
	}
}

// listingInterval is short for a young tree, because daemons detach soon after their start.
func (h *Host) listingInterval(age time.Duration) time.Duration {
	switch {
	case os.Getpid() == 1:
		return reapInterval
	case h.Stretch == nil || age < h.Stretch(watchInterval):
		return watchInterval
	}
	return h.Stretch(watchInterval)
}

// Linger calls f in a goroutine if the tree may still have processes, and reports whether it does. The context is canceled when they
// have gone, and Close waits for f.
func (t *Tree) Linger(f func(gone context.Context)) bool {
	defer t.lock()()
	if t.gone == nil || t.gone.Err() != nil || t.empty {
		return false
	}
	t.background.Go(func() { f(t.gone) })
	return true
}

// refresh returns the living members, by PID. It remembers them, and reaps the dead.
func (t *Tree) refresh(s *snapshot) map[int]process {
	found := s.family(t.roots(s), t.Owner.Session)
	if self, ok := found[os.Getpid()]; ok { // the agent was started by one of the units of its predecessor
		for pid := range s.family([]process{self}, t.Owner.Session) {
			delete(found, pid)
		}
		t.Cgroup = ""
	}
	t.reap(s, found)
	members, sessions := map[identity]*member{}, map[int]bool{}
	var known []identity
	for _, p := range oldestFirst(found) {
		if p.zombie {
			delete(found, p.PID)
			continue
		}
		if members[p.identity] = t.members[p.identity]; members[p.identity] == nil {
			parent := members[found[p.parent].identity]
			members[p.identity] = &member{cleanup: parent != nil && (parent.terminated || parent.cleanup)}
		}
		if !sessions[p.session] {
			sessions[p.session], known = true, append(known, p.identity)
		}
	}
	t.members, t.updated = members, s.taken
	t.empty = len(found) == 0 && !s.failed && !s.incomplete && !t.Cgroup.populated()
	if len(known) > 0 && !slices.Equal(known, t.Known) {
		t.Known = known
		t.save()
	}
	return found
}

// roots returns the processes that belong to the tree for a reason of their own.
func (t *Tree) roots(s *snapshot) []process {
	// A session that is older than the tree was only handed the mark, as a job server is handed its client's environment.
	roots := slices.DeleteFunc(slices.Clone(s.byMark[t.ID]), func(p process) bool {
		return monotonicStarts && p.session != t.Owner.Session && s.began[p.session] < t.Since
	})
	for _, pid := range t.Cgroup.pids() {
		if p, ok := inspect(pid); ok {
			roots = append(roots, p)
		}
	}
	for id := range t.members {
		if p, ok := s.byPID[id.PID]; ok && p.identity == id {
			roots = append(roots, p)
		}
	}
	for _, c := range slices.Concat(t.commands, t.lingering) {
		roots = append(roots, c.roots(s, t.Owner.Session)...)
	}
	// The sessions of a recovered tree were not watched. A session that has lost its leader could be a later one with the same number.
	for _, l := range t.Leaders {
		if len(t.commands) == 0 && (s.byPID[l.PID].identity == l.identity || pidsUniqueSince(l.Forks)) {
			roots = append(roots, s.ledBy(l.identity, t.Owner.Session)...)
		}
	}
	return roots
}

// reap collects the orphans that have become this process's children. A child that the application has started is in this process's
// session, or leads its own.
func (t *Tree) reap(s *snapshot, found map[int]process) {
	self := t.host.self()
	for _, p := range s.byParent[self.PID] {
		if !p.zombie || slices.ContainsFunc(t.commands, func(c *command) bool { return c.PID == p.PID }) {
			continue
		}
		_, ours := found[p.PID]
		inForeignSession := p.session > 0 && p.session != p.PID && p.session != self.Session
		if ours || inForeignSession || t.Cgroup.had(p.PID) {
			p.reap()
		}
	}
}

func (t *Tree) save() {
	if t.path != "" {
		t.update(t.path)
	}
	_ = t.tether() // watch tries again
}

// tether tells the watchdog how to find the processes of a tethered tree. It needs the lock.
func (t *Tree) tether() error {
	if !t.cfg.Tethered || t.gone.Err() != nil {
		return nil
	}
	return t.host.watchdog.guard(t)
}
