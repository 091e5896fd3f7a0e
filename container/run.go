package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container/internal/sandbox"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/mask"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// lateOutput is how long a runtime behind a socket may take to write the last output of a container, and to report an OOM kill.
const lateOutput = 50 * time.Millisecond

// run is one start of a unit. Only its own goroutine changes it, and others read it after started is closed.
type run struct {
	*engine
	*unit
	handle agentapi.Run
	dir    string // for its own files
	state  *state

	sandboxID, containerID string // empty until the container is created
	started                chan struct{}
	output                 *output
	collected              bool // the container has exited; only the run's goroutine reads this

	namespaceFile sandbox.Network // of its own network, if the runtime reports it
	subnets       []netip.Prefix  // of the machine, when the firewall was last applied; keepIsolated takes it over
	guard         sandbox.Guard   // likewise
	commands      commands
	cpu           atomic.Uint64 // see raiseCPU
}

// run runs a unit until its container has exited, or is stopped or detached.
func (e *engine) run(ctx context.Context, u *unit) error {
	handle := agentapi.RunOf(ctx)
	r := &run{engine: e, unit: u, handle: handle, dir: e.runDir(handle.ID()), started: make(chan struct{})}
	usable, patience := e.opened, ctx.Done()
	if handle.Adopted() { // it is running already, and may have to be stopped
		usable, patience = e.connected, handle.Abandon()
	}
	if !await(usable, patience) {
		return r.giveUp(handle.Adopted(), errors.New("the runtime is unavailable"))
	}
	e.runs.Store(handle.ID(), r)
	handle.Defer(func() {
		e.remove(context.WithoutCancel(ctx), handle.ID())
		e.runs.Delete(handle.ID())
	})
	begin := r.create
	if handle.Adopted() {
		begin = r.adopt
	}
	if err := begin(ctx); err != nil {
		return err
	}
	r.output = r.followOutput(ctx) // before the start, which needs the first checkpoint
	defer r.output.stop()
	oomKills := r.newOOMWatcher()
	defer oomKills.finish(context.WithoutCancel(ctx))
	following, stop := context.WithCancel(ctx)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer stop()
	helpers.Go(func() { r.followSecrets(following) })
	helpers.Go(func() { r.keepIsolated(following) })
	helpers.Go(func() { oomKills.watch(following) })
	ended, err := r.wait(ctx)
	switch {
	case ctx.Err() == nil:
		return r.finish(ctx, ended, err)
	case handle.Detached():
		r.output.pause()
		return context.Cause(ctx)
	}
	return cmp.Or(r.stop(context.WithoutCancel(ctx)), context.Cause(ctx)) // a caller that wraps Runner.Run may have canceled it
}

// giveUp returns the result of a run that the agent's stop has interrupted. exists reports whether it may have a container.
func (r *run) giveUp(exists bool, cause error) error {
	if !exists || r.handle.Detached() {
		return cause
	}
	return fmt.Errorf("%w: %w", agentapi.ErrAbandoned, cause)
}

// insist repeats a step until it succeeds or the agent stops, whether or not ctx is canceled.
func (r *run) insist(ctx context.Context, limit time.Duration, step func(context.Context) error) error {
	for warned := false; ; warned = true {
		one, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
		err := step(one)
		cancel()
		if err == nil {
			return nil
		}
		if !warned {
			r.Logger.Warn("cannot reach a unit's container; retrying", zap.String("unit", r.name), zap.Error(err))
		}
		select {
		case <-time.After(retryDelay):
		case <-r.handle.Abandon():
			return r.giveUp(true, err)
		}
	}
}

// adopt finds the container that an earlier process has created.
func (r *run) adopt(ctx context.Context) error {
	r.state = r.loadState()
	for _, secret := range slices.Concat(r.state.Masks, slices.Concat(slices.Collect(maps.Values(r.state.Updates))...)) {
		if mask.Applies(string(secret)) { // as before the restart
			r.mask(string(secret))
		}
	}
	var found []*runtimeapi.Container
	err := r.insist(ctx, callTimeout, func(ctx context.Context) (err error) {
		found, err = r.rt.ListContainers(ctx, &runtimeapi.ContainerFilter{LabelSelector: r.labels(r.handle.ID())})
		return err
	})
	switch {
	case err != nil:
		return err
	case len(found) == 0:
		r.followOutput(ctx).finish()
		return fmt.Errorf("%w: the runtime no longer has it", agentapi.ErrLost)
	}
	r.sandboxID, r.containerID = found[0].PodSandboxId, found[0].Id
	if r.state.Address == "" {
		return nil
	}
	err = r.insist(ctx, callTimeout, func(ctx context.Context) error {
		_, err := r.findNetwork(ctx)
		return ignoreNotFound(err)
	})
	if err == nil {
		r.renewIsolation(ctx)
	}
	return err
}

// wait starts the container if that has not been done, and returns its status when it has exited.
func (r *run) wait(ctx context.Context) (*runtimeapi.ContainerStatus, error) {
	changed, stop := r.exits.watch(r.containerID)
	defer stop()
	for starts := 0; ctx.Err() == nil; {
		response, err := r.rt.ContainerStatus(ctx, r.containerID, false)
		switch s := response.GetStatus(); {
		case status.Code(err) == codes.NotFound:
			return nil, fmt.Errorf("%w: the runtime no longer has it", agentapi.ErrLost)
		case err != nil:
			rungroup.Sleep(ctx, retryDelay)
		case s.State == runtimeapi.ContainerState_CONTAINER_EXITED:
			return s, nil
		case s.State == runtimeapi.ContainerState_CONTAINER_CREATED && r.handle.Adopted() && r.policy.OnLost == agent.Exclusive:
			return nil, fmt.Errorf("%w: the agent exited before it started", agentapi.ErrLost) // and its session may have expired since
		case s.State == runtimeapi.ContainerState_CONTAINER_CREATED:
			if err := r.start(ctx, &starts); err != nil {
				return nil, err
			}
		case s.State == runtimeapi.ContainerState_CONTAINER_UNKNOWN:
			return nil, fmt.Errorf("%w: the runtime does not know its state", agentapi.ErrLost)
		default:
			r.setStarted()
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}
	return nil, ctx.Err()
}

// start tries to start the container. A failure is final only if it repeats, because a runtime rejects a start while a crashed agent's
// start is under way. A failure that the container causes usually leaves it exited instead.
func (r *run) start(ctx context.Context, failures *int) error {
	const maxFailures = 5
	one, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout) // a canceled start would destroy the container
	defer cancel()
	err := r.rt.StartContainer(one, r.containerID)
	if err == nil {
		return nil
	}
	if !unavailable(err) {
		*failures++
	}
	switch {
	case *failures >= maxFailures && r.handle.Adopted():
		return fmt.Errorf("%w: %w", agentapi.ErrLost, err)
	case *failures >= maxFailures:
		return startError(err)
	case *failures != 1:
		rungroup.Sleep(ctx, retryDelay)
	}
	return nil
}

func (r *run) setStarted() {
	if !rungroup.IsClosed(r.started) {
		close(r.started)
		r.handle.Started()
	}
}

// stop stops the container within its grace period, and collects its output and usage.
func (r *run) stop(ctx context.Context) error {
	grace := r.handle.GraceLeft()
	deadline := time.Now().Add(grace)
	err := r.insist(ctx, grace+callTimeout, func(ctx context.Context) error {
		left := max(0, time.Until(deadline).Round(time.Second))
		return ignoreNotFound(r.rt.StopContainer(ctx, r.containerID, int64(left/time.Second)))
	})
	if err == nil {
		r.collect(ctx)
	}
	return err
}

// collect takes the rest of the output and the usage of a container that has exited.
func (r *run) collect(ctx context.Context) {
	if r.can.Images {
		rungroup.Sleep(ctx, lateOutput)
	}
	r.collected = true
	r.output.finish()
	if meter, ok := r.rt.(kruntime.Meter); ok {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if cpu, memory, err := meter.ContainerUsage(ctx, r.containerID); err == nil && (cpu > 0 || memory > 0) {
			r.handle.SetUsage(cpu, memory)
		}
	}
}

// finish returns the result of a run, given that of wait.
func (r *run) finish(ctx context.Context, ended *runtimeapi.ContainerStatus, err error) error {
	if err != nil { // it may be in any state
		return cmp.Or(r.stop(context.WithoutCancel(ctx)), err)
	}
	r.collect(ctx)
	if ended.ExitCode == 0 {
		return nil
	}
	if later, err := r.rt.ContainerStatus(ctx, r.containerID, false); err == nil {
		ended = later.Status
	}
	exit := &exitError{code: int(ended.ExitCode), detail: ended.Message}
	switch {
	case ended.Reason == unitstate.ReasonOOMKilled:
		exit.detail = "it ran out of memory"
		if r.Limits.MemoryBytes > 0 {
			exit.detail += fmt.Sprintf(", of which its limit is %d bytes", r.Limits.MemoryBytes)
		}
		return &agentapi.Failure{Reason: unitstate.ReasonOOMKilled, Err: exit}
	case ended.Reason == unitstate.ReasonStartError && r.handle.Adopted(): // the crash may have canceled the start
		return fmt.Errorf("%w: %s", agentapi.ErrLost, ended.Message)
	case ended.Reason == unitstate.ReasonStartError:
		return startError(errors.New(ended.Message + r.Limits.suspicion()))
	case r.diedWithSandbox(ctx, ended):
		return fmt.Errorf("%w: its sandbox has stopped, as it does in a reboot", agentapi.ErrLost)
	}
	return exit
}

// diedWithSandbox reports whether a container was killed or forgotten together with its sandbox, so that its exit code is not a result.
func (r *run) diedWithSandbox(ctx context.Context, ended *runtimeapi.ContainerStatus) bool {
	const sigkill, sigterm, unknown = 137, 143, 255
	if !slices.Contains([]int32{sigkill, sigterm, unknown, -1}, ended.ExitCode) {
		return false
	}
	pod, err := r.rt.PodSandboxStatus(ctx, r.sandboxID, false)
	return status.Code(err) == codes.NotFound || (err == nil && pod.Status.GetState() != runtimeapi.PodSandboxState_SANDBOX_READY)
}

func startError(err error) error {
	if s, ok := status.FromError(err); ok && errors.Unwrap(err) == nil { // without "rpc error: code = ..."
		err = errors.New(s.Message())
	}
	return &agentapi.Failure{Reason: unitstate.ReasonStartError, Err: err}
}

// exitError is the result of a container or command that has exited with a code other than 0.
type exitError struct {
	code   int
	detail string
}

func (e *exitError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("exit status %d: %s", e.code, e.detail), ": ")
}

// ExitCode returns the exit code. Package agent looks for this method.
func (e *exitError) ExitCode() int { return e.code }
