package agent

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent/internal/dircache"
	"github.com/keelson-dev/keelson/agent/internal/inputs"
	"github.com/keelson-dev/keelson/agent/internal/unitlog"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/proctree"
)

// slowStop is how long a unit may take to stop before it is reported as not ready.
const slowStop = 100 * time.Millisecond

// runSeparator follows the binding in the ID of an attempt.
const runSeparator = "-run-"

// attempt is one call of Runner.Run or Runner.Prepare. Its plain fields are set before another goroutine uses them.
type attempt struct {
	*taskEnv
	id       string
	unit     kind.Instance
	before   kind.Instance // the worker's version of the unit before the start was claimed
	previous *outcome      // of the previous run, or nil
	cluster  uint64        // link.restored at that time
	offline  bool          // it starts without the control plane's consent
	adopted  bool          // an earlier process has started it
	newData  bool          // see Task.NewData
	reported chan struct{} // closed when the control plane knows about the start, or never will

	// A request to stop cancels wanted. ctx is canceled immediately, or after the drain if the unit has ports.
	wanted         context.Context
	requestStop    context.CancelCauseFunc
	connections    connections
	askedToRestart atomic.Bool // with Task.Restart
	readsChanges   atomic.Bool // with Task.Changes

	ctx     context.Context // canceled when the application's function has to stop
	cancel  context.CancelCauseFunc
	calling atomic.Bool // that function has not returned
	started *latch      // a Backend sets it later than the call

	ready    atomic.Bool            // the readiness that the unit or its probes last reported
	activity atomic.Pointer[string] // of Runner.Prepare
	changed  chan struct{}          // signals a change of ready or activity

	processes *proctree.Tree
	lease     *dircache.Lease // see Task.Cache
	sockets   openSockets
	machineIP atomic.Pointer[netip.Addr] // set at the first use, since finding it can take a second
	graceEnd  atomic.Pointer[time.Time]  // set if Runner.BeforeStop uses a part of the grace period

	// Only a Backend sets these.
	record    atomic.Pointer[runRecord] // replaced, never modified
	recording chan struct{}             // holds a value while record is updated
	usage     atomic.Pointer[Usage]
	cleanup   atomic.Pointer[func()]
}

// taskEnv is the environment that the attempts of a binding provide to a Task and a Backend.
type taskEnv struct {
	binding *binding
	runner  *runner
	output  *unitlog.Log
	inputs  *inputs.Reader
	data    *unitData
	writer  *dataWriter
	ports   *unitPorts
	tokens  *unitTokens
	leases  *cacheLeases
	idle    *idleGate
	host    *proctree.Host
	engine  agentapi.Engine
}

func (e *taskEnv) newAttempt(unit kind.Instance) *attempt {
	b := e.binding
	return &attempt{
		taskEnv: e, id: b.id + runSeparator + rand.Text()[:8], unit: unit, before: b.unit(),
		cancel: func(error) {}, requestStop: func(error) {}, connections: connections{ended: make(chan struct{}, 1)},
		reported: make(chan struct{}), started: newLatch(), changed: make(chan struct{}, 1), recording: make(chan struct{}, 1),
		newData: e.data.isNew.Load() && b.running.Load() == nil, cluster: b.link.restored.Load(),
	}
}

// begin creates the attempt's contexts. The caller must call end.
func (a *attempt) begin(parent context.Context, drains bool) {
	a.wanted, a.requestStop = context.WithCancelCause(parent)
	a.ctx, a.cancel = a.wanted, a.requestStop
	if drains {
		a.ctx, a.cancel = context.WithCancelCause(context.WithoutCancel(parent))
	}
}

func (a *attempt) end() {
	a.cancel(nil)
	a.requestStop(nil)
}

// skipDrain carries out a pending request to stop while the application's function is not running.
func (a *attempt) skipDrain() {
	if a.wanted.Err() != nil {
		a.cancel(context.Cause(a.wanted))
	}
}

// call calls the application's function. If that is slow to stop, the unit is reported as not ready meanwhile.
func (a *attempt) call() outcome {
	a.skipDrain()
	if a.ctx.Err() != nil && !a.adopted {
		return interrupted(context.Cause(a.ctx))
	}
	defer a.trackProcesses()()
	defer a.sockets.open()()
	a.binding.running.Store(a)
	defer a.binding.running.Store(nil)
	if a.runner.backend == nil {
		a.started.set()
	}
	ctx, finish := a.runContext()
	defer finish()
	result := a.callAsync(ctx, "Runner.Run", a.runner.run)
	var err error
	select {
	case err = <-result:
		if a.askedToRestart.Load() || !isPlanned(context.Cause(a.wanted)) { // a run that ends by itself in a drain keeps its result
			a.skipDrain()
		}
		if a.ctx.Err() == nil && !errors.Is(err, agentapi.ErrAbandoned) {
			return returned(err)
		}
	case <-a.ctx.Done():
		err = a.awaitStop(result)
	}
	if errors.Is(err, agentapi.ErrAbandoned) {
		a.binding.log.Error("the agent stops without reporting the unit as stopped", zap.Error(err), logctx.Field(a.ctx))
		a.binding.link.shutdown.abandoned.CompareAndSwap(nil, &errUnstopped)
		return outcome{unreported: true}
	}
	if a.detached() {
		return outcome{unreported: true}
	}
	return interrupted(context.Cause(a.ctx))
}

// callAsync calls one of the application's functions in a goroutine.
func (a *attempt) callAsync(ctx context.Context, name string, function func(context.Context, *attempt) error) <-chan error {
	result := make(chan error, 1)
	a.calling.Store(true)
	go func() {
		err := errors.New(name + " exited its goroutine")
		defer func() {
			if v := recover(); v != nil {
				err = fmt.Errorf("panic: %v", v)
				a.binding.log.Error(name+" panicked", zap.String("panic", a.output.Masked(fmt.Sprint(v))),
					zap.ByteString("stack", debug.Stack()), logctx.Field(ctx))
			}
			a.mask(&err)
			a.calling.Store(false)
			result <- err
		}()
		err = function(a.contextFor(ctx), a)
	}()
	return result
}

// contextFor returns the context for a function of the runner.
func (a *attempt) contextFor(ctx context.Context) context.Context {
	ctx = logctx.WithScope(ctx, a.binding.logScope)
	if a.runner.backend == nil {
		return ctx
	}
	return agentapi.WithRun(ctx, backendRun{a})
}

// awaitStop returns the result of a function whose context is canceled.
func (a *attempt) awaitStop(result <-chan error) error {
	late := time.AfterFunc(a.binding.policy.GracePeriod()+time.Second, func() {
		a.binding.log.Warn("Runner.Run has not returned within the grace period after its context was canceled",
			zap.Error(context.Cause(a.ctx)), logctx.Field(a.ctx))
		a.binding.overdue.set()
	})
	defer late.Stop()
	var reporting sync.WaitGroup
	defer reporting.Wait()
	running, finish := context.WithCancel(context.WithoutCancel(a.ctx))
	defer finish()
	reporting.Go(func() {
		if rungroup.Sleep(running, slowStop) && !a.detached() {
			a.binding.reportNotReady(running)
		}
	})
	return <-result
}
