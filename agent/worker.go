package agent

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent/internal/inputs"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// worker runs one binding of a unit, one attempt at a time, and reports how it ended. It only connects the features, and calls them in the
// order of lifecycle.go. No feature refers to it.
//
// The supervisor's goroutine calls update and vanish. The worker's own goroutine runs work, and so every step. Each watcher has a
// goroutine, which returns before the next step begins. Requests and other workers use only what is constant or synchronized.
type worker struct {
	*binding
	*taskEnv
	lifetime   context.Context // canceled when the agent stops this unit
	background *sync.WaitGroup // of the supervisor, for what may outlast the worker
	perAgent   bool            // its set has one unit on each agent, so it neither ends nor moves during a drain

	earlier     earlierRuns
	admission   admission
	gate        *restoreGate
	tenancy     *tenancy
	devices     unitDevices
	saved       *savedUnit
	preparation *preparation
	starter     *starter
	sleeper     *sleeper
	dials       dials
	logs        *logSaver
	results     *results

	// The worker's goroutine owns these.
	lastRun  context.Context // of the current start, once it has run; only for the log
	previous *outcome        // of the last attempt
	record   *runRecord      // the last content of runFile, or nil
}

func (s *supervisor) newWorker(ctx context.Context, unit kind.Instance) *worker {
	a, status, synced := s.agent, s.status(unit), s.synced.isSet()
	perAgent := isPerAgent(unit)
	if perAgent {
		ctx = s.lastToStop
	}
	b := s.newBinding(ctx, unit)
	env := &taskEnv{binding: b, runner: s.runner, data: a.data.locate(b, unit), host: a.processes, engine: a.engine.Engine}
	w := &worker{binding: b, taskEnv: env, lifetime: ctx, background: &s.group, perAgent: perAgent, record: s.loadRecord(b.id)}
	w.started.Store(w.record != nil)
	w.admission = admission{b, a.supervisors}
	w.gate, w.tenancy = newRestoreGate(w.admission, status), newTenancy(b, unit, w.data)
	w.writer, w.results = newDataWriter(b, w.data), a.results
	w.output = a.logs.Open(b.dir.path, s.maxLogBytes, b.log)
	w.logs = &logSaver{binding: b, output: w.output, limit: s.savedLogBytes}
	w.tokens = newUnitTokens(b, w.output)
	w.leases = a.cache.leasesOf(b.dir)
	w.inputs = a.inputs.NewReader(inputs.Unit{
		Kind: s.kind, Key: b.key, Dir: b.dir, Stays: b.policy.OnLost == Stay, OfflineSecrets: s.offlineSecrets, Log: b.log,
		AllowPlaceholders: s.allowPlaceholders,
	})
	w.earlier = earlierRuns{binding: b, leftovers: a.leftovers}
	if s.backend != nil {
		w.earlier.engine = &a.engine
		w.earlier.mayHaveRun = !synced && status.is(unitstate.OnAgent) && status.StartedAt != nil && w.record == nil
	}
	w.devices = unitDevices{b, a.devices, a.leftovers, &a.engine}
	w.saved = &savedUnit{binding: b, inputs: w.inputs, saving: make(chan struct{}, 1)}
	w.dials = newDials(b)
	if w.tenancy.claimed.Load() {
		w.dials.claim()
	}
	w.onWritten = func(unit kind.Instance) {
		w.dials.noteVersion(unit)
		w.saved.noteVersion(unit)
	}
	w.preparation = &preparation{binding: b, env: env, saved: w.saved, synced: s.synced}
	w.ports = &unitPorts{binding: b, machine: a.ports, inUse: a.portsInUse, prepared: w.preparation.version}
	mayStart := func(unit kind.Instance) bool {
		return w.preparation.isPrepared(unit) && !w.tenancy.forgotten(unit) && !w.writer.supersedes(unit)
	}
	w.starter = &starter{binding: b, env: env, saved: w.saved, mayStart: mayStart, inherited: !synced && status.is(unitstate.Started)}
	w.sleeper = &sleeper{binding: b, idle: idleGate{since: time.Now()}}
	env.idle = &w.sleeper.idle
	return w
}

func isPerAgent(unit kind.Instance) bool {
	return unit.GetLabels()[SetLabel] != "" && unit.GetAnnotations()[agentapi.AgentAnnotation] != ""
}

// update gives the worker the control plane's current version of its unit.
func (w *worker) update(unit kind.Instance) {
	if known := w.latest.Load(); known != nil && *known == unit {
		return
	}
	w.dials.noteVersion(unit)
	if !undecodable.Is(unit) {
		w.decoded.Store(&unit)
	}
	if !w.status(unit).is(unitstate.OnAgent) {
		w.markDeparting()
	}
	w.latest.Store(&unit)
	if cause := stopRequest(unit, w.status(unit)); cause != nil {
		w.stop(cause)
		w.saved.forget()
	}
	w.data.noteClaim(unit)
	w.saved.followClaim(unit, w.preparation.save)
	w.saved.noteVersion(unit)
	w.announceChange()
}

// vanish tells the worker that the control plane does not show its binding. The arbiter decides about a run.
func (w *worker) vanish() {
	if w.holdRun() == nil {
		w.unbind(ErrUnbound)
	}
}

func (w *worker) unbind(cause error) {
	w.markDeparting()
	w.unbound.set()
	w.stop(cause)
	w.saved.forget()
}

// work runs the unit and reports its outcome.
func (w *worker) work() {
	defer w.data.close()
	defer w.finished.set()
	defer w.output.Close()
	defer w.logs.close()
	defer w.inputs.Close()
	defer w.tokens.close()
	defer func() {
		if w.superseded() { // it may have ended while the agent was not running
			w.saved.forget()
		}
	}()
	defer w.stop(ErrUnbound)
	if !w.earlier.awaitGone() { // even a unit that does not start must not be reported as stopped before
		return
	}
	if w.superseded() && (w.record == nil || w.record.Outcome != nil) {
		w.releaseFiles()
		return
	}
	var result outcome
	if !w.dir.Load(outcomeFile, &result) {
		if result = w.execute(); result.unreported {
			return
		}
		result.Sessions = w.ownSessions()
		if result.Phase != Bound {
			w.saveOutcome(&result)
			w.saved.forget()
		}
	}
	for _, id := range result.Sessions {
		w.sessions.Store(id, true)
	}
	if !w.abandoned.Load() && (reporter{w.binding, w.logs}).reportOutcome(w.lifetime, &result) {
		w.saved.forget()
		w.releaseFiles()
	}
}

// releaseFiles gives up what only a run of the binding needs.
func (w *worker) releaseFiles() {
	w.leases.release()
	w.dir.Remove(workDir)
}

// saveOutcome does not wait for the disk if the unit has fallen asleep. A power cut before the report then starts it again, as one a moment
// earlier would have. After the report, only a Stay unit could start again, offline: the removal of its saved copy is not synced.
func (w *worker) saveOutcome(result *outcome) {
	put := files.ReplacePath
	if result.Reason == unitstate.ReasonAsleep && !w.saved.stays() {
		put = files.WritePathUnsynced
	}
	result.Result = w.resultOf(result)
	w.dir.warnUnsaved(w.dir.write(outcomeFile, result, put))
	w.results.noteSaved(w.binding, result.Result)
}

// The back-off between restarts. A run that lasts as long as the maximum resets it.
const (
	minRestartDelay = time.Second
	maxRestartDelay = time.Minute
)

// execute runs and restarts the unit until it ends or is interrupted.
func (w *worker) execute() outcome {
	w.preparation.load()
	for delay, first := minRestartDelay, true; ; first = false {
		began := time.Now()
		w.lastRun = w.wanted
		result, unit := w.start(first)
		if result.Phase == Failed {
			w.log.Warn("the unit has failed", zap.String("reason", result.Reason), zap.Int32("exitCode", result.ExitCode),
				zap.String("error", result.Message), logctx.Field(w.lastRun))
		}
		switch {
		case result.unreported:
			return result
		case result.Restart == newSpec:
			continue
		case result.Restart == unitAsked: // the unit may ask at each start
			rungroup.Sleep(w.wanted, minRestartDelay-time.Since(began))
			continue
		case !w.repeats(&result) || exhausted(w.status(unit)):
			return result
		case time.Since(began) >= maxRestartDelay:
			delay = minRestartDelay
		}
		if result.Phase == Failed {
			w.logs.saveCrash(unit)
		}
		w.backOff(&result, delay, unit.GetGeneration())
		w.sleeper.afterBackOff()
		delay = min(2*delay, maxRestartDelay)
	}
}

// repeats reports whether this agent starts the unit again after an outcome, if it has a start left.
func (w *worker) repeats(o *outcome) bool {
	if o.undecodable && w.status(w.unit()).Starts > 0 { // ending it would discard its progress so far
		return true
	}
	byPolicy := (o.Phase == Failed && w.policy.Restart != "") || (o.Phase == Succeeded && w.policy.Restart == Always)
	return byPolicy || o.Restart == containerLost
}

// backOff reports a run that is to be repeated, and waits for the delay or a new spec.
func (w *worker) backOff(result *outcome, delay time.Duration, generation int64) {
	ctx, cancel := context.WithTimeout(w.wanted, delay)
	defer cancel()
	result.Phase = Bound
	report, cancelReport := context.WithTimeout(w.wanted, minPatience)
	defer cancelReport()
	_, _ = w.write(report, func(error) bool { return ctx.Err() == nil }, result.apply) // the next start replaces it
	w.awaitUnit(ctx, func(unit kind.Instance) bool { return unit.GetGeneration() > generation })
}
