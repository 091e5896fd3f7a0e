package agents

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/store"
)

// epoch records the cluster in which a pool's Exclusive units may start. A restored store has a new cluster ID, and does not know which
// units were started after its backup. Their sessions are never renewed, so they have all stopped after a timeout and a grace period.
type epoch struct {
	Cluster uint64        `json:"cluster"`
	Timeout time.Duration `json:"timeout"` // the longest that this cluster has had, since sessions keep theirs

	// Set while a restored cluster is open for some namespaces only. Members of earlier releases use Cluster, and wait for all namespaces.
	Restored uint64   `json:"restored,omitempty"` // the ID of the restored cluster
	Waiting  []string `json:"waiting,omitempty"`  // the namespaces with longer grace periods; sorted, and never added to
}

// waits reports whether the Exclusive units of a namespace still wait in a restored cluster.
func (e *epoch) waits(cluster uint64, namespace string) bool {
	return e.Restored != cluster || slices.Contains(e.Waiting, namespace)
}

func (p *pool) epochKey() []byte { return []byte(fleet.KeyPrefix + "epochs/" + p.resource) }

// readEpoch also reports whether the store was restored since the epoch was written.
func (p *pool) readEpoch(ctx context.Context) (e epoch, restored bool, err error) {
	kv, found, err := p.pools.Store.Get(ctx, p.epochKey())
	at := p.pools.Store.Position()
	if err != nil || !found || json.Unmarshal(kv.Value, &e) != nil {
		return epoch{}, at.Revision >= store.RestoreBump, err
	}
	return e, e.Cluster != at.ClusterID, nil
}

// exclusiveWait returns why the Exclusive units of a namespace may not start, or "".
func (p *pool) exclusiveWait(ctx context.Context, namespace string) (string, error) {
	if e, restored, err := p.readEpoch(ctx); err != nil || !restored || !e.waits(p.pools.Store.Position().ClusterID, namespace) {
		return "", err
	}
	return "after a restore, Exclusive units wait for the agents' timeout and their namespace's longest grace period", nil
}

// precedesRestore reports whether a time is from before the latest restore.
func (p *pool) precedesRestore(ctx context.Context, at time.Time) (bool, error) {
	restore, err := p.records.ReadRestore(ctx)
	return err == nil && restore.FollowsTime(at), err
}

// RestoreHolds describes the runs that a restore keeps, and the units that it keeps from starting. It needs no quorum.
func (p *Pools) RestoreHolds(ctx context.Context) (runs, starts []string) {
	if p.Store == nil || p.RestoredCluster() == 0 {
		return nil, nil
	}
	bound := client.Fields(fields.OneTermEqualSelector(agentapi.PhaseField, string(agent.Bound)))
	for _, d := range p.declared {
		page, err := client.For(p.Client, kind.Untyped(d.Units)).List(ctx, bound, client.Cached())
		if err != nil { // the control plane's health reports the cause
			continue
		}
		for _, unit := range page.Items {
			if s := d.status(unit); unitstatus.Is(s, unitstate.HeldBack) {
				starts = append(starts, fmt.Sprintf("%s %s (%s)", d.Units.Singular, controller.KeyOf(unit), s.Message))
			}
		}
	}
	return p.HeldRuns(ctx), starts
}

// HeldRuns returns the first result of RestoreHolds, without listing units.
func (p *Pools) HeldRuns(ctx context.Context) (runs []string) {
	if p.Store == nil || p.RestoredCluster() == 0 {
		return nil
	}
	for _, each := range p.all {
		runs = append(runs, each.restores.HeldRuns(ctx)...)
	}
	return runs
}

// exclusiveProgress names the fleet.Progress of openEpoch.
const exclusiveProgress = "exclusive"

// openEpoch writes the current epoch, after waiting out an earlier one.
func (r *lifecycle) openEpoch(ctx context.Context) {
	var began time.Time
	seen := map[string]time.Duration{}
	rungroup.Retry(ctx, func() bool {
		last, restored, err := r.readEpoch(ctx)
		if err != nil {
			return false
		}
		next := epoch{Cluster: r.pools.Store.Position().ClusterID, Timeout: max(last.Timeout, r.Timeout)}
		if next.Cluster == last.Cluster && next.Timeout == last.Timeout {
			return true
		}
		if restored && began.IsZero() {
			earlier, err := r.view.ReadProgress(ctx, exclusiveProgress)
			if err != nil {
				return false
			}
			began = time.Now().Add(-earlier.Waited)
			maps.Copy(seen, earlier.Grace)
		}
		if restored {
			if err := r.evictExclusive(ctx, &last); err != nil {
				r.Log.Warn("after a restore, no Exclusive unit starts until all were evicted",
					zap.String("agents", r.resource), zap.Error(err))
				return false
			}
			if r.awaitNamespaces(ctx, last, began, next.Timeout, seen) != nil {
				return false
			}
			next.Timeout = r.Timeout
		}
		return r.writeEpoch(ctx, next) == nil
	})
}

func (r *lifecycle) writeEpoch(ctx context.Context, e epoch) error {
	value, _ := json.Marshal(e) // cannot fail
	return r.pools.Put(ctx, store.PutRequest{Key: r.epochKey(), Value: value})
}

// awaitNamespaces opens each namespace when its longest grace period has passed since the earlier sessions expired, and returns when none
// is left. Units that are created again meanwhile can prolong the wait. seen remembers the grace periods of deleted ones,
// up to the ceiling.
func (r *lifecycle) awaitNamespaces(ctx context.Context, e epoch, began time.Time, timeout time.Duration, seen map[string]time.Duration,
) error {
	expired := began.Add(timeout)
	cluster, earliest := r.pools.Store.Position().ClusterID, expired.Add(agent.Policy{}.GracePeriod())
	r.Log.Info("after a restore, Exclusive units wait before they start", zap.String("agents", r.resource),
		zap.Duration("wait", time.Until(earliest)))
	for {
		var waiting []string
		pause := r.Timeout / 4
		for namespace, grace := range r.longestGracePeriods(seen) {
			seen[namespace] = min(grace, maxExclusiveGrace)
			if left := time.Until(expired.Add(grace)); left > 0 && e.waits(cluster, namespace) {
				waiting, pause = append(waiting, namespace), min(pause, left)
			}
		}
		slices.Sort(waiting)
		progress := fleet.Progress{Waited: time.Since(began), Grace: seen}
		_ = r.view.WriteProgress(ctx, exclusiveProgress, progress) // or the next leader waits longer
		switch left := time.Until(earliest); {
		case left > 0:
			pause = min(pause, left)
		case len(waiting) == 0:
			return nil
		case e.Restored != cluster || !slices.Equal(waiting, e.Waiting):
			e.Restored, e.Waiting, e.Timeout = cluster, waiting, max(e.Timeout, r.Timeout)
			if err := r.writeEpoch(ctx, e); err != nil {
				return err
			}
			r.Log.Info("after a restore, Exclusive units still wait for long grace periods", zap.Strings("namespaces", waiting))
		}
		if !rungroup.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

// evictExclusive ends the bindings of Exclusive units that are from the backup. They have fences that later bindings may have exceeded.
func (r *lifecycle) evictExclusive(ctx context.Context, e *epoch) error {
	cluster := r.pools.Store.Position().ClusterID
	for _, c := range r.unitControllers {
		page, err := client.For(r.Client, kind.Untyped(c.Units)).List(ctx)
		if err != nil {
			return err
		}
		restore, err := r.records.ReadRestore(ctx) // after the units, or it would take a new fence for one that the store has yet to reach
		if err != nil {
			return err
		}
		for _, unit := range page.Items {
			s := c.status(unit)
			restored := unitstatus.Holds(s) && s.Policy.OnLost == agent.Exclusive && restore.Follows(s.Fence)
			if !restored || !e.waits(cluster, unit.GetNamespace()) {
				continue
			}
			always := func(kind.Instance) error { return nil }
			const message = "the control plane was restored from a backup"
			if err := c.view.Evict(ctx, r.Client, unit, unitstate.ReasonRestored, message, always); err != nil {
				return err
			}
		}
	}
	return nil
}

// longestGracePeriods returns the longest grace period of an Exclusive unit in each namespace, and at least those of floor.
func (r *lifecycle) longestGracePeriods(floor map[string]time.Duration) map[string]time.Duration {
	longest := maps.Clone(floor)
	for _, c := range r.unitControllers {
		for _, unit := range c.units.List() {
			needs, _ := c.needs(unit)
			for _, policy := range []agent.Policy{needs.Policy, c.status(unit).Policy} {
				if policy.OnLost == agent.Exclusive && !c.status(unit).Ended() {
					longest[unit.GetNamespace()] = max(longest[unit.GetNamespace()], policy.GracePeriod())
				}
			}
		}
	}
	return longest
}
