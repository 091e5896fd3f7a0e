package unitset

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// A small rollout is over before an agent that it has cut off is lost. So before each step, a set probes the agents that have had the
// template longest. A unit whose agent is silent is not available, and takes up the budget like the casualty that it may become. But that
// is not stored and halts nothing: the old units stay while the budget is used up, and the template does not become stable.

const (
	// maxProbes limits the agents that one step probes, apart from those that are silent already.
	maxProbes = 16

	// casualtyPoll is how often a set that waits for probes looks for a casualty to withdraw.
	casualtyPoll = 100 * time.Millisecond
)

// mayHarm reports whether the rollout would be to blame if the agent of a unit went silent. An agent that confirms proofs also responds
// to probes.
func (a *assessment) mayHarm(m *member) bool {
	judged := a.status.Progress != nil && a.updated(m) && !a.trusts(m.hash) && !a.ruling.overruled
	return judged && m.ready() && m.confirms && !a.predatesRollout(m)
}

// awaitProbes probes the agents for a plan, and reports whether it has waited for the result. It stops waiting once the caches give a plan
// that only withdraws. A unit can leave a lost agent before that agent's object shows the loss, and is no casualty until then.
func (r *reconciler) awaitProbes(ctx context.Context, obj kind.Instance, p *plan) bool {
	var probing sync.WaitGroup
	defer probing.Wait()
	probeCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	probing.Go(func() {
		defer cancel()
		r.probeAgents(probeCtx, p)
	})

	for {
		select {
		case <-probeCtx.Done():
			return true
		case <-time.After(casualtyPoll):
		}
		// The plan that follows the wait reports any error.
		if next, err := r.plan(ctx, obj, r.owned.By(obj), nil); err == nil && next.onlyWithdraws() {
			return false
		}
	}
}

// probeAgents returns when the next snapshot has the result.
func (r *reconciler) probeAgents(ctx context.Context, p *plan) {
	if r.pool.Probe == nil {
		return
	}
	candidates := filter(p.members, func(m *member) bool { return m.watched && m.available() && !m.casualty() })
	slices.SortStableFunc(candidates, func(a, b *member) int {
		return a.unit.GetCreationTimestamp().Compare(b.unit.GetCreationTimestamp().Time)
	})
	units := map[string]kind.Instance{}
	for _, m := range candidates {
		if len(units) < maxProbes {
			units[m.status.Agent] = m.unit
		}
	}
	r.pool.Probe(ctx, units, r.enqueueSetsOn)
}

// onlyWithdraws reports whether a plan records or removes a casualty that is about to start on another agent, and takes no step that relies
// on other units. Such a plan must not wait for probes: units that start together harm their agents together, so one is likely to be silent.
func (p *plan) onlyWithdraws() bool {
	spreads := func(m *member) bool {
		return m.casualty() && m.active() && !m.available() && recordedAsRemoved(&p.status, m)
	}
	reliesOnOthers := func(m *member) bool { return m.active() && !spreads(m) }
	stopsOthers := slices.ContainsFunc(p.removals, reliesOnOthers) || len(p.evictions)+len(p.edits) > 0
	return slices.ContainsFunc(p.members, spreads) && !stopsOthers && p.status.StableRevision == p.set.Status.StableRevision
}

// suspect reports whether the agent of a unit is silent, and has yet to return or to be lost.
func (m *member) suspect() bool { return m.silent && !m.casualty() }
