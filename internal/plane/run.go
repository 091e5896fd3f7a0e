package plane

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keelson-dev/keelson/internal/plane/systemobjects"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/wording"
)

// Begin begins a run. The context that it returns is for the steps, and is also canceled when a component fails. Unless Begin
// returns an error, defer End.
func (c *Core) Begin(ctx context.Context) (context.Context, error) {
	if c.started.Swap(true) {
		return nil, ErrAlreadyRun
	}
	c.Transient = systemobjects.TransientNeeds(ctx)
	c.style.Store(new(wording.Of(ctx)))
	ctx, c.cancel = context.WithCancel(ctx)
	c.Defer(c.closeSplitter) // it is opened before or after the store, which uses it until it is closed
	return ctx, nil
}

// Wording returns the style of advice for the program that has called Run.
func (c *Core) Wording() wording.Style {
	if style := c.style.Load(); style != nil {
		return *style
	}
	return wording.Style{}
}

// Defer registers a function that undoes a step. End calls them, the last one first.
func (c *Core) Defer(undo func() error) { c.undo = append(c.undo, undo) }

// End undoes the steps. It replaces *err, the error of the step that failed, with the result of the run. ctx is Begin's.
func (c *Core) End(ctx context.Context, err *error) {
	if *err = endedBy(ctx, *err); *err != nil {
		*err = fmt.Errorf("keelson: %w", c.Wording().Error(*err))
	}
	c.cancel()
	for _, undo := range slices.Backward(c.undo) {
		*err = errors.Join(*err, undo())
	}
	c.failure = *err
	close(c.stopped)
}

// endedBy returns nil if an error only reports that ctx is done.
func endedBy(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// newGroup returns a group that runs until its step is undone, even after ctx is canceled. Its failure stops the run.
func (c *Core) newGroup(ctx context.Context) *rungroup.Group {
	g := rungroup.New(context.WithoutCancel(ctx))
	context.AfterFunc(g.Context(), c.cancel)
	c.Defer(g.Stop)
	return g
}

// BecomeReady starts to admit requests from this process. No later step may fail, because a joining member becomes a voter here.
func (c *Core) BecomeReady(ctx context.Context) error {
	c.markIfNew(ctx)
	if err := c.finishJoin(ctx); err != nil {
		return fmt.Errorf("Join: %w", err)
	}
	c.awaitNoOtherCluster(ctx)
	if ctx.Err() == nil {
		close(c.ready)
		if replica := c.replica.Load(); replica != nil {
			replica.Serving(c.Store.Position().ClusterID)
			c.newGroup(ctx).Go("replicas", c.compareReplicas)
		}
		if c.Dir != "" {
			c.newGroup(ctx).Go("key rotation", c.keys.Run)
		}
		c.announceNewcomers(ctx)
	}
	return nil
}
