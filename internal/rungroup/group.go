package rungroup

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// Group runs components concurrently. The first one that fails, or returns before it is canceled, cancels the others.
type Group struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	mu     sync.Mutex
	err    error
}

// New returns a group whose components run until ctx is canceled.
func New(ctx context.Context) *Group {
	g := &Group{}
	g.ctx, g.cancel = context.WithCancel(ctx)
	return g
}

// Context is canceled when the group begins to stop.
func (g *Group) Context() context.Context { return g.ctx }

// Go starts a component. Its error is prefixed with name.
func (g *Group) Go(name string, run func(context.Context) error) {
	g.wg.Go(func() {
		err := run(g.ctx)
		if g.ctx.Err() != nil && (err == nil || errors.Is(err, context.Canceled)) {
			return
		}
		if err == nil {
			err = errors.New("stopped unexpectedly")
		}
		g.Fail(fmt.Errorf("%s: %w", name, err))
	})
}

// Fail stops the group with err, unless it has already failed.
func (g *Group) Fail(err error) {
	g.mu.Lock()
	if g.err == nil {
		g.err = err
	}
	g.mu.Unlock()
	g.cancel()
}

// Stop cancels the components and waits for them.
func (g *Group) Stop() error {
	g.cancel()
	return g.Wait()
}

// Wait waits for all components and returns the first error.
func (g *Group) Wait() error {
	g.wg.Wait()
	g.cancel()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.err
}
