package dashboard

import (
	"cmp"
	"context"
	"net/url"
	"slices"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// queueRows limits the waiting units that the overview explains.
const queueRows = 5

// pool summarizes the agents of one kind, on the overview.
type pool struct {
	Resource     *resource
	Ready, Total int
	Shares       []share // of the agents that take units
	Agents       []agentRow
}

type agentRow struct {
	item
	Shares []share
}

// queue summarizes the units that wait for an agent, on the overview.
type queue struct {
	Total int
	Units []waitingUnit // those that have waited longest, by their position
}

type waitingUnit struct {
	item
	Position int // 0 if unknown
}

// rolloutRow is a workload that is being rolled out, on the overview.
type rolloutRow struct {
	item
	*rollout
}

func isAgent(r *row) bool {
	return slices.Contains(r.labels, agentapi.ReadyLabel+"=true") || slices.Contains(r.labels, agentapi.ReadyLabel+"=false")
}

// addFleet adds the agents, the waiting units and the rollouts among the listed objects.
func (v *viewer) addFleet(ctx context.Context, p *page, o *overview, listings []listing) {
	var waiting []resourceRow
	for _, l := range listings {
		if !l.resource.Namespaced && slices.ContainsFunc(l.table.rows, isAgent) {
			o.Pools = append(o.Pools, v.pool(ctx, p, l))
		}
		for _, r := range l.table.rows {
			if r.waiting {
				waiting = append(waiting, resourceRow{resource: l.resource, row: r})
			}
			if r.rollout != nil {
				o.Rollouts = append(o.Rollouts, rolloutRow{itemOf(p, l.resource, r), r.rollout})
			}
		}
	}
	o.Rollouts, o.MoreRollouts = first(o.Rollouts, overviewRows)
	if len(o.Pools) > 0 || len(waiting) > 0 {
		o.Queue = v.queue(ctx, p, waiting)
	}
}

// pool sums up the agents, and keeps those that are least healthy.
func (v *viewer) pool(ctx context.Context, p *page, l listing) pool {
	out := pool{Resource: l.resource, Total: len(l.table.rows)}
	for _, r := range l.table.rows {
		if slices.Contains(r.labels, agentapi.ReadyLabel+"=true") && !r.draining {
			out.Ready++
		}
	}
	rows := slices.Clone(l.table.rows)
	slices.SortStableFunc(rows, func(a, b *row) int { return cmp.Compare(b.health.Tone, a.health.Tone) })
	rows = rows[:min(len(rows), overviewRows)]
	query := url.Values{"total": {"true"}}
	for _, r := range rows {
		query.Add("name", r.name)
	}
	capacity := v.capacity(ctx, l.resource, query)
	out.Shares = sharesOf(capacity.Total)
	for _, r := range rows {
		out.Agents = append(out.Agents, agentRow{item: itemOf(p, l.resource, r), Shares: sharesOf(capacity.Machines[r.name])})
	}
	return out
}

func (v *viewer) queue(ctx context.Context, p *page, waiting []resourceRow) *queue {
	// Times have whole seconds. Within one, the units were created, or tried by the scheduler, in the order of their last writes.
	slices.SortStableFunc(waiting, func(a, b resourceRow) int {
		return cmp.Or(a.row.created.Compare(b.row.created), cmp.Compare(a.row.revision, b.row.revision))
	})

	q := &queue{Total: len(waiting)}
	for _, each := range waiting[:min(len(waiting), queueRows)] {
		unit := itemOf(p, each.resource, each.row)
		row := waitingUnit{item: unit}
		if e, err := v.explain(ctx, unit.resource, unit.Namespace, unit.Name, 0); err == nil && e.Placement != nil {
			row.Position, row.Health.Message = e.Placement.Position, e.Placement.Message
		}
		q.Units = append(q.Units, row)
	}
	slices.SortStableFunc(q.Units, func(a, b waitingUnit) int { return cmp.Compare(a.Position, b.Position) })
	return q
}
