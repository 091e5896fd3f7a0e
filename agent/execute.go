package agent

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// The back-off between restarts. A run that lasts as long as the maximum resets it.
const (
	minRestartDelay = time.Second
	maxRestartDelay = time.Minute
)

// execute runs and restarts the unit until it ends or is interrupted.
func (w *worker) execute() outcome {
	prepared := w.loadPrepared()
	next := func() (outcome, kind.Instance) { return w.start(prepared) }
	if w.record != nil && !w.record.stoppedWithAgent() {
		next = w.adopt
	} else if err := w.admit(); err != nil {
		return interrupted(err)
	}
	for delay := minRestartDelay; ; next = w.restart {
		began := time.Now()
		result, unit := next()
		switch {
		case result.unreported:
			return result
		case result.Restart == newSpec:
			continue
		case result.Restart == unitAsked: // which it may do at each start
			rungroup.Sleep(w.wanted, minRestartDelay-time.Since(began))
			continue
		case !w.repeats(&result) || exhausted(w.status(unit)):
			return result
		case time.Since(began) >= maxRestartDelay:
			delay = minRestartDelay
		}
		w.backOff(&result, delay, unit.GetGeneration())
		delay = min(2*delay, maxRestartDelay)
	}
}

// repeats reports whether this agent starts the unit again after an outcome, if it has a start left.
func (w *worker) repeats(o *outcome) bool {
	return o.Phase == Failed && w.policy.Restart != "" || o.Phase == Succeeded && w.policy.Restart == Always || o.Restart == containerLost
}

// admit waits until the machine has room for the unit.
func (w *worker) admit() error {
	w.awaitAnnouncement()
	w.awaitPredecessors()
	if err := w.createWorkDir(); err != nil { // the machine's fault, which must not fail one unit after the other
		w.log.Warn("returning the unit to the queue", zap.Error(err))
		rungroup.Sleep(w.wanted, retryDelay) // so that the scheduler knows before it gets the unit back
		return &interruption{"AgentDiskError", err.Error()}
	}
	return nil
}

// restart starts the unit again. It need not wait until a new spec is prepared if it has asked for the restart, or is a Stay unit whose
// container was lost, as in a reboot.
func (w *worker) restart() (outcome, kind.Instance) {
	prepared, last := w.prepared.Load(), w.previous
	if prepared != nil && last != nil && last.Restart != "" && (last.Restart != containerLost || w.stays()) {
		return w.start(*prepared)
	}
	return w.start(nil)
}

// start prepares the unit and runs it once. It also returns the version that it has run.
//
// prepared is an earlier version that may stand in for the latest, or nil.
func (w *worker) start(prepared kind.Instance) (outcome, kind.Instance) {
	if w.record != nil {
		w.remove(filepath.Join(w.dir, runFile))
		w.record = nil
	}
	if prepared != nil && !w.standsIn(prepared) {
		prepared = nil
	}
	for {
		a, err := w.prepareAndBegin(prepared)
		switch {
		case err == nil:
			return w.runAttempt(a), a.unit
		case errors.Is(err, errUnprepared):
			if w.wanted.Err() == nil {
				w.awaitWatch()
				continue
			}
		case errors.Is(err, errContested):
			if err = w.contest(w.wanted, func() bool { return false }); err == nil {
				continue
			}
		case errors.As(err, new(*agentapi.Failure)):
			return returned(err), w.unit()
		}
		return interrupted(cmp.Or(context.Cause(w.wanted), err)), w.unit()
	}
}

// standsIn reports whether a prepared version starts instead of the latest, so that a machine which reboots does not stay without its
// application. If the latest would restart it, it runs until that is prepared too. Otherwise it starts only without a control plane.
func (w *worker) standsIn(prepared kind.Instance) bool {
	switch unit := w.unit(); {
	case w.status(unit).StartedAt == nil || w.kind.SameSpec(prepared, unit):
		return false
	case w.mustRestart(prepared, unit):
		return true
	}
	ctx, cancel := context.WithTimeout(w.wanted, minPatience)
	defer cancel()
	return !await(ctx, w.synced.done)
}

func (w *worker) prepareAndBegin(prepared kind.Instance) (*attempt, error) {
	if err := w.openData(); err != nil {
		return nil, err
	}
	if err := w.assignPorts(); err != nil {
		return nil, err
	}
	if prepared == nil {
		if err := w.prepareLatest(); err != nil {
			return nil, err
		}
	}
	if err := w.awaitHandover(); err != nil {
		return nil, err
	}
	if extended := w.status(w.unit()).Keelson; extended != nil && len(extended.Devices) > 0 {
		w.agent.engine.awaitSwept("", w.wanted.Done()) // any leftover may have them
		w.awaitDevices()
	} else if w.backend != nil {
		w.agent.engine.awaitSwept(string(w.unit().GetUID()), w.wanted.Done())
	}
	return w.begin(prepared)
}

// awaitWatch gives the watch a moment to show what a write has found.
func (w *worker) awaitWatch() {
	ctx, cancel := context.WithTimeout(w.wanted, retryDelay)
	defer cancel()
	w.awaitUnit(ctx, func(unit kind.Instance) bool { return !w.isPrepared(unit) || hasPredecessor(w.status(unit)) })
}

// backOff reports a run that is to be repeated, and waits for the delay or a new spec.
func (w *worker) backOff(result *outcome, delay time.Duration, generation int64) {
	ctx, cancel := context.WithTimeout(w.wanted, delay)
	defer cancel()
	result.Phase = Bound
	report, cancelReport := context.WithTimeout(w.wanted, minPatience)
	defer cancelReport()
	_, _ = w.write(report, func(error) bool { return ctx.Err() == nil }, result.apply) // the next start replaces it
	for w.unit().GetGeneration() <= generation && ctx.Err() == nil {
		select {
		case <-w.changed:
		case <-ctx.Done():
		}
	}
}
