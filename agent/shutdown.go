package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// shutdown is the state of the agent's shutdown. Its mode and its stage only increase, and any goroutine may raise them.
type shutdown struct {
	mode      atomic.Int32 // a stopMode
	stages    [returnedFromRun + 1]*latch
	abrupt    *latch                // the stop is not orderly, so no unit waits for its connections
	abandoned atomic.Pointer[error] // why a unit may still be running, although the agent has stopped waiting for it
	err       error                 // why the stop was not reported; Run owns it until it has returned
}

// stopMode determines what happens to the units. A later mode overrides an earlier one.
type stopMode int32

const (
	restarting stopMode = iota // the agent keeps them, and those that outlive it keep running
	vacating                   // likewise, but it first waits for them to end; units of sets end only if they are reassigned
	shutOut                    // it keeps them, but none keeps running, since its certificate is revoked
	leaving                    // it gives them up, or was removed
	yielding                   // they belong to another copy of the agent, so nothing is reported
)

// stopStage is how far the stop has come.
type stopStage int

const (
	draining      stopStage = iota // the agent takes no new units
	drainOver                      // it no longer waits for units to end by themselves
	stoppingUnits                  // the units were told to stop
	returnedFromRun
)

func (s *shutdown) init(ephemeral bool) {
	for i := range s.stages {
		s.stages[i] = newLatch()
	}
	s.abrupt = newLatch()
	if ephemeral {
		s.escalate(leaving)
	}
}

func (s *shutdown) is(mode stopMode) bool     { return stopMode(s.mode.Load()) == mode }
func (s *shutdown) at(stage stopStage) *latch { return s.stages[stage] }

func (s *shutdown) escalate(mode stopMode) {
	for old := s.mode.Load(); old < int32(mode); old = s.mode.Load() {
		s.mode.CompareAndSwap(old, int32(mode))
	}
}

func (s *shutdown) advance(stage stopStage) {
	for _, passed := range s.stages[:stage+1] {
		passed.set()
	}
}

// cause returns why the units stop, according to the mode at the time of the call.
func (s *shutdown) cause() error {
	return [...]error{
		restarting: errAgentStopped, vacating: errAgentStopped, shutOut: classified{errAgentStopped, ErrRevoked},
		leaving: errAgentLeft, yielding: classified{errAgentStopped, ErrCloned},
	}[s.mode.Load()]
}

// beginDrain reports that the agent takes no new units. It may have been draining in another mode.
func (a *Agent) beginDrain() {
	a.shutdown.advance(draining)
	rungroup.Notify(a.stateChanged)
}

func (a *Agent) skipDrain() {
	a.beginDrain()
	a.shutdown.advance(drainOver)
}

// hurry implements agentapi.Controls.Stop.
func (a *Agent) hurry() {
	a.shutdown.abrupt.set()
	a.skipDrain()
}

// Drain makes the agent take no new units until it is restarted, and waits until none of its Runners' units runs or ctx is canceled.
// It stops none, and does not wait for those of a [Set] with PerAgent. Call it while Run runs.
func (a *Agent) Drain(ctx context.Context) error {
	a.shutdown.escalate(vacating)
	a.beginDrain()
	select {
	case <-a.drainReported.done:
	case <-a.shutdown.at(returnedFromRun).done:
		return errors.New("agent: Drain: Run has returned")
	case <-ctx.Done():
		return fmt.Errorf("agent: Drain: %w", ctx.Err())
	}
	// Units from before a restart need not have workers yet. A kind that the control plane does not declare never syncs.
	patience, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	for _, s := range a.supervisors {
		await(patience, s.synced.done)
	}
	if !a.awaitWorkers(ctx, func(w *worker) bool { return !w.perAgent }) {
		return fmt.Errorf("agent: Drain: %w", ctx.Err())
	}
	return nil
}

// Leave stops the agent's units, has them placed elsewhere at once whatever their policy, and makes Run return nil. It waits for that,
// and returns an error if the control plane could not be told. The agent's object stays, unless the agent is ephemeral.
// Call it while Run runs.
func (a *Agent) Leave(ctx context.Context) error {
	if a.shutdown.at(returnedFromRun).isSet() && !a.shutdown.is(leaving) {
		return errors.New("agent: Leave: Run has returned")
	}
	a.shutdown.escalate(leaving)
	a.skipDrain()
	if !await(ctx, a.shutdown.at(returnedFromRun).done) {
		return fmt.Errorf("agent: Leave: %w", ctx.Err())
	}
	if a.shutdown.err != nil {
		return fmt.Errorf("agent: Leave: %w", a.shutdown.err)
	}
	return nil
}

// drainingState returns whether the agent takes new units, and why not.
func (a *Agent) drainingState() (s agentapi.State) {
	s.Problem = cmp.Or(a.disk.problem(), a.engine.currentProblem(), a.watchProblem())
	switch closed := a.shutdown.at(draining).isSet(); {
	case closed && (a.shutdown.is(leaving) || a.shutdown.is(vacating)):
		s.Reason = agentapi.Leaving
	case closed:
		s.Reason = agentapi.Restarting
	case s.Problem != "":
		s.Reason = agentapi.Unhealthy
	}
	s.Draining = s.Reason != ""
	return s
}

// runUnits runs the units until ctx is canceled and the drain is over, the agent leaves, or the agent fails, which cancels alive. It waits
// until the units have stopped.
func (a *Agent) runUnits(ctx, alive context.Context) {
	units, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	last, stopLast := context.WithCancelCause(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	for _, s := range a.supervisors {
		s.lastToStop = last
		running.Go(func() { s.supervise(units) })
	}
	running.Go(func() {
		if await(units, ctx.Done()) && len(a.supervisors) > 0 {
			if awaited, _, _ := a.runningUnits(); a.cfg.DrainTimeout > 0 && len(awaited) > 0 {
				a.shutdown.escalate(vacating)
			}
			a.beginDrain()
			drain, cancel := context.WithTimeout(units, a.cfg.DrainTimeout)
			defer cancel()
			a.awaitWorkers(drain, (*worker).delaysStop)
		}
		a.shutdown.advance(drainOver)
	})
	defer context.AfterFunc(alive, a.shutdown.abrupt.set)()
	if !await(alive, a.shutdown.at(drainOver).done) || agentapi.Crashed(ctx) != nil {
		a.shutdown.abrupt.set()
	}
	stop(cmp.Or(agentapi.Crashed(ctx), a.shutdown.cause()))
	a.shutdown.advance(stoppingUnits)
	if agentapi.Crashed(ctx) == nil { // the others may need the per-agent units while they stop, as they need a proxy or a log shipper
		patience, cancel := context.WithTimeout(alive, a.longestGrace(false))
		defer cancel()
		a.awaitWorkers(patience, func(w *worker) bool { return !w.perAgent && w.running.Load() != nil })
	}
	stopLast(context.Cause(units))
	running.Wait()
}

// longestGrace returns the longest time to stop among the running units of sets with PerAgent, or among the others.
func (a *Agent) longestGrace(perAgent bool) (grace time.Duration) {
	for w := range a.workers {
		if w.perAgent == perAgent && w.started.Load() && !w.finished.isSet() {
			grace = max(grace, w.timeToStop())
		}
	}
	return grace
}

// delaysStop reports whether the unit gets the DrainTimeout to finish.
func (w *worker) delaysStop() bool {
	return w.policy.Restart != Always && !w.perAgent && w.started.Load() && !w.outlives()
}

// outlives reports whether the unit would keep running if the agent stopped now.
func (w *worker) outlives() bool {
	a := w.running.Load()
	return a != nil && a.record.Load() != nil && !w.link.shutdown.is(leaving)
}

// runningUnits implements agentapi.Controls.Units.
func (a *Agent) runningUnits() (awaited, others []string, grace time.Duration) {
	for w := range a.workers {
		switch {
		case w.finished.isSet() || !w.started.Load() || w.outlives():
			continue
		case w.delaysStop():
			awaited = append(awaited, w.name())
		default:
			others = append(others, w.name())
		}
	}
	slices.Sort(awaited)
	slices.Sort(others)
	return awaited, others, a.longestGrace(false) + a.longestGrace(true)
}

// awaitWorkers waits until no worker that matches is busy. It reports false if ctx is canceled first.
func (a *Agent) awaitWorkers(ctx context.Context, match func(*worker) bool) bool {
	for _, s := range a.supervisors {
		for {
			w := s.find(func(w *worker) bool { return !w.finished.isSet() && match(w) })
			if w == nil {
				break
			}
			if !await(ctx, w.finished.done) {
				return false
			}
		}
	}
	return true
}
