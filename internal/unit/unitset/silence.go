package unitset

import (
	"context"
	"fmt"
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
func (p *plan) mayHarm(m *member) bool {
	judged := p.status.Progress != nil && p.updated(m) && !p.trusts(m.hash) && !p.ruling.overruled
	return judged && m.ready() && m.confirms && !p.predatesRollout(m)
}

// probeAgents returns when the next snapshot has the result.
func (r *reconciler) probeAgents(ctx context.Context, p *plan) {
	if r.pool.Probe == nil {
		return
	}
	candidates := filter(p.members, func(m *member) bool { return m.watched && p.available(m) && !m.casualty() })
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

// suspect reports whether the agent of a unit is silent, and has yet to return or to be lost.
func (m *member) suspect() bool { return m.silent && !m.casualty() }

// describeSilence names a silent agent and the remedies, or returns "".
func (p *plan) describeSilence() string {
	at := slices.IndexFunc(p.members, (*member).suspect)
	if at < 0 {
		return ""
	}
	const advice = `wait until it returns or is lost, or run "rollout continue"`
	return fmt.Sprintf("; the agent %s has stopped responding since it got this template: %s", p.members[at].status.Agent, advice)
}
