package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/agent/internal/dircache"
	"github.com/keelson-dev/keelson/agent/internal/unitlog"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	defaultMinFreeBytes  = 64 << 20
	defaultTotalLogBytes = 1 << 30
	cacheReserveBytes    = 1 << 30 // the default of what unused entries leave free, since units write without asking
	minFreeInodes        = 256
	diskInterval         = 10 * time.Second
	probeBytes           = 64 << 10 // more than a file system stores with its metadata
)

// disk decides whether the units' file system can take new units. It probes with a write only after another write has failed. That failure
// alone is inconclusive, because a single unit can cause it, for example by removing its directory.
type disk struct {
	agent         *Agent
	simulatedFull func() bool

	checking chan struct{} // holds a value during a check
	wake     chan struct{}
	suspect  atomic.Bool  // a write has failed since the last successful probe
	found    atomic.Value // a string, the result of the last check
}

// openDisk sets up the disk checks and the state that is kept on the disk, before the first heartbeat.
func (a *Agent) openDisk(ctx context.Context) {
	a.disk = &disk{agent: a, simulatedFull: agentapi.FullDisk(ctx), checking: make(chan struct{}, 1), wake: make(chan struct{}, 1)}
	limit := int64(defaultTotalLogBytes)
	for _, s := range a.supervisors {
		limit = max(limit, 2*min(s.maxLogBytes, math.MaxInt64/2))
	}
	a.logs = unitlog.NewStore(a.disk, cmp.Or(a.cfg.MaxTotalLogBytes, limit))
	for _, s := range a.supervisors {
		for _, id := range s.savedBindings() { // their logs count too
			a.logs.Open(s.dirOf(id).path, s.maxLogBytes, a.cfg.Logger).Close()
		}
	}
	a.logs.Trim()
	a.devices = &deviceUsers{dir: stateDir{a.cfg.DataDir, a.disk, a.cfg.Logger}, locked: make(chan struct{}, 1)}
	a.openCache()
	a.disk.check()
}

// run repeats the check. The heartbeats do not, so that a disk that hangs does not stop them.
func (d *disk) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.wake:
		case <-time.After(diskInterval):
		}
		d.check()
	}
}

// Full implements unitlog.Disk.
func (d *disk) Full() bool { return d.simulatedFull() }

// Write calls a function that writes to the disk, and has the disk checked if it fails.
func (d *disk) Write(write func() error) error {
	var err error = syscall.ENOSPC
	if !d.simulatedFull() {
		err = write()
	}
	if err != nil && !d.suspect.Swap(true) && d.problem() == "" {
		rungroup.Notify(d.wake)
	}
	return err
}

// problem returns the result of the last check.
func (d *disk) problem() string {
	problem, _ := d.found.Load().(string)
	return problem
}

// check returns why the agent can take no new units, or "". The text has no measurements, since each change is written to the store.
func (d *disk) check() (problem string) {
	d.checking <- struct{}{}
	defer func() { <-d.checking }()
	suspect := d.suspect.Swap(false)
	for _, s := range d.agent.supervisors {
		d.agent.cache.Evict(func() bool { return d.crowded(0) || (suspect && dircache.NoSpace(writeProbe(s.root))) })
		problem = cmp.Or(problem, d.measure(s.root).shortage(d.agent.cfg.MinFreeBytes))
		if problem == "" && suspect {
			problem = probeDisk(s.root)
		}
	}
	if problem != "" && suspect {
		d.suspect.Store(true)
	}
	if problem == d.problem() {
		return problem
	}
	d.found.Store(problem)
	rungroup.Notify(d.agent.stateChanged)
	if log := d.agent.cfg.Logger.With(zap.String("dataDir", d.agent.cfg.DataDir)); problem != "" {
		log.Error("the agent takes no new units", zap.String("problem", problem))
	} else {
		log.Info("the agent's disk is usable again")
	}
	return problem
}

// crowded reports whether unused entries of the cache must make space, given that more bytes are about to be written.
func (d *disk) crowded(more uint64) bool {
	s := d.measure(d.agent.cache.root)
	s.freeBytes -= min(s.freeBytes, more)
	return s.crowded(d.agent.cfg.MinFreeBytes)
}

// measure returns the space at a directory, or at its nearest ancestor that exists.
func (d *disk) measure(dir string) space {
	if d.simulatedFull() {
		return space{bytes: 1 << 40}
	}
	for ; ; dir = filepath.Dir(dir) {
		if s, err := measureSpace(dir); err == nil || dir == filepath.Dir(dir) {
			return s
		}
	}
}

// probeDisk detects problems that measure cannot, such as I/O errors, exceeded quotas and wrong permissions.
func probeDisk(root string) (problem string) {
	err := writeProbe(root)
	if errno, ok := errors.AsType[syscall.Errno](err); ok { // without the name of a temporary file
		err = errno
	}
	if err != nil {
		return fmt.Sprintf("it cannot write to %s: %v", root, err)
	}
	return ""
}

func writeProbe(root string) error {
	dir := filepath.Join(root, "probe")
	if err := files.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return cmp.Or(files.ReplacePath(filepath.Join(dir, "data"), make([]byte, probeBytes), 0o600), files.RemoveAll(dir))
}

// space describes a file system. A total of 0 means that it is unknown or unlimited.
type space struct {
	bytes, freeBytes   uint64
	inodes, freeInodes uint64
	readOnly           bool
}

// shortage describes the resource that the file system is short of, or returns "". minFree is Config.MinFreeBytes.
func (s space) shortage(minFree int64) string {
	minFree = cmp.Or(minFree, int64(min(defaultMinFreeBytes, s.bytes/2)))
	switch {
	case s.readOnly:
		return "its disk is read-only"
	case minFree < 0:
	case minFree == 1 && s.freeBytes == 0 && s.bytes > 0:
		return "its disk is full"
	case s.bytes > 0 && s.freeBytes < uint64(minFree):
		return fmt.Sprintf("its disk has less than %sB free", resource.NewQuantity(minFree, resource.BinarySI))
	case s.freeInodes < min(minFreeInodes, s.inodes/2):
		return "its disk has almost no free inodes"
	}
	return ""
}

// crowded reports whether the file system has no space for unused entries of the cache. It does whenever there is a shortage that their
// eviction can end. minFree is Config.MinFreeBytes.
func (s space) crowded(minFree int64) bool {
	if minFree <= 0 {
		minFree = int64(max(min(cacheReserveBytes, s.bytes/10), min(defaultMinFreeBytes, s.bytes/2)))
	}
	return !s.readOnly && s.shortage(minFree) != ""
}
