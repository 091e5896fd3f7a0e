package unitset

import (
	"context"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// The connections of units are not stored. A set asks their agents just before it removes some units and keeps others.
const (
	maxAskedAgents = 64
	askTimeout     = time.Second
)

// countConnections returns the connections of the units that a plan would remove first, if it has a choice. It omits those whose agents
// do not respond in time.
func (r *reconciler) countConnections(ctx context.Context, p *plan) map[types.UID]int {
	spec := &p.set.Spec
	serves := func(m *member) bool { return m.ready() && !m.busy && len(m.extended().Ports) > 0 }
	hasIdentities := spec.Ordered || spec.PerAgent || spec.Completions != nil
	if hasIdentities || !slices.ContainsFunc(p.removals, serves) {
		return nil
	}
	candidates := filter(p.members, serves)
	if !slices.ContainsFunc(candidates, func(m *member) bool { return !m.removed() }) {
		return nil
	}
	var asked []*member // one for each agent
	indexOf := map[string]int{}
	for _, m := range slices.Concat(filter(p.removals, serves), candidates) {
		if _, known := indexOf[m.status.Agent]; !known && len(asked) < maxAskedAgents {
			indexOf[m.status.Agent], asked = len(asked), append(asked, m)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	responses := make([]map[types.UID]int, len(asked))
	var asking sync.WaitGroup
	for i, m := range asked {
		asking.Go(func() { responses[i] = r.pool.Connections(ctx, m.unit) })
	}
	asking.Wait()
	counts := map[types.UID]int{}
	for _, m := range candidates { // an agent speaks only for its own units
		if i, ok := indexOf[m.status.Agent]; ok {
			counts[m.unit.GetUID()] = responses[i][m.unit.GetUID()]
		}
	}
	return counts
}
