package agentapi

import (
	"context"
	"sync/atomic"
	"time"
)

// Controls are the operations that the agent command performs on a running agent when it receives signals.
type Controls struct {
	// Units names the units that a drain waits for, and the other running ones. grace is how long they may take to stop.
	Units func() (awaited, others []string, grace time.Duration)

	// Stop stops the units without a drain, and makes Run return. It does not wait.
	Stop func()

	// Kill sends SIGKILL to the units' processes.
	Kill func()
}

type controlsKey struct{}

// WithControls returns a context for an agent's Run, during which into holds the agent's controls.
func WithControls(ctx context.Context, into *atomic.Pointer[Controls]) context.Context {
	return context.WithValue(ctx, controlsKey{}, into)
}

// PublishControls passes c to the caller of WithControls, if there is one.
func PublishControls(ctx context.Context, c *Controls) (withdraw func()) {
	into, ok := ctx.Value(controlsKey{}).(*atomic.Pointer[Controls])
	if !ok {
		return func() {}
	}
	into.Store(c)
	return func() { into.CompareAndSwap(c, nil) }
}
