package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	runsTwice = "a unit runs twice"
	wrongCopy = "a unit starts on a copy that is not complete and current"

	homeMoved = "unit started on another machine with all its writes"

	journalFile   = "journal"
	writeInterval = 500 * time.Millisecond
)

// homes records the writes of the units of TestTransfers. It identifies them by name, as their users do, and reads none of the control
// plane's records. No data is ever given up, so each name has one history.
type homes struct {
	sim *simulation

	mu     sync.Mutex
	byName map[string]*home
}

// home is the state of one name.
type home struct {
	writes int      // acknowledged ones
	id     string   // of the directory that was used last
	run    *unitRun // the latest
	inUse  bool
}

func (h home) runs() bool { return h.inUse && !h.run.process.crashed.Load() }

// homeName tells the units of a perAgent set apart by their machines.
func homeName(u *unit) string {
	if site := u.Annotations[agentapi.AgentAnnotation]; site != "" {
		return u.Labels[agent.SetLabel] + "@" + site
	}
	return u.Name
}

func (hs *homes) get(name string) home {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if h := hs.byName[name]; h != nil {
		return *h
	}
	return home{}
}

// all is for the main goroutine.
func (hs *homes) all() (all []home) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	for _, h := range hs.byName {
		all = append(all, *h)
	}
	return all
}

// run is the application's function. It checks the files, and then keeps writing.
func (hs *homes) run(r *unitRun, t *task) error {
	h := hs.open(r, t)
	if h == nil {
		return nil
	}
	defer hs.close(h, r)
	var reporting sync.WaitGroup
	defer reporting.Wait()
	reporting.Go(func() {
		for t.UpdateStatus(r.ctx, func(u *unit) { u.Status.Ready = true }) != nil && r.ctx.Err() == nil {
			sleep(r.ctx, time.Second)
		}
	})
	if t.NewData {
		reporting.Wait()
	}
	if r.ctx.Err() != nil {
		return nil
	}
	for ; r.ctx.Err() == nil; sleep(r.ctx, writeInterval) {
		hs.write(h, r, t.DataDir)
	}
	if r.unit.Spec.Lingers {
		time.Sleep(r.unit.Status.Policy.GracePeriod() / 2)
	}
	hs.write(h, r, t.DataDir) // a copy that begins too early lacks this
	return nil
}

// open returns nil if the machine has crashed.
func (hs *homes) open(r *unitRun, t *task) *home {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if r.process.crashed.Load() {
		return nil
	}
	name := homeName(r.unit)
	if hs.byName[name] == nil {
		hs.byName[name] = &home{}
	}
	h := hs.byName[name]
	switch {
	case h.runs():
		hs.sim.failf("%s: as %s and %s", runsTwice, describe(h.run.unit), describe(r.unit))
	case h.writes == 0:
		hs.sim.must("initialize "+name, writeTree(t.DataDir, treeOf(0)))
	case t.NewData:
		hs.sim.failf("%s: %s", startsEmpty, describe(r.unit))
	default:
		if err := compareTree(t.DataDir, h.writes); err != nil {
			hs.sim.failf("%s: %s: %v", wrongCopy, describe(r.unit), err)
		}
		if h.run.process.machine != r.process.machine {
			hs.sim.count(homeMoved, 1)
		}
	}
	h.id, h.run, h.inUse = filepath.Base(filepath.Dir(t.DataDir)), r, true
	return h
}

func (hs *homes) write(h *home, r *unitRun, dir string) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if r.process.crashed.Load() {
		return
	}
	h.writes++
	hs.sim.must("write for "+describe(r.unit), os.WriteFile(filepath.Join(dir, journalFile), []byte(strconv.Itoa(h.writes)), 0o600))
}

func (hs *homes) close(h *home, r *unitRun) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if h.run == r {
		h.inUse = false
	}
}

// tree has the contents of files by their paths.
type tree map[string]string

// largeFile takes several round trips.
var largeFile = strings.Repeat("0123456789abcdef", 40<<10)

// treeOf returns the files of a home after some writes.
func treeOf(writes int) tree {
	return tree{"a/b/first": "first", "empty": "", "large": largeFile, journalFile: strconv.Itoa(writes), "z/last": "last"}
}

func writeTree(dir string, files tree) (err error) {
	for name, content := range files {
		path := filepath.Join(dir, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600))
	}
	return err
}

// compareTree fails unless a directory has exactly the files of a home after some writes.
func compareTree(dir string, writes int) error {
	got := tree{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		got[strings.TrimPrefix(path, dir+"/")] = string(content)
		return err
	})
	return errors.Join(err, got.compare(writes))
}

func (got tree) compare(writes int) error {
	if maps.Equal(got, treeOf(writes)) {
		return nil
	}
	const text = "it has the files %v, with %d of %d large bytes and %q of %d writes"
	return fmt.Errorf(text, slices.Sorted(maps.Keys(got)), len(got["large"]), len(largeFile), got[journalFile], writes)
}

// The modes of a unit without a set.
const (
	running   = "running"
	suspended = "suspended"
	asleep    = "asleep"
)

// manifest is a unit or a set of TestTransfers, as its operator wants it.
type manifest struct {
	name string
	spec unitSpec
	set  *agent.SetSpec[unitSpec] // nil for a unit
	mode string
}

// apply creates the object if a restore has lost it.
func (m *manifest) apply(ctx context.Context, c client.Client) error {
	if m.set != nil {
		set := &unitSet{Spec: *m.set}
		set.Namespace, set.Name, set.Spec.Template.Spec = "default", m.name, m.spec
		if _, err := client.For(c, unitSets).Create(ctx, set); !apierrors.IsAlreadyExists(err) {
			return err
		}
		return nil
	}
	spec := m.spec
	spec.Needs.Suspended = m.mode == suspended
	if m.mode == asleep {
		spec.Needs.SleepAfter = time.Second
	}
	_, err := client.For(c, daemons).Mutate(ctx, "default", m.name, func(u *unit) error {
		u.Spec = spec
		return nil
	})
	if apierrors.IsNotFound(err) {
		_, err = client.For(c, daemons).Create(ctx, newUnit("default", m.name, spec))
	}
	return err
}

// homeNames returns the homeName of each of its units.
func (m *manifest) homeNames() (names []string) {
	switch {
	case m.set == nil:
		return []string{m.name}
	case m.set.PerAgent:
		for _, site := range agentNames {
			names = append(names, m.name+"@"+site)
		}
	default:
		for i := range *m.set.Replicas {
			names = append(names, fmt.Sprint(m.name, "-", i))
		}
	}
	return names
}
