package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/agentapi"
)

// Drain makes the agent take no new units until it is restarted, and waits until none of its Runners' units runs or ctx is canceled.
// It stops none, and does not wait for those of a [Set] with PerAgent. Call it while Run runs.
func (a *Agent) Drain(ctx context.Context) error {
	a.vacating.Store(true)
	a.draining.set()
	notify(a.stateChanged) // it may have been draining for another reason
	select {
	case <-a.drainReported.done:
	case <-a.stopped.done:
		return errors.New("agent: Drain: Run has returned")
	case <-ctx.Done():
		return fmt.Errorf("agent: Drain: %w", ctx.Err())
	}
	// Units from before a restart need not have workers yet. A kind that the control plane does not declare never syncs.
	patience, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	for _, s := range a.supervisors {
		select {
		case <-s.synced.done:
		case <-patience.Done():
		}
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
	if a.stopped.isSet() && !a.leaves() {
		return errors.New("agent: Leave: Run has returned")
	}
	a.leaving.set()
	select {
	case <-a.stopped.done:
	case <-ctx.Done():
		return fmt.Errorf("agent: Leave: %w", ctx.Err())
	}
	if a.stopErr != nil {
		return fmt.Errorf("agent: Leave: %w", a.stopErr)
	}
	return nil
}

// leaves reports whether the agent gives up its units when it stops.
func (a *Agent) leaves() bool { return a.cfg.Ephemeral || a.leaving.isSet() }

// drainingState returns whether the agent takes new units, and why not.
func (a *Agent) drainingState() (s agentapi.State) {
	s.Problem = cmp.Or(a.disk.problem(), a.engine.currentProblem())
	switch draining := a.draining.isSet(); {
	case draining && (a.leaves() || a.vacating.Load()):
		s.Reason = agentapi.Leaving
	case draining:
		s.Reason = agentapi.Restarting
	case s.Problem != "":
		s.Reason = agentapi.Unhealthy
	}
	s.Draining = s.Reason != ""
	return s
}

// runUnits runs the units until ctx is canceled and the drain is over, the agent leaves, or it fails, which cancels alive. It waits
// until they have stopped.
func (a *Agent) runUnits(ctx, alive context.Context) {
	units, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	last, stopLast := context.WithCancelCause(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	for _, s := range a.supervisors {
		s.lastToStop = last
		running.Go(func() { s.supervise(units) })
	}
	drained := make(chan struct{})
	running.Go(func() {
		defer close(drained)
		select {
		case <-units.Done():
			return
		case <-ctx.Done():
		}
		if len(a.supervisors) > 0 {
			if awaited, _, _ := a.runningUnits(); a.cfg.DrainTimeout > 0 && len(awaited) > 0 {
				a.vacating.Store(true)
			}
			a.draining.set()
			drain, cancel := context.WithTimeout(units, a.cfg.DrainTimeout)
			defer cancel()
			a.awaitWorkers(drain, (*worker).delaysStop)
		}
	})
	select {
	case <-drained:
	case <-a.leaving.done:
		a.draining.set()
	case <-a.hurried.done:
		a.draining.set()
	case <-alive.Done():
	}
	if crash := agentapi.Crashed(ctx); crash != nil {
		stop(crash)
	} else if a.cloned.Load() {
		stop(classified{errAgentStopped, ErrCloned})
	} else if a.leaves() || a.removed.Load() {
		stop(errAgentLeft)
	} else {
		a.restarting.Store(!a.revoked.Load())
		stop(errAgentStopped)
	}
	a.stopping.set()
	if agentapi.Crashed(ctx) == nil { // the others may need the per-agent units while they stop, as they need a proxy or a log shipper
		patience, cancel := context.WithTimeout(alive, a.longestGrace(false))
		defer cancel()
		a.awaitWorkers(patience, func(w *worker) bool { return !w.perAgent && w.running.Load() != nil })
	}
	stopLast(context.Cause(units))
	running.Wait()
}

// longestGrace returns the longest grace period among the running units of sets with PerAgent, or among the others.
func (a *Agent) longestGrace(perAgent bool) (grace time.Duration) {
	for _, s := range a.supervisors {
		for _, w := range *s.workers.Load() {
			if w.perAgent == perAgent && w.started.Load() && !w.finished.isSet() {
				grace = max(grace, w.policy.GracePeriod())
			}
		}
	}
	return grace
}

// delaysStop reports whether the unit gets the DrainTimeout to finish.
func (w *worker) delaysStop() bool {
	return w.policy.Restart != Always && !w.perAgent && w.started.Load() && !w.outlives()
}

// runningUnits implements agentapi.Controls.Units.
func (a *Agent) runningUnits() (awaited, others []string, grace time.Duration) {
	for _, s := range a.supervisors {
		for _, w := range *s.workers.Load() {
			switch {
			case w.finished.isSet() || !w.started.Load() || w.outlives():
				continue
			case w.delaysStop():
				awaited = append(awaited, w.name())
			default:
				others = append(others, w.name())
			}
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
			select {
			case <-w.finished.done:
			case <-ctx.Done():
				return false
			}
		}
	}
	return true
}

// latch is a flag that is set once, and that goroutines can wait for.
type latch struct {
	done chan struct{}
	set  func()
}

func newLatch() *latch {
	done := make(chan struct{})
	return &latch{done, sync.OnceFunc(func() { close(done) })}
}

func (l *latch) isSet() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}
