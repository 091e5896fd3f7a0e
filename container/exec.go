package container

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container/internal/sandbox"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// commandStartTime is how long a runtime may take to start a command in a container.
const commandStartTime = 5 * time.Second

// startedRun returns the run of a context once its container has started.
func startedRun(ctx context.Context) (*run, error) {
	e, id := engineOf(ctx), agentapi.RunOf(ctx).ID()
	for {
		if r, ok := e.runs.Load(id); ok && rungroup.IsClosed(r.(*run).started) {
			return r.(*run), nil
		}
		if !rungroup.Sleep(ctx, 20*time.Millisecond) {
			return nil, errors.New("the container is not running")
		}
	}
}

// execute runs a client's command in the container.
func execute(ctx context.Context, e *agent.Exec) error {
	r, err := startedRun(ctx)
	if err != nil {
		return err
	}
	streamer, ok := r.rt.(kruntime.Streamer)
	if !ok {
		return errors.New("the container runtime does not support exec")
	}
	streams := kruntime.Streams{Stdin: e.Stdin, Stdout: e.Stdout, Stderr: e.Stderr, TTY: e.TTY}
	if e.TTY {
		streams.Resize = func(ctx context.Context) (kruntime.TerminalSize, error) {
			size, err := e.NextSize(ctx)
			return kruntime.TerminalSize{Width: size.Width, Height: size.Height}, err
		}
	}
	_, end := r.commands.begin()
	defer end()
	err = streamer.StreamExec(ctx, r.containerID, e.Command, streams)
	if exit, ok := errors.AsType[*kruntime.ExitError](err); ok {
		return &exitError{code: exit.Code}
	}
	return err
}

// execSync runs a probe's command until ctx's deadline. A CRI runtime would then kill only its first process, so the runtime gets a later
// deadline, and the command is killed from here.
func (r *run) execSync(ctx context.Context, args []string) (stdout, stderr []byte, err error) {
	deadline, _ := ctx.Deadline()
	timeout := max(time.Until(deadline).Round(time.Second), time.Second)
	if !r.can.Images {
		return r.rt.ExecSync(ctx, r.containerID, args, timeout)
	}
	alone, end := r.commands.begin()
	defer end()
	command := sandbox.Command{ContainerID: r.containerID, Args: args, Began: time.Now(), Alone: alone}
	running, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout+commandStartTime)
	var killing sync.WaitGroup
	defer killing.Wait()
	defer cancel()
	killing.Go(func() {
		defer cancel()
		if await(ctx.Done(), running.Done()) && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			response, _ := r.rt.ContainerStatus(running, r.containerID, true) // without one, it is left to the runtime
			sandbox.ParseInfo(response.GetInfo()).Kill(running, command)
		}
	})
	return r.rt.ExecSync(running, r.containerID, args, timeout+commandStartTime)
}

// commands tracks the probes and clients' commands that are running in a container.
type commands struct {
	mu    sync.Mutex
	began map[*time.Time]bool
}

// begin adds a command. alone reports whether all others have started long before it.
func (c *commands) begin() (alone func() bool, end func()) {
	own := new(time.Now())
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.began == nil {
		c.began = map[*time.Time]bool{}
	}
	c.began[own] = true
	alone = func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		for other := range c.began {
			if other != own && own.Sub(*other) < commandStartTime {
				return false
			}
		}
		return true
	}
	return alone, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.began, own)
	}
}
