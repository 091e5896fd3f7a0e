package plane

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// versionsComponent names the failure to read what is stored in Health.
const versionsComponent = "stored versions"

// versionsInterval is the time between two checks of the stored versions, and bounds the report of one to the other members.
const versionsInterval = 2 * time.Second

// awaitReadable holds up the start while objects are stored in a version that this binary lacks. The member keeps its vote and its
// HTTPS API, so the start resumes once another member has migrated the objects, or an administrator has deleted them.
func (c *Core) awaitReadable(ctx context.Context, api *rungroup.Group) error {
	server := private.Of(c.Server)
	if c.Store.Name() != "" { // the others may have switched while this member was down
		_, _ = server.CatchUp(ctx) // the later steps report a store that fails, and the check below is repeated
	}

	readable := make(chan struct{})
	api.Go(versionsComponent, func(ctx context.Context) error {
		c.watchVersions(ctx, sync.OnceFunc(func() { close(readable) }))
		return nil
	})
	select {
	case <-readable:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// watchVersions reports whether this binary can read what is stored, until ctx is canceled. It calls readable whenever it can.
func (c *Core) watchVersions(ctx context.Context, readable func()) {
	for {
		problem := private.Of(c.Server).CheckVersions()
		c.Failures.Report(versionsComponent, problem)
		if problem == nil {
			readable()
		}

		publishing, cancel := context.WithTimeout(ctx, versionsInterval)
		if err := membership.PublishUnreadable(publishing, c.Store, c.kindsURL, problem); err != nil {
			c.log.Debug("cannot tell the other members whether this one reads what is stored; retrying", zap.Error(err))
		}
		cancel()

		if problem == nil { // only another member can store a version that this binary lacks
			select {
			case <-c.replicated:
			case <-ctx.Done():
			}
		}
		if !rungroup.Sleep(ctx, versionsInterval) {
			return
		}
	}
}
