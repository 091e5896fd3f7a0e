package unitset

import (
	"context"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// A small rollout is over before an agent that it has cut off is lost. So before each step, a set probes the agents that have had the
// template longest. A unit whose agent is silent is not available, and takes up the budget like the casualty that it may become. But that
// is not stored and halts nothing: the old units stay while the budget is used up, and the template does not become stable.

// maxProbes limits the agents that one step probes, apart from those that are silent already.
const maxProbes = 16

// mayHarm reports whether the rollout would be to blame if the agent of a unit went silent. An agent that confirms proofs also responds
// to probes.
func (a *assessment) mayHarm(m *member) bool {
	judged := a.status.Progress != nil && a.updated(m) && !a.trusts(m.hash) && !a.ruling.overruled
	return judged && m.ready() && m.confirms && !a.predatesRollout(m)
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
