package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// The back-off between restarts. A run that lasts as long as the maximum resets it.
const (
	minRestartDelay = time.Second
	maxRestartDelay = time.Minute
)

// worker runs one binding of a unit, one attempt at a time, and reports how it ended.
type worker struct {
	*supervisor
	key     controller.Key
	binding string
	policy  Policy
	dir     string
	output  *unitLog
	log     *zap.Logger

	wanted   context.Context // canceled when the unit must stop, with an interruption as the cause
	stop     context.CancelCauseFunc
	changed  chan struct{}
	unbound  *latch // the control plane no longer has the binding
	finished *latch // work has returned

	latest  atomic.Pointer[kind.Instance]
	running atomic.Pointer[attempt] // nil between attempts
	started atomic.Bool             // this worker has started the unit, or is claiming a start

	// sessions are those under which this worker has claimed an Exclusive unit. Under any other, a different process may be running it.
	sessions sync.Map
}

// attempt is one call of Runner.Run.
type attempt struct {
	worker   *worker
	unit     kind.Instance
	offline  bool            // it starts without the control plane's consent
	reported chan struct{}   // closed when the control plane knows that it has started, or never will
	ctx      context.Context // of Runner.Run
}

func (s *supervisor) newWorker(ctx context.Context, unit kind.Instance) *worker {
	w := &worker{
		supervisor: s, key: controller.KeyOf(unit), binding: s.bindingOf(unit), policy: s.status(unit).Policy,
		changed: make(chan struct{}, 1), unbound: newLatch(), finished: newLatch(),
	}
	w.dir = filepath.Join(s.root, w.binding)
	w.log = s.agent.cfg.Logger.With(zap.Stringer(s.kind.Singular, w.key))
	w.output = openLog(w.dir, s.maxLogBytes, w.log)
	w.wanted, w.stop = context.WithCancelCause(ctx)
	return w
}

// update gives the worker the control plane's current version of its unit.
func (w *worker) update(unit kind.Instance) {
	w.latest.Store(&unit)
	if cause := stopRequest(unit, w.status(unit)); cause != nil {
		w.stop(cause)
	}
	notify(w.changed)
}

func (w *worker) unit() kind.Instance { return *w.latest.Load() }

func (w *worker) unbind() {
	w.unbound.set()
	w.stop(ErrUnbound)
}

// superseded reports whether the control plane has freed the unit's resources.
func (w *worker) superseded() bool { return w.unbound.isSet() || !active(w.status(w.unit())) }

// work runs the unit and reports its outcome. ctx is canceled when the agent stops.
func (w *worker) work(ctx context.Context) {
	defer w.finished.set()
	defer w.output.close()
	defer w.stop(ErrUnbound)
	if w.superseded() {
		w.remove(w.workDir())
		return
	}
	var result outcome
	if !w.load(filepath.Join(w.dir, outcomeFile), &result) {
		result = w.execute()
		for id := range w.sessions.Range {
			result.Sessions = append(result.Sessions, id.(string))
		}
		if result.Phase != Bound {
			w.save(outcomeFile, result)
			w.remove(filepath.Join(w.dir, unitFile))
		}
	}
	for _, id := range result.Sessions {
		w.sessions.Store(id, true)
	}
	if w.reportOutcome(ctx, &result) && result.Phase != Bound {
		w.remove(w.workDir())
	}
}

// execute runs and restarts the unit until it ends or is interrupted.
func (w *worker) execute() outcome {
	// The control plane may have given this unit the resources of one that is still stopping here.
	w.agent.awaitWorkers(w.wanted, func(other *worker) bool { return other != w && other.superseded() })
	delay := minRestartDelay
	for restart := false; ; restart = true {
		a, err := w.begin(restart)
		if err != nil {
			return interrupted(cmp.Or(context.Cause(w.wanted), err))
		}
		began := time.Now()
		result := w.runAttempt(a)
		if result.Reason == errSpecChanged.reason {
			continue
		}
		again := result.Phase == Failed && w.policy.Restart != "" || result.Phase == Succeeded && w.policy.Restart == Always
		if !again || exhausted(w.status(a.unit)) {
			return result
		}
		if time.Since(began) >= maxRestartDelay {
			delay = minRestartDelay
		}
		w.backOff(&result, delay, a.unit.GetGeneration())
		delay = min(2*delay, maxRestartDelay)
	}
}

// backOff reports a run that is to be repeated, and waits for the delay or a new spec.
func (w *worker) backOff(result *outcome, delay time.Duration, generation int64) {
	ctx, cancel := context.WithTimeout(w.wanted, delay)
	defer cancel()
	result.Phase = Bound
	report, cancelReport := context.WithTimeout(w.wanted, minPatience)
	defer cancelReport()
	_, _ = w.write(report, func(error) bool { return ctx.Err() == nil }, result.apply) // the next start replaces it
	w.awaitNewSpec(ctx, generation)
}

// awaitNewSpec reports whether the unit gets a later generation before ctx is canceled.
func (w *worker) awaitNewSpec(ctx context.Context, generation int64) bool {
	for w.unit().GetGeneration() <= generation {
		select {
		case <-w.changed:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// runAttempt calls the application's function, and cancels it when it has to stop.
func (w *worker) runAttempt(a *attempt) outcome {
	ctx, cancel := context.WithCancelCause(w.wanted)
	a.ctx = ctx
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer cancel(nil)
	w.saveUnit(a.unit)
	if err := files.MkdirAll(w.workDir(), 0o700); err != nil {
		return returned(err)
	}
	agentapi.WaitWhileFrozen(ctx)
	if w.policy.OnLost == Exclusive {
		id := w.status(a.unit).Session
		if w.agent.session.Load().remaining(id) <= 0 {
			return interrupted(errSessionExpired)
		}
		helpers.Go(func() {
			w.agent.awaitExpiry(ctx, id)
			cancel(errSessionExpired)
		})
	}
	helpers.Go(func() {
		defer close(a.reported)
		if a.offline {
			if _, err := w.write(ctx, always, w.claim(a.unit)); err != nil {
				cancel(err)
			}
		}
	})
	if w.policy.Restart == Always {
		helpers.Go(func() {
			if w.awaitNewSpec(ctx, a.unit.GetGeneration()) {
				cancel(errSpecChanged)
			}
		})
	}
	err := w.call(a)
	if ctx.Err() != nil {
		return interrupted(context.Cause(ctx))
	}
	return returned(err)
}

// call calls the application's function, and warns if it does not stop in time.
func (w *worker) call(a *attempt) (err error) {
	if a.ctx.Err() != nil {
		return a.ctx.Err()
	}
	w.running.Store(a)
	defer w.running.Store(nil)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() {
			if v := recover(); v != nil {
				err = fmt.Errorf("panic: %v", v)
				w.log.Error("Runner.Run panicked", zap.Any("panic", v), zap.ByteString("stack", debug.Stack()))
			}
		}()
		err = errors.New("Runner.Run exited its goroutine")
		err = w.run(a.ctx, a)
	}()
	select {
	case <-done:
	case <-a.ctx.Done():
	}
	select {
	case <-done:
	case <-time.After(w.policy.GracePeriod() + time.Second):
		w.log.Warn("Runner.Run has not returned within the grace period after its context was canceled", zap.Error(context.Cause(a.ctx)))
		<-done
	}
	return err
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
