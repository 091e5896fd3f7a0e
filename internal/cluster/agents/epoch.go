package agents

import (
	"context"
	"encoding/json"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

// epoch records the cluster in which a pool's Exclusive units may start. A restored store has a new cluster ID, and does not know which
// units were started after its backup. Their sessions are never renewed, so they have all stopped after a timeout and a grace period.
type epoch struct {
	Cluster uint64        `json:"cluster"`
	Timeout time.Duration `json:"timeout"` // the longest that this cluster has had, since sessions keep theirs
}

func (p *pool) epochKey() []byte { return []byte(keyPrefix + "epochs/" + p.resource) }

// readEpoch also reports whether the store was restored since the epoch was written.
func (p *pool) readEpoch(ctx context.Context) (e epoch, restored bool, err error) {
	kv, found, err := p.pools.store.Get(ctx, p.epochKey())
	at := p.pools.store.Position()
	if err != nil || !found || json.Unmarshal(kv.Value, &e) != nil {
		return epoch{}, at.Revision >= store.RestoreBump, err
	}
	return e, e.Cluster != at.ClusterID, nil
}

// openEpoch writes the current epoch, after waiting out an earlier one.
func (r *lifecycle) openEpoch(ctx context.Context) {
	began := time.Now()
	rungroup.Retry(ctx, func() bool {
		last, restored, err := r.readEpoch(ctx)
		if err != nil {
			return false
		}
		next := epoch{Cluster: r.pools.store.Position().ClusterID, Timeout: max(last.Timeout, r.Timeout)}
		if next == last {
			return true
		}
		if restored {
			if err := r.evictExclusive(ctx); err != nil {
				r.log.Warn("after a restore, no Exclusive unit starts until all were evicted", zap.String("agents", r.resource), zap.Error(err))
				return false
			}
			// Units that are created again meanwhile can prolong the wait.
			left := func() time.Duration { return next.Timeout + r.longestGracePeriod() - time.Since(began) }
			r.log.Info("after a restore, Exclusive units wait before they start", zap.String("agents", r.resource), zap.Duration("wait", left()))
			for left() > 0 {
				if !rungroup.Sleep(ctx, left()) {
					return true
				}
			}
			next.Timeout = r.Timeout
		}
		value, _ := json.Marshal(next) // cannot fail
		return r.put(ctx, store.PutRequest{Key: r.epochKey(), Value: value}) == nil
	})
}

// evictExclusive ends the bindings of Exclusive units. Those from a backup have fences that later ones may have exceeded.
func (r *lifecycle) evictExclusive(ctx context.Context) error {
	for _, c := range r.unitControllers {
		page, err := client.For(r.client, kind.Untyped(c.Units)).List(ctx)
		if err != nil {
			return err
		}
		for _, unit := range page.Items {
			if s := c.status(unit); !holds(s) || s.Policy.OnLost != agent.Exclusive {
				continue
			}
			always := func(kind.Instance) error { return nil }
			if err := c.stop(ctx, r.client, unit, "Restored", "the control plane was restored from a backup", always); err != nil {
				return err
			}
		}
	}
	return nil
}

// longestGracePeriod returns the longest grace period of an Exclusive unit.
func (r *lifecycle) longestGracePeriod() time.Duration {
	longest := agent.Policy{}.GracePeriod()
	for _, c := range r.unitControllers {
		for _, unit := range c.units.List() {
			needs, _ := c.needs(unit)
			for _, policy := range []agent.Policy{needs.Policy, c.status(unit).Policy} {
				if policy.OnLost == agent.Exclusive && !c.status(unit).Ended() {
					longest = max(longest, policy.GracePeriod())
				}
			}
		}
	}
	return longest
}
