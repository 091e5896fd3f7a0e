package agent

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// dataHold keeps a directory from being opened, renamed, removed or held again. It exists only in memory, so an interrupted operation
// cannot keep a unit from running.
type dataHold struct {
	store    *dataStore
	names    []string // the names that the directory may have
	released *latch
	moves    bool // a worker that waits for the hold could start offline after it, so each must finish
}

// hold returns nil if one of the names is held already. A unit may still be using the directory: see checkUnused.
func (d *dataStore) hold(names ...string) *dataHold {
	defer d.lockNames()() // a transfer either has renamed it, or sees the hold
	if slices.ContainsFunc(names, func(name string) bool { return d.holdOn(name) != nil }) {
		return nil
	}
	h := &dataHold{store: d, names: names, released: newLatch()}
	for _, name := range names {
		d.holds.Store(name, h)
	}
	return h
}

func (d *dataStore) holdOn(name string) *dataHold {
	value, _ := d.holds.Load(name)
	h, _ := value.(*dataHold)
	return h
}

func (h *dataHold) release() {
	for _, name := range h.names {
		h.store.holds.Delete(name)
	}
	h.released.set()
}

var (
	errUnitRunning = errors.New("its unit is running, or may be: suspend that first, or let the export stop it meanwhile with --stop")
	errLeftovers   = errors.New("a process or container that was left by an earlier run of the agent may be using it: " +
		"try again if the agent has just started, or see its log")
)

// checkUnused returns nil if every worker of the directory has finished or waits for the hold. That stays true until the hold is released.
// The only error that stopping the unit resolves is errUnitRunning.
func (h *dataHold) checkUnused(dir agentapi.DataDirectory) error {
	if h.store.mayHaveLeftovers(dir) {
		return errLeftovers
	}
	s := h.store.agent.supervisorOf(dir.Owner.Resource)
	if s == nil {
		return nil
	}
	for _, w := range *s.workers.Load() {
		if !slices.Contains(h.names, filepath.Base(w.data.root)) {
			continue
		}
		idle := w.finished.isSet() || (w.data.heldBy.Load() == h && !h.moves)
		if w.lifetime.Err() != nil { // the worker then finishes although its container keeps running, so this is read last
			return errors.New("the agent is stopping: try again when it has restarted")
		}
		if !idle {
			return errUnitRunning
		}
	}
	return nil
}

// awaitUnused waits briefly for checkUnused to succeed. If requestStop is not nil, it is called once for a running unit, and awaitUnused
// waits until that unit stops.
func (h *dataHold) awaitUnused(ctx context.Context, dir agentapi.DataDirectory, requestStop func()) error {
	for began, requested := time.Now(), false; ; {
		err := h.checkUnused(dir)
		awaitsStop := requestStop != nil && errors.Is(err, errUnitRunning)
		if err == nil || (!awaitsStop && time.Since(began) >= stopPatience) {
			return err
		}
		if awaitsStop && !requested {
			requested = true
			requestStop()
		}
		if !rungroup.Sleep(ctx, 50*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
}

// awaitRelease is the step that holds back a start while the unit's directory is held.
func (d *unitData) awaitRelease(s *start) error {
	for d.root != "" && d.wanted.Err() == nil {
		h := d.store.holdOn(d.directory.Name())
		if h == nil {
			return nil
		}
		d.reportHold(s.previous)
		d.awaitHold(h)
	}
	return nil // open returns the cause
}

func (d *unitData) awaitHold(h *dataHold) {
	d.heldBy.Store(h)
	defer d.heldBy.Store(nil)
	await(d.wanted, h.released.done)
}

// reportHold reports that the unit is not running, and why. previous is the outcome of its last run, or nil.
func (d *unitData) reportHold(previous *outcome) {
	ctx, cancel := context.WithTimeout(d.wanted, minPatience)
	defer cancel()
	_, _ = d.write(ctx, always, func(unit kind.Instance, s *UnitStatus) error { // the start replaces it
		if cause := stopRequest(unit, s); cause != nil {
			return cause
		}
		if s.is(unitstate.Started) {
			noteUnreportedStop(s, previous)
		}
		s.Phase, s.Ready, s.Session, s.Reason, s.Message = Bound, false, "", "", "it starts when the export of its data has ended"
		return nil
	})
}
