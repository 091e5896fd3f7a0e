package agent

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// start is the state that the steps before a run share.
type start struct {
	first    bool          // the first start of this worker
	repeated bool          // the unit has changed during the steps, or was contested, so they have begun again
	previous *outcome      // of the last run, or nil
	version  kind.Instance // a prepared version that starts instead of the latest, or nil
	attempt  *attempt      // the result
}

// step precedes a run. It may wait for as long as the unit is wanted, and an error prevents the run.
type step struct {
	applies bool
	run     func(*start) error
}

// steps lists what precedes a run, in order.
func (w *worker) steps(s *start) []step {
	admits := s.first && !s.repeated
	handover := handover{w.admission, w.preparation.isPrepared}
	return []step{
		{admits, w.admission.awaitAnnouncement},    // before the directory exists, which shows that the binding is this machine's
		{admits, w.admission.awaitPredecessors},    // before anything uses their resources
		{true, w.tenancy.awaitClaim},               // before a run is stopped for this one
		{true, w.gate.awaitPreparation},            // before the directory exists, or a restart would not find the binding revived
		{admits, w.admission.requireWorkDir},       // after other runs have freed their space
		{w.record != nil, w.removeRecord},          // before the claim, or a crash would give the new run the old result
		{!s.repeated, w.preparation.chooseVersion}, // decides whether anything is prepared
		{true, w.data.awaitRelease},                // an export has the directory to itself
		{true, w.data.open},                        // Runner.Prepare gets the directory
		{true, w.writer.await},                     // unless a later version has written to it
		{true, w.ports.assign},                     // Runner.Prepare also gets the addresses
		{true, w.tokens.await},                     // and the tokens
		{true, w.preparation.prepareLatest},        // while the unit that this one replaces still serves
		{true, handover.await},                     // stops that unit, so it follows all that can fail or be slow
		{true, w.gate.awaitRun},                    // likewise stops the runs that a restored backup lacks
		{true, w.earlier.awaitContainers},          // they hold back only the run
		{true, w.devices.acquire},                  // after the handover, since the replaced unit may have them
		{true, w.starter.begin},                    // uses up a start and shows the unit as Running, so nothing waits afterwards
	}
}

// watcher runs alongside a run, and may cancel it or request its stop. It returns when the attempt's context is canceled, or before.
type watcher struct {
	applies bool
	watch   func(*attempt)
}

// watchers lists the watchers of a run. Each has its own goroutine, so that one which waits for the control plane delays no other. Their
// order is therefore irrelevant, and the first to cancel the attempt decides its outcome.
func (w *worker) watchers(a *attempt, probes prober) []watcher {
	probed := w.runner.probes != nil || w.runner.backend != nil
	return []watcher{
		{w.policy.OnLost == Exclusive, sessionGuard{w.binding}.watch},
		{true, follower{w.binding, w.preparation, w.starter.claim}.watch},
		{true, generationReporter{w.preparation}.watch},
		{true, decodeReporter{w.binding}.watch},
		{inSet(a.unit), w.tenancy.watch},
		{a.data.root != "", func(a *attempt) { w.writer.watchRun(a, w.preparation.replaces) }},
		{true, timeLimit{w.binding}.watch},
		{agentapi.ProofOf(a.unit) > 0, prover{w.binding}.watch},
		{probed, probes.watch},
		{probed, probes.reportReadiness},
		{a.hasPorts(), w.sleeper.watch},
		{a.hasPorts(), drainer{w.binding}.watch},
		{a.hasPorts(), drainer{w.binding}.report},
		{a.hasPorts(), checkAddresses},
		{w.runner.prepare != nil, w.preparation.watch},
	}
}

// start runs the unit once. It also returns the version that it has run.
func (w *worker) start(first bool) (outcome, kind.Instance) {
	if first && w.record != nil && !w.record.stoppedWithAgent() {
		return w.adopt()
	}
	w.output.BeginRun()
	for s := (&start{first: first, previous: w.previous}); ; s.repeated = true {
		var err error
		for _, step := range w.steps(s) {
			if err == nil && step.applies {
				err = step.run(s)
			}
		}
		switch {
		case err == nil:
			return w.runAttempt(s.attempt), s.attempt.unit
		case errors.Is(err, errUnprepared):
			if w.wanted.Err() == nil {
				w.preparation.awaitWatch()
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

func (w *worker) removeRecord(*start) error {
	w.dir.Remove(runFile)
	w.record = nil
	return nil
}

// adopt continues the run of an earlier process without any step, and returns its outcome and the version with which it was started.
func (w *worker) adopt() (outcome, kind.Instance) {
	r := w.record
	for _, id := range r.Sessions {
		w.sessions.Store(id, true)
	}
	unit := cmp.Or(r.unit(w.unitKind), w.unit())
	if r.Outcome != nil {
		w.previous = r.Outcome
		return *r.Outcome, unit
	}
	if r.IdleFor > 0 {
		w.sleeper.fallAsleep(r.IdleFor)
	}
	if undecodable.Is(unit) {
		unit = decodeReporter{w.binding}.awaitDecoded()
	}
	w.devices.resume()
	w.tokens.resume()
	if !undecodable.Is(unit) {
		w.preparation.prepared.CompareAndSwap(nil, &unit)
	}
	a := w.newAttempt(unit)
	a.id, a.adopted, a.before = r.ID, true, nil
	a.record.Store(r)
	if undecodable.Is(unit) && isAgentRestart(context.Cause(w.wanted)) { // only a stop of the container needs Runner.Run
		return outcome{unreported: true}, unit
	}
	return w.runAttempt(a), unit
}

// runAttempt runs the unit once, and keeps the outcome until the next start.
func (w *worker) runAttempt(a *attempt) outcome {
	a.lease = w.leases.beginRun(a.adopted)
	ctx, endSpan := w.traceRun(a)
	result := w.oversee(ctx, a)
	w.lastRun = ctx
	endSpan(&result)
	if result.unreported {
		return result
	}
	if !w.abandoned.Load() { // otherwise a process has survived
		w.leases.endRun()
	}
	if a.adopted {
		w.output.EndReplay()
	}
	result.Usage = a.usage.Load()
	result.FollowedGeneration = generationReporter{w.preparation}.followed(a, w.unit())
	a.updateRecord(func(r *runRecord) { r.Outcome = new(result) })
	w.previous, w.record = new(result), a.record.Load()
	if cleanup := a.cleanup.Load(); cleanup != nil {
		w.background.Go(*cleanup)
	}
	return result
}

// oversee calls the application's function while the watchers run.
func (w *worker) oversee(ctx context.Context, a *attempt) outcome {
	a.begin(ctx, a.hasPorts())
	var watching sync.WaitGroup
	defer watching.Wait()
	defer a.end()
	w.writer.note(a.unit)
	w.saved.begin(a.unit)
	agentapi.WaitWhileFrozen(a.ctx)
	probes, err := a.probesOf(a.unit)
	switch {
	case err != nil && a.adopted: // its container must be stopped first
		a.cancel(unhealthy("%v", err))
	case err != nil:
		return returned(err)
	}
	a.ready.Store(a.readyAtStart(&probes) || (a.adopted && a.record.Load().Ready))
	a.noteReady(a.ready.Load())
	if w.policy.OnLost == Exclusive && !a.adopted && w.link.session.Load().remaining(w.status(a.unit).Session) <= 0 {
		return interrupted(errSessionExpired)
	}
	for _, watcher := range w.watchers(a, prober{w.binding, probes}) {
		if watcher.applies {
			watching.Go(func() { watcher.watch(a) })
		}
	}
	return a.call()
}
