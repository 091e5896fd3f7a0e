package proctree

import (
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/collection/syncmap"
)

// Host is the state that the trees of one agent share.
type Host struct {
	// Stretch returns the interval at which trees that have run for that long list their processes. It may be nil. Set it before any use.
	Stretch func(usual time.Duration) time.Duration

	dir    string
	self   func() owner
	cgroup func() cgroup // the agent's own
	usable atomic.Bool   // a process was started in a cgroup below it
	trees  syncmap.Map   // its keys are the trees that may have processes

	watchdog *watchdog

	listing chan struct{} // guards the fields below
	last    *snapshot
	shared  []int // the sessions of the owners of recovered trees
}

// owner is the process that has started a tree's commands.
type owner struct {
	identity
	Session int    `json:"session"`
	Space   string `json:"space"` // within which PIDs and start times mean the same; empty if processes cannot be listed
}

// NewHost returns a host that keeps its records in dir, which no other running host may use. With an empty dir, it has neither records
// nor cgroups, and its trees need not be closed.
func NewHost(dir string) *Host {
	h := &Host{dir: dir, cgroup: sync.OnceValue(ownCgroup), watchdog: newWatchdog(), listing: make(chan struct{}, 1)}
	h.self = sync.OnceValue(func() owner {
		p, _ := inspect(os.Getpid())
		return owner{p.identity, p.session, pidSpace()}
	})
	return h
}

// Recover returns the trees that an earlier host with the same directory did not close. The caller must close them.
// configure is called for each, in the same order. The grace period is the one in the record.
func (h *Host) Recover(configure func(Unit) Config) (trees []*Tree) {
	entries, _ := os.ReadDir(h.dir) // it need not exist
	for _, e := range entries {
		path := filepath.Join(h.dir, e.Name())
		r, ok := loadRecord(path, h.self())
		if !ok {
			_ = os.Remove(path)
			continue
		}
		trees = append(trees, h.adopt(r, path, configure(r.Unit)))
	}
	return trees
}

// adopt returns the tree of another process's record. path is its file, or empty.
func (h *Host) adopt(r record, path string, cfg Config) *Tree {
	h.listing <- struct{}{}
	h.last, h.shared = nil, append(h.shared, r.Owner.Session)
	<-h.listing
	t := h.NewTree(cfg)
	t.record, t.path, t.cfg.Grace = r, path, r.Grace
	for _, id := range r.Known {
		t.members[id] = &member{}
	}
	t.open()
	return t
}

// Kill ends the grace period of all trees, and sends SIGKILL to their processes. It does not wait for them.
func (h *Host) Kill() {
	var killing sync.WaitGroup
	for key := range h.trees.Range {
		killing.Go(key.(*Tree).killNow)
	}
	killing.Wait()
}

// snapshot returns a snapshot that was taken after a time. Concurrent callers share it, or stopping n units would cost n listings.
func (h *Host) snapshot(after time.Time, since uint64) *snapshot {
	if h.self().Space == "" {
		return &snapshot{}
	}
	select {
	case h.listing <- struct{}{}:
	default:
		h.listing <- struct{}{}
		since = min(since, h.self().Start)
	}
	defer func() { <-h.listing }()
	if !monotonicStarts {
		since = 0
	}
	if h.last == nil || !h.last.taken.After(after) || h.last.since > since {
		h.last = takeSnapshot(since, h.shared...)
	}
	return h.last
}

// createCgroup reports whether c now exists and can take processes.
func (h *Host) createCgroup(c cgroup) bool {
	if !c.create() {
		return false
	}
	if !h.usable.Load() && !c.usable() {
		c.remove()
		return false
	}
	h.usable.Store(true)
	return true
}
