package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// beforeStopFailed is the reason of the event about an error of Runner.BeforeStop.
const beforeStopFailed = "BeforeStopFailed"

// runContext returns the context of Runner.Run. It is canceled after the attempt's context, once Runner.BeforeStop has had its turn. The
// unit's processes are stopped at the same moment. Call finish when Run has returned.
func (a *attempt) runContext() (_ context.Context, finish func()) {
	if a.runner.beforeStop == nil {
		release := context.AfterFunc(a.ctx, a.processes.Stop)
		return a.ctx, func() { release() }
	}
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(a.ctx))
	var calls sync.WaitGroup
	calls.Go(func() {
		if !await(ctx, a.ctx.Done()) {
			return
		}
		grace := a.binding.policy.GracePeriod()
		deadline := time.Now().Add(grace)
		if a.mayHandOver() {
			a.graceEnd.Store(&deadline)
			turn, endTurn := context.WithTimeout(ctx, grace/2)
			calls.Go(func() {
				defer endTurn()
				a.callBeforeStop(turn)
			})
			a.awaitTurn(turn)
		}
		cancel(context.Cause(a.ctx))
		a.processes.StopBy(deadline)
	})
	return ctx, func() {
		cancel(context.Cause(a.ctx))
		calls.Wait()
	}
}

// mayHandOver reports whether an attempt that has to stop may keep running for Runner.BeforeStop.
func (a *attempt) mayHandOver() bool {
	cause := context.Cause(a.ctx)
	mustStopNow := a.detached() || agentapi.Crashed(a.ctx) != nil || errors.Is(cause, ErrCloned) || errors.Is(cause, ErrSessionExpired)
	if mustStopNow {
		return false
	}
	if a.binding.policy.OnLost == Exclusive { // its session may also have expired, for example while no agent was running
		unit, _ := a.newestUnit()
		if a.binding.link.session.Load().remaining(a.binding.status(unit).Session) <= 0 {
			return false
		}
	}
	return a.started.isSet() || (a.adopted && !undecodable.Is(a.unit))
}

// awaitTurn waits until the turn of Runner.BeforeStop is over, or a test crashes the agent.
func (a *attempt) awaitTurn(turn context.Context) {
	if await(turn, a.binding.link.shutdown.at(stoppingUnits).done) && agentapi.Crashed(turn) == nil {
		<-turn.Done()
	}
}

func (a *attempt) callBeforeStop(ctx context.Context) {
	if !await(ctx, a.started.done) || ctx.Err() != nil { // an adopted container has to be found first
		return
	}
	err := func() (err error) {
		defer a.mask(&err)
		defer catch("Runner.BeforeStop", &err)
		return a.runner.beforeStop(a.contextFor(ctx), a)
	}()
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		late := fmt.Errorf("it has not finished within %s, which is half of the grace period", a.binding.policy.GracePeriod()/2)
		err = errors.Join(late, err)
	}
	if err != nil {
		a.binding.log.Warn("Runner.BeforeStop has failed; stopping the unit", zap.Error(err), logctx.Field(ctx))
		a.binding.warn(beforeStopFailed, "The unit is stopped although BeforeStop has failed: "+shorten(err.Error()))
	}
}

// GraceLeft implements agentapi.Run.
func (r backendRun) GraceLeft() time.Duration {
	const negligible = 100 * time.Millisecond // runtimes count in seconds, and a quick Runner.BeforeStop must not cost one
	if end := r.graceEnd.Load(); end != nil {
		return max(0, (time.Until(*end) + negligible).Truncate(time.Second))
	}
	return r.binding.policy.GracePeriod()
}
