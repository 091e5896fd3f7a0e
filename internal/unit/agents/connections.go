package agents

import (
	"context"
	"encoding/json"
	"io"
	"net/http"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// drains reports whether a unit's status shows a planned stop after which the unit or a successor runs.
func drains(unit kind.Instance, s *agent.UnitStatus) bool {
	if unit.GetDeletionTimestamp() != nil {
		return agentapi.PlannedDeletion(unit) && unitstatus.MayRun(s)
	}
	evicted := unitstatus.Is(s, unitstate.Stopping) && unitstatus.CauseOf(s) == unitstate.CauseEvicted
	return (evicted || unitstatus.Is(s, unitstate.Draining)) && !s.AgentLost
}

// agentState returns an agent's last reported state according to the cache, or the zero value.
func (d *declared) agentState(ctx context.Context, name string) agentapi.State {
	lease, err := d.pools.Leases().Get(ctx, agentapi.LeaseNamespace, d.view.LeaseName(name), client.Cached())
	if err != nil {
		return agentapi.State{}
	}
	return agentapi.StateOf(lease)
}

// countConnections implements unitset.Pool.Connections.
func (d *declared) countConnections(ctx context.Context, unit kind.Instance) (counts map[types.UID]int) {
	body, err := d.forward(ctx, http.MethodGet, agentapi.ConnectionsPath, &kind.Call{Object: unit})
	if err != nil {
		return nil
	}
	defer func() { _ = body.Close() }()
	_ = json.NewDecoder(io.LimitReader(body, 1<<20)).Decode(&counts) // without the counts, the set chooses by age
	return counts
}
