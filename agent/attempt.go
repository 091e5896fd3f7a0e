package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/proctree"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// slowStop is how long a unit may take to stop before it is reported as not ready.
const slowStop = 100 * time.Millisecond

// runSeparator follows the binding in the ID of an attempt.
const runSeparator = "-run-"

// attempt is one call of Runner.Run or Runner.Prepare.
type attempt struct {
	worker   *worker
	id       string
	unit     kind.Instance
	before   kind.Instance // the worker's version of the unit before the start was claimed
	cluster  uint64        // Agent.restored at that time
	offline  bool          // it starts without the control plane's consent
	adopted  bool          // an earlier process has started it
	newData  bool          // see Task.NewData
	reported chan struct{} // closed when the control plane knows that it has started, or never will

	ctx     context.Context // canceled when the application's function has to stop
	cancel  context.CancelCauseFunc
	calling atomic.Bool // that function has not returned
	started *latch      // a Backend sets it later than the call

	ready    atomic.Bool            // what the unit or its probes have last reported
	activity atomic.Pointer[string] // of Runner.Prepare
	changed  chan struct{}          // one of these two has

	processes *proctree.Tree
	sockets   openSockets
	graceEnd  atomic.Pointer[time.Time] // set if Runner.BeforeStop uses a part of the grace period

	// Only a Backend sets these.
	record    atomic.Pointer[runRecord] // is replaced, and never changed
	recording chan struct{}             // has a value meanwhile
	usage     atomic.Pointer[Usage]
	cleanup   atomic.Pointer[func()]
}

func (w *worker) newAttempt(unit kind.Instance) *attempt {
	return &attempt{
		worker: w, id: w.binding + runSeparator + rand.Text()[:8], unit: unit, before: w.unit(), cancel: func(error) {},
		reported: make(chan struct{}), started: newLatch(), changed: make(chan struct{}, 1), recording: make(chan struct{}, 1),
		newData: w.data.isNew.Load() && w.running.Load() == nil, cluster: w.agent.restored.Load(),
	}
}

// runAttempt runs the unit once, and keeps the outcome until the next start.
func (w *worker) runAttempt(a *attempt) outcome {
	result := w.oversee(a)
	if result.unreported {
		return result
	}
	if a.adopted {
		w.output.endReplay()
	}
	result.Usage = a.usage.Load()
	a.updateRecord(func(r *runRecord) { r.Outcome = new(result) })
	w.previous, w.record = new(result), a.record.Load()
	if cleanup := a.cleanup.Load(); cleanup != nil {
		w.group.Go(*cleanup)
	}
	return result
}

// oversee calls the application's function, and cancels it when it has to stop.
func (w *worker) oversee(a *attempt) outcome {
	a.ctx, a.cancel = context.WithCancelCause(w.wanted)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer a.cancel(nil)
	w.saveUnit(a.unit)
	agentapi.WaitWhileFrozen(a.ctx)
	probes, err := w.probesOf(a, a.unit)
	switch {
	case err != nil && a.adopted: // its container must be stopped first
		a.cancel(unhealthy("%v", err))
	case err != nil:
		return returned(err)
	}
	a.ready.Store(w.readyAtStart(&probes) || a.adopted && a.record.Load().Ready)
	a.noteReady(a.ready.Load())
	if w.policy.OnLost == Exclusive {
		id := w.status(a.unit).Session
		if !a.adopted && w.agent.session.Load().remaining(id) <= 0 {
			return interrupted(errSessionExpired)
		}
		helpers.Go(func() {
			if a.adopted {
				id = w.adoptSession(a)
			}
			w.agent.awaitExpiry(a.ctx, id)
			a.cancel(errSessionExpired)
		})
	}
	helpers.Go(func() { a.cancel(w.follow(a)) })
	helpers.Go(func() { w.enforceTimeout(a) })
	if w.probes != nil || w.backend != nil {
		helpers.Go(func() { w.probe(a, &probes) })
		helpers.Go(func() { w.reportReadiness(a) })
	}
	if len(portsOf(w.status(a.unit))) > 0 {
		helpers.Go(func() { w.sleepWhenIdle(a) })
	}
	if w.prepare != nil {
		helpers.Go(func() { w.prepareChanges(a) })
	}
	return w.call(a)
}

// follow keeps a running attempt and the control plane in agreement, and returns why the attempt must stop. A restore can take the
// unit back to an earlier spec, phase or readiness, which the informer does not tell from a late event, so a read confirms a difference.
// It also follows each restore, of which the informer may show nothing: see noteRestored.
func (w *worker) follow(a *attempt) (err error) {
	if a.offline {
		_, err = w.write(a.ctx, always, w.claim(a, true))
	}
	close(a.reported)
	outdated := func(unit kind.Instance) bool { return w.mustRestart(a.unit, unit) && w.isPrepared(unit) }
	shownReady, cluster := w.status(a.unit).Ready, a.cluster
	for err == nil {
		checked := cluster
		cluster = w.agent.restored.Load()
		restored := cluster != checked
		if seen := w.unit(); restored || seen != a.before && (outdated(seen) || w.status(seen).Phase == Bound) {
			var since time.Time
			_, err = w.write(a.ctx, always, func(unit kind.Instance, s *UnitStatus) error {
				if outdated(unit) {
					since = cmp.Or(since, time.Now())
					return w.specChanged(a, unit, since)
				}
				if s.Phase != Bound {
					return nil
				}
				return w.claim(a, true)(unit, s)
			})
		}
		if s := w.status(w.unit()); err == nil && w.startedByOther(s) && s.Starts >= w.status(a.unit).Starts {
			err = w.contest(a.ctx, a.ready.Load)
		}
		if seen := w.unit(); err == nil && seen != a.before && w.status(seen).Phase == Running && w.status(seen).Ready != shownReady {
			shownReady = !shownReady
			err = w.restoreReadiness(a, shownReady)
		}
		if err == nil && restored {
			err = w.restoreReadiness(a, !a.ready.Load())
		}
		if err == nil {
			select {
			case <-w.changed:
			case <-a.ctx.Done():
				err = a.ctx.Err()
			}
		}
	}
	return err
}

// call calls the application's function. If that is slow to stop, the unit is reported as not ready meanwhile.
func (w *worker) call(a *attempt) outcome {
	if a.ctx.Err() != nil && !a.adopted {
		return interrupted(context.Cause(a.ctx))
	}
	defer w.trackProcesses(a)()
	defer a.sockets.open()()
	w.running.Store(a)
	defer w.running.Store(nil)
	if w.backend == nil {
		a.started.set()
	}
	ctx, finish := w.runContext(a)
	defer finish()
	result := w.callAsync(ctx, a, "Runner.Run", w.run)
	var err error
	select {
	case err = <-result:
		if a.ctx.Err() == nil && !errors.Is(err, agentapi.ErrAbandoned) {
			return returned(err)
		}
	case <-a.ctx.Done():
		err = w.awaitStop(a, result)
	}
	if errors.Is(err, agentapi.ErrAbandoned) {
		w.log.Error("the agent stops without reporting the unit as stopped", zap.Error(err))
		w.agent.abandoned.CompareAndSwap(nil, &errUnstopped)
		return outcome{unreported: true}
	}
	if a.detached() {
		return outcome{unreported: true}
	}
	return interrupted(context.Cause(a.ctx))
}

// callAsync calls one of the application's functions in a goroutine.
func (w *worker) callAsync(ctx context.Context, a *attempt, name string, function func(context.Context, *attempt) error) <-chan error {
	result := make(chan error, 1)
	a.calling.Store(true)
	go func() {
		err := errors.New(name + " exited its goroutine")
		defer func() {
			if v := recover(); v != nil {
				err = fmt.Errorf("panic: %v", v)
				w.log.Error(name+" panicked", zap.Any("panic", v), zap.ByteString("stack", debug.Stack()))
			}
			a.calling.Store(false)
			result <- err
		}()
		err = function(w.contextFor(ctx, a), a)
	}()
	return result
}

// contextFor returns the context for a function of the runner.
func (w *worker) contextFor(ctx context.Context, a *attempt) context.Context {
	if w.backend == nil {
		return ctx
	}
	return agentapi.WithRun(ctx, backendRun{a})
}

// awaitStop returns the result of a function whose context is canceled.
func (w *worker) awaitStop(a *attempt, result <-chan error) error {
	late := time.AfterFunc(w.policy.GracePeriod()+time.Second, func() {
		w.log.Warn("Runner.Run has not returned within the grace period after its context was canceled", zap.Error(context.Cause(a.ctx)))
		w.overdue.set()
	})
	defer late.Stop()
	var reporting sync.WaitGroup
	defer reporting.Wait()
	running, finish := context.WithCancel(context.WithoutCancel(a.ctx))
	defer finish()
	reporting.Go(func() {
		if rungroup.Sleep(running, slowStop) && !a.detached() {
			w.reportNotReady(running)
		}
	})
	return <-result
}

func (w *worker) reportNotReady(ctx context.Context) {
	_, _ = w.write(ctx, unreachable, func(_ kind.Instance, s *UnitStatus) error { // the outcome replaces it
		s.Ready = false
		return nil
	})
}

// awaitExpiry waits until units may no longer run under a session, or ctx is canceled.
func (a *Agent) awaitExpiry(ctx context.Context, id string) {
	a.exclusive.Add(1)
	defer a.exclusive.Add(-1)
	for {
		agentapi.WaitWhileFrozen(ctx)
		left := a.session.Load().remaining(id)
		if left <= 0 || !rungroup.Sleep(ctx, min(left, time.Second)) { // no timer notices a suspend
			return
		}
	}
}
