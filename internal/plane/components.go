package plane

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

// schedulerCheckTimeout is how long a check waits for a scheduler that is starting. It is well below a probe's default timeout.
const schedulerCheckTimeout = 100 * time.Millisecond

// componentChecks returns the checks that kubectl get componentstatuses shows under the names of Kubernetes' components. They are advisory,
// because the API works without those components.
func (c *Core) componentChecks() []wire.Check {
	checks := []wire.Check{{Name: "controller-manager", Run: c.checkControllers, Advisory: true, ReadyOnly: true}}
	if c.plugins != nil || len(c.cfg.Agents) > 0 {
		checks = append(checks, wire.Check{Name: "scheduler", Run: c.checkSchedulers, Advisory: true, ReadyOnly: true})
	}
	return checks
}

// checkControllers passes if the controllers run, here or on another member.
func (c *Core) checkControllers(ctx context.Context) error {
	if err := c.checkStarted(ctx); err != nil {
		return err
	}
	if !c.Store.HasLeader() {
		return errors.New("this member cannot reach a quorum")
	}
	t := c.term.Load()
	if rungroup.IsClosed(t.Manager.Leading()) {
		return nil
	}
	if !t.Elected {
		return errors.New("the controllers are waiting for their caches")
	}
	lease, err := client.For(c.As("apiserver"), kind.Lease).Get(ctx, "kube-system", LeaderLease, client.Cached())
	if err != nil {
		return fmt.Errorf("find the member that runs the controllers: %w", err)
	}
	holder := fleet.Holder(lease)
	if holder == "" || holder == c.Store.Name() || (membership.Liveness{Store: c.Store}).Gone(holder) {
		return errors.New("no member runs the controllers")
	}
	return nil
}

// checkSchedulers passes if the schedulers run here, or another member runs them with the controllers.
func (c *Core) checkSchedulers(ctx context.Context) error {
	if err := c.checkControllers(ctx); err != nil {
		return err
	}
	t := c.term.Load()
	if !c.leads(t) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, schedulerCheckTimeout)
	defer cancel()
	for _, s := range append(slices.Collect(maps.Values(t.pools)), t.Scheduler) {
		if s == nil {
			continue
		}
		if err := s.Ready(ctx); err != nil {
			return fmt.Errorf("the scheduler is not ready: %w", err)
		}
	}
	return nil
}
