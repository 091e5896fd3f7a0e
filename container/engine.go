package container

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/container/internal/images"
	"github.com/keelson-dev/keelson/container/internal/shares"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/process"
)

const (
	// The labels of sandboxes and containers. The owner is the engine's directory, which no other running agent has.
	ownerLabel = "container.keelson.dev/owner"
	runLabel   = "container.keelson.dev/run"

	// graceAnnotation holds the seconds that the container of a sandbox gets to stop after a crash of the agent.
	graceAnnotation = "container.keelson.dev/grace-seconds"

	retryDelay     = time.Second      // after a call that the runtime could not serve
	dialTimeout    = 5 * time.Second  // of one attempt to reach a runtime's socket
	callTimeout    = 30 * time.Second // of a call that must not be canceled halfway, in addition to any grace period
	healthInterval = 5 * time.Second
	sweepInterval  = time.Minute
)

// engine runs the containers of one agent.
type engine struct {
	agentapi.EngineConfig
	host Host

	connected chan struct{} // closed when the fields after the next are set
	opened    chan struct{} // closed after the first sweep, after which new containers may start

	owner  string
	rt     kruntime.Runtime
	can    kruntime.Capabilities
	images *images.Store

	runs  sync.Map // each *run by its ID, from before it has a sandbox until that is removed
	exits *exits

	copiers *shares.Slots // for a batch of output, so that one namespace cannot take all CPUs

	// prepared holds a preparedImage by unit.workDir until the next start, which would otherwise ask the registry about the tag latest
	// again.
	prepared sync.Map
}

type preparedImage struct{ name, ref string }

// Run implements agentapi.Engine. It keeps running through any outage of the runtime.
func (e *engine) Run(ctx context.Context) error {
	failures := rungroup.NewFailures(e.Logger)
	report := func(err error) {
		if ctx.Err() != nil {
			return
		}
		failures.Report("container runtime", err)
		problem := ""
		if err != nil { // each change is written to the store, so the details are only in the log
			problem = "its container runtime is unavailable: see the agent's log"
		}
		e.SetProblem(problem)
	}
	succeed := func(step func(context.Context) error) bool {
		for {
			err := step(ctx)
			if err == nil {
				return true
			}
			if report(err); !rungroup.Sleep(ctx, retryDelay) {
				return false
			}
		}
	}
	if !succeed(e.open) {
		return nil
	}
	defer e.close(ctx)
	if !succeed(e.openImages) {
		return nil
	}
	close(e.connected)
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { e.exits.run(ctx, e.rt, e.owner) })
	if !succeed(e.sweep) {
		return nil
	}
	report(nil)
	close(e.opened)
	loops.Go(func() { e.images.Run(ctx) })
	loops.Go(func() {
		for rungroup.Sleep(ctx, sweepInterval) { // for sandboxes whose removal has failed, or whose creation outlasted its call
			if err := e.sweep(ctx); ctx.Err() == nil {
				failures.Report("remove unused containers", err)
			}
		}
	})
	for rungroup.Sleep(ctx, healthInterval) {
		report(e.checkHealth(ctx))
	}
	return nil
}

func (e *engine) open(ctx context.Context) (err error) {
	dir := filepath.Join(e.Dir, "runtime")
	if err := files.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if e.owner, err = filepath.EvalSymlinks(e.Dir); err != nil {
		return err
	}
	if e.host.Endpoint != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, dialTimeout)
		defer cancel()
	}
	if e.rt, err = e.host.open(ctx, dir, e.DataDir, e.Logger); err != nil {
		return err
	}
	if reporter, ok := e.rt.(kruntime.CapabilityReporter); ok {
		e.can = reporter.Capabilities()
	}
	if _, processes := e.rt.(*process.Runtime); processes && !e.can.Outlives {
		e.Logger.Warn("main does not begin with process.Main(), so units can have no mounts or Secret files, " +
			"and their children survive a crash of the agent")
	}
	return nil
}

func (e *engine) openImages(context.Context) (err error) {
	e.images, err = images.Open(e.rt, images.Config{Dir: filepath.Join(e.Dir, "images"), PullTimeout: e.host.PullTimeout, Logger: e.Logger})
	return err
}

func (e *engine) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	if err := e.rt.Close(ctx); err != nil {
		e.Logger.Warn("cannot close the container runtime", zap.Error(err))
	}
}

func (e *engine) checkHealth(ctx context.Context) error {
	ready, err := e.condition(ctx, runtimeapi.RuntimeReady)
	if err == nil && !ready {
		return errors.New("the runtime reports that it is not ready")
	}
	return err
}

// condition reports whether a condition in the runtime's status is true.
func (e *engine) condition(ctx context.Context, name string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	response, err := e.rt.Status(ctx, false)
	holds := func(c *runtimeapi.RuntimeCondition) bool { return c.Type == name && c.Status }
	return slices.ContainsFunc(response.GetStatus().GetConditions(), holds), err
}

// prepare checks a unit and pulls its image.
func (e *engine) prepare(ctx context.Context, u *unit) error {
	handle := agentapi.RunOf(ctx)
	slow := time.AfterFunc(retryDelay, func() { handle.SetActivity("waiting for the container runtime") })
	opened := await(e.opened, ctx.Done())
	if slow.Stop(); !opened {
		return ctx.Err()
	}
	if err := e.check(ctx, &u.Spec, u.policy); err != nil {
		return err
	}
	if _, err := u.readSecrets(ctx); err != nil { // or a rollout would stop the predecessor for a unit that cannot start
		return err
	}
	return e.whileDown(ctx, func() error {
		ref, release, err := e.ensureImage(ctx, u, u.PullAlways)
		if err == nil {
			e.prepared.Store(u.workDir, preparedImage{u.Image, ref})
			release()
		}
		return err
	})
}

// holdImage returns the image for a start.
func (e *engine) holdImage(ctx context.Context, u *unit) (ref string, release func(), err error) {
	if value, ok := e.prepared.LoadAndDelete(u.workDir); ok && value.(preparedImage).name == u.Image {
		if ref, release, err = e.images.Ensure(ctx, images.Request{Image: value.(preparedImage).ref, Namespace: u.namespace}); err == nil {
			return ref, release, nil
		}
	}
	if u.PullSecret == "" {
		return e.ensureImage(ctx, u, false)
	}
	brief, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if _, err := u.secret(brief, u.PullSecret); err != nil && brief.Err() != nil { // the agent is offline, but the image may be present
		if ref, release, err = e.images.Ensure(ctx, images.Request{Image: u.Image, Namespace: u.namespace}); err == nil {
			return ref, release, nil
		}
	}
	return e.ensureImage(ctx, u, false)
}

func (e *engine) ensureImage(ctx context.Context, u *unit, always bool) (ref string, release func(), err error) {
	request := images.Request{Image: u.Image, Namespace: u.namespace, Always: always}
	request.Pulling = func() { agentapi.RunOf(ctx).SetActivity("pulling the image " + u.Image) }
	request.Waiting = func() (resume func()) {
		agentapi.RunOf(ctx).SetActivity("waiting for other pulls before that of the image " + u.Image)
		return request.Pulling
	}
	if u.PullSecret != "" {
		if request.Secret, err = u.secret(ctx, u.PullSecret); err != nil {
			return "", nil, err
		}
	}
	return e.images.Ensure(ctx, request)
}

// whileDown repeats a step that fails because the runtime is down, which is not the unit's fault.
func (e *engine) whileDown(ctx context.Context, step func() error) error {
	for blips := 0; ; {
		err := step()
		switch {
		case err == nil, ctx.Err() != nil:
			return err
		case e.checkHealth(ctx) != nil:
		case unavailable(err) && blips < 3: // it may be back already, or a registry may be the cause
			blips++
		default:
			return err
		}
		if !rungroup.Sleep(ctx, retryDelay) {
			return ctx.Err()
		}
	}
}

// unavailable reports whether a call has failed without a decision of the runtime.
func unavailable(err error) bool { return status.Code(err) == codes.Unavailable }

// await waits until c is closed, and reports false if done is closed first.
func await(c, done <-chan struct{}) bool {
	select {
	case <-c:
	case <-done:
	}
	return rungroup.IsClosed(c)
}
