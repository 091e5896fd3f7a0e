package agents

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// bind gives a unit an agent, and the store's revision as its fence. The write fails if the unit has changed, so that revision is
// later than the write of every earlier binding.
func (d *declared) bind(ctx context.Context, c client.Client, unit kind.Instance, target string) error {
	needs, err := d.needs(unit)
	if err != nil {
		return err
	}
	if d.claims != nil {
		if discarded, err := d.claims.DiscardBeforeBinding(ctx, unit, &needs); discarded || err != nil {
			return cmp.Or(err, errors.New("it may have been claimed since the restored backup, so its set replaces it"))
		}
	}
	// The scheduler uses the agent's labels, which follow its Lease unless something rejects their update.
	lease, err := d.pools.Leases().Get(ctx, agentapi.LeaseNamespace, d.view.LeaseName(target), client.Cached())
	state := d.states.of(lease).WithFloor()
	resumes := state.Reason == agentapi.Unhealthy && unitstatus.ResumesAfterMove(d.status(unit))
	unavailable := err != nil || !fleet.Live(lease) || state.Stopped || (state.Draining && !resumes)
	if unavailable {
		return fmt.Errorf("%s %s no longer takes units", d.Kind.Name, target)
	}
	event := unitstatus.Bind{Agent: target, Fence: d.pools.Store.Position().Revision, Needs: &needs}
	event.Predecessor = d.predecessor(unit, &needs).UID
	if len(needs.Tokens) > 0 { // this creates the first key, so that every backup that has the binding can verify its tokens
		if _, err := d.pools.tokens.Keys.Read(ctx); err != nil {
			return err
		}
	}
	if event.Data, err = d.data.Bind(ctx, unit, &event, lease); err != nil {
		return err
	}
	if d.devices.offered.Load() && event.Predecessor == "" {
		err = d.grantDevices(ctx, c, unit, target, event)
	} else { // the scheduler has read the target's offer, so there is nothing to look up
		err = d.view.Send(ctx, c, unit, event)
	}
	if err != nil {
		return err
	}
	d.pools.metrics.wait.WithLabelValues(d.Units.String()).Observe(d.waited(unit).Seconds())
	return nil
}

// waited returns how long a waiting unit has been in the queue.
func (d *declared) waited(unit kind.Instance) time.Duration {
	return max(0, time.Since(cmp.Or(d.status(unit).QueuedAt, new(unit.GetCreationTimestamp())).Time))
}
