package container

import (
	"context"
	"errors"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// startedRun returns the run of a context once its container has started.
func startedRun(ctx context.Context) (*run, error) {
	e, id := engineOf(ctx), agentapi.RunOf(ctx).ID()
	for {
		if r, ok := e.runs.Load(id); ok && isClosed(r.(*run).started) {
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
	err = streamer.StreamExec(ctx, r.containerID, e.Command, streams)
	if exit, ok := errors.AsType[*kruntime.ExitError](err); ok {
		return &exitError{code: exit.Code}
	}
	return err
}
