package agent

import (
	"cmp"
	"context"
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

// attempt is one call of Runner.Run.
type attempt struct {
	worker   *worker
	unit     kind.Instance
	before   kind.Instance   // the worker's version of the unit before the start was claimed
	offline  bool            // it starts without the control plane's consent
	reported chan struct{}   // closed when the control plane knows that it has started, or never will
	ready    atomic.Bool     // what the unit has last reported
	ctx      context.Context // of Runner.Run

	processes *proctree.Tree
}

// runAttempt calls the application's function, and cancels it when it has to stop.
func (w *worker) runAttempt(a *attempt) outcome {
	ctx, cancel := context.WithCancelCause(w.wanted)
	a.ctx = ctx
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer cancel(nil)
	w.saveUnit(a.unit)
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
	helpers.Go(func() { cancel(w.follow(a)) })
	return w.call(a)
}

// follow keeps a running attempt and the control plane in agreement, and returns why the attempt must stop. A restore can take the
// unit back to an earlier spec or phase, which the informer does not tell from a late event, so a difference is confirmed by a read.
func (w *worker) follow(a *attempt) (err error) {
	if a.offline {
		_, err = w.write(a.ctx, always, w.claim(a.unit))
	}
	close(a.reported)
	outdated := func(unit kind.Instance) bool { return w.policy.Restart == Always && !w.kind.SameSpec(unit, a.unit) }
	for err == nil {
		if seen := w.unit(); seen != a.before && (outdated(seen) || w.status(seen).Phase == Bound) {
			var since time.Time
			_, err = w.write(a.ctx, always, func(unit kind.Instance, s *UnitStatus) error {
				if outdated(unit) {
					since = cmp.Or(since, time.Now())
					return w.specChanged(a, unit, since)
				}
				if s.Phase != Bound {
					return nil
				}
				err := w.claim(a.unit)(unit, s)
				s.Ready = s.Ready || a.ready.Load()
				return err
			})
		}
		if s := w.status(w.unit()); err == nil && w.startedByOther(s) && s.Starts >= w.status(a.unit).Starts {
			err = w.contest(a.ctx, func() bool { return !w.policy.ReportsReady || a.ready.Load() })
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
	if a.ctx.Err() != nil {
		return interrupted(context.Cause(a.ctx))
	}
	defer w.trackProcesses(a)()
	w.running.Store(a)
	defer w.running.Store(nil)
	running, finish := context.WithCancel(context.WithoutCancel(a.ctx))
	err := errors.New("Runner.Run exited its goroutine")
	go func() {
		defer finish()
		defer func() {
			if v := recover(); v != nil {
				err = fmt.Errorf("panic: %v", v)
				w.log.Error("Runner.Run panicked", zap.Any("panic", v), zap.ByteString("stack", debug.Stack()))
			}
		}()
		err = w.run(a.ctx, a)
	}()
	select {
	case <-running.Done():
	case <-a.ctx.Done():
	}
	if a.ctx.Err() == nil {
		return returned(err)
	}
	late := time.AfterFunc(w.policy.GracePeriod()+time.Second, func() {
		w.log.Warn("Runner.Run has not returned within the grace period after its context was canceled", zap.Error(context.Cause(a.ctx)))
		w.overdue.set()
	})
	defer late.Stop()
	if rungroup.Sleep(running, slowStop) {
		w.reportNotReady(running)
	}
	<-running.Done()
	return interrupted(context.Cause(a.ctx))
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
