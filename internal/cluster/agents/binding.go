package agents

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/unitstate"
)

// bind gives a unit an agent, and the store's revision as its fence. The write fails if the unit has changed, so that revision is
// later than the write of every earlier binding.
func (d *declared) bind(ctx context.Context, c client.Client, unit kind.Instance, target string) error {
	needs, err := d.needs(unit)
	if err != nil {
		return err
	}
	// The scheduler goes by the agent's labels, which follow its Lease unless something rejects their update.
	lease, err := d.pools.leases().Get(ctx, agentapi.LeaseNamespace, d.leaseName(target), client.Cached())
	state := d.states.of(lease)
	if err != nil || !live(lease) || state.Stopped || state.Draining {
		return fmt.Errorf("%s %s no longer takes units", d.Kind.Name, target)
	}
	event := unitstate.Bind{Agent: target, Fence: d.pools.store.Position().Revision, Needs: &needs}
	event.Predecessor = d.predecessor(unit, &needs).UID
	if err := d.checkBinding(&event, state); err != nil {
		return err
	}
	if event.Data, err = d.bindData(ctx, unit, &event, lease); err != nil {
		return err
	}
	if d.devices.offered.Load() && event.Predecessor == "" {
		err = d.grantDevices(ctx, c, unit, target, event)
	} else { // the scheduler has read the target's offer, so there is nothing to look up
		err = d.send(ctx, c, unit, event)
	}
	if err != nil {
		return err
	}
	d.pools.metrics.wait.WithLabelValues(d.Units.String()).Observe(d.waited(unit).Seconds())
	return nil
}

// waited returns for how long a waiting unit has been in the queue.
func (d *declared) waited(unit kind.Instance) time.Duration {
	return max(0, time.Since(cmp.Or(d.status(unit).QueuedAt, new(unit.GetCreationTimestamp())).Time))
}

// stop requests the end of a unit's binding, unless it has a later one. check can object to the current unit.
func (d *declared) stop(ctx context.Context, c client.Client, victim kind.Instance, reason, message string, check func(kind.Instance) error,
) error {
	fence := d.status(victim).Fence // 0 if the scheduler has not seen its own binding yet
	ctx = context.WithValue(ctx, ownWrite{}, true)
	_, err := client.For(c, kind.Untyped(d.Units)).MutateStatus(ctx, victim.GetNamespace(), victim.GetName(), func(unit kind.Instance) error {
		if s := d.status(unit); unit.GetUID() == victim.GetUID() && (fence == 0 || s.Fence == fence) {
			if err := check(unit); err != nil {
				return err
			}
			next, err := unitstate.Apply(*s, time.Now(), unitstate.Evict{Reason: reason, Message: message})
			*s = next
			return err
		}
		return nil
	})
	return client.IgnoreNotFound(err)
}
