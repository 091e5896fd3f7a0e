package agent

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// slowPrepare is how long Runner.Prepare may take before the status shows it.
const slowPrepare = time.Second

const preparingMessage = "the agent is preparing the unit"

// errUnprepared means that the unit's spec is no longer the one that was prepared.
var errUnprepared = errors.New("the unit's spec has changed")

// isPrepared reports whether a version of the unit may start.
func (w *worker) isPrepared(unit kind.Instance) bool {
	prepared := w.prepared.Load()
	return w.prepare == nil || prepared != nil && w.kind.SameSpec(*prepared, unit)
}

// loadPrepared returns the version of a Stay unit that an earlier process has prepared, or nil.
func (w *worker) loadPrepared() kind.Instance {
	unit := w.kind.New()
	if w.prepare == nil || w.policy.OnLost != Stay || !w.load(filepath.Join(w.dir, preparedFile), unit) ||
		unit.GetObjectKind().GroupVersionKind() != w.kind.GroupVersionKind() {
		return nil
	}
	w.prepared.Store(&unit)
	return unit
}

// prepareLatest returns nil once the latest version of the unit is prepared. Otherwise it returns an agentapi.Failure, or why the unit
// must stop.
func (w *worker) prepareLatest() error {
	for {
		unit := w.unit()
		if w.isPrepared(unit) {
			return nil
		}
		w.announceRetry(unit)
		if err := w.prepareVersion(w.wanted, unit); !errors.Is(err, errUnprepared) {
			return err
		}
	}
}

// announceRetry replaces the reason PrepareFailed, since the control plane cannot tell a repeated failure from the previous one otherwise.
func (w *worker) announceRetry(unit kind.Instance) {
	if w.status(unit).Reason == agentapi.PrepareFailed {
		ctx, cancel := context.WithTimeout(w.wanted, minPatience)
		defer cancel()
		w.reportReason(ctx, agentapi.Preparing, preparingMessage)
	}
}

// prepareVersion calls the application's function, and cancels it with errUnprepared if the spec changes.
func (w *worker) prepareVersion(ctx context.Context, unit kind.Instance) error {
	a := w.newAttempt(unit)
	close(a.reported)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	a.ctx, a.cancel = context.WithCancelCause(ctx)
	defer a.cancel(nil)
	helpers.Go(func() { w.reportPreparing(a) })
	helpers.Go(func() {
		if w.awaitUnit(a.ctx, func(now kind.Instance) bool { return !w.kind.SameSpec(now, unit) }) {
			a.cancel(errUnprepared)
		}
	})
	stop := w.trackProcesses(a)
	defer context.AfterFunc(a.ctx, a.processes.Stop)()
	err := <-w.callAsync(a.ctx, a, "Runner.Prepare", w.prepare)
	stop()
	if err == nil { // or a run would be stopped for a spec that cannot start
		_, err = w.probesOf(a, unit)
	}
	switch {
	case ctx.Err() == nil && errors.Is(context.Cause(a.ctx), ErrSpecChanged):
		return &agentapi.Failure{Reason: agentapi.PrepareFailed, Err: errors.New("Task.Restart is only for Runner.Run")}
	case a.ctx.Err() != nil:
		return context.Cause(a.ctx)
	case err != nil:
		return &agentapi.Failure{Reason: agentapi.PrepareFailed, Err: err}
	}
	w.prepared.Store(&unit)
	w.savePrepared()
	return nil
}

// reportPreparing shows in the status what a slow call of Runner.Prepare is doing.
func (w *worker) reportPreparing(a *attempt) {
	slow := time.After(slowPrepare)
	for {
		select {
		case <-slow:
		case <-a.changed:
		case <-a.ctx.Done():
			return
		}
		slow = nil
		message := preparingMessage
		if activity := a.activity.Load(); activity != nil {
			message = shorten(*activity)
		}
		w.reportReason(a.ctx, agentapi.Preparing, message)
	}
}

// reportReason writes the reason of a unit that is being prepared. The next start or stop replaces it.
func (w *worker) reportReason(ctx context.Context, reason, message string) {
	_, _ = w.write(ctx, w.agent.disconnected, func(unit kind.Instance, s *UnitStatus) error {
		s.Reason, s.Message = reason, message
		s.Ready = s.Ready && w.running.Load() != nil
		if s.Keelson != nil {
			s.Keelson.Prepared = false
		}
		return stopRequest(unit, s)
	})
}

// prepareChanges prepares the specs that are to restart a running attempt. Until that has succeeded, the attempt keeps running.
func (w *worker) prepareChanges(a *attempt) {
	var wanted kind.Instance
	needsWork := func(unit kind.Instance) bool {
		wanted = unit
		current := revisionOf(unit) >= revisionOf(a.unit) || a.cluster != w.agent.restored.Load() // a restore can lower revisions
		return current && w.mustRestart(a.unit, unit) && !w.isPrepared(unit)
	}
	for delay := minRestartDelay; w.awaitUnit(a.ctx, needsWork); {
		unit := wanted
		err := w.prepareVersion(a.ctx, unit)
		if err == nil {
			notify(w.changed)
			continue
		}
		if errors.As(err, new(*agentapi.Failure)) {
			message := shorten(fmt.Sprintf("the unit keeps running with its previous spec: %v", err))
			w.warn(agentapi.PrepareFailed, message)
			pause, cancel := context.WithTimeout(a.ctx, delay)
			w.reportReason(pause, agentapi.PrepareFailed, message)
			w.awaitUnit(pause, func(now kind.Instance) bool { return !w.kind.SameSpec(now, unit) })
			cancel()
			delay = min(2*delay, maxRestartDelay)
		}
		if a.ctx.Err() == nil && !needsWork(w.unit()) { // the change was undone
			w.reportReason(a.ctx, "", "")
		}
	}
}

// awaitHandover reports a prepared unit that replaces another on this agent, and waits until the control plane lets it start.
func (w *worker) awaitHandover() error {
	if !hasPredecessor(w.status(w.unit())) {
		return nil
	}
	for {
		unit, changed := w.watchUnit()
		switch s := w.status(unit); {
		case !w.isPrepared(unit):
			return errUnprepared
		case !hasPredecessor(s):
			w.awaitPredecessors()
			return nil
		case !s.Keelson.Prepared:
			if _, err := w.write(w.wanted, always, w.markPrepared); err != nil {
				return err
			}
		}
		if !await(w.wanted, changed) {
			return context.Cause(w.wanted)
		}
	}
}

func (w *worker) markPrepared(unit kind.Instance, s *UnitStatus) error {
	if hasPredecessor(s) && w.isPrepared(unit) {
		s.Reason, s.Message, s.Keelson.Prepared = "", "", true
	}
	return stopRequest(unit, s)
}

func hasPredecessor(s *UnitStatus) bool { return s.Keelson != nil && s.Keelson.Predecessor != "" }
