package agents

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// maxDrainPeriod limits how long a unit's clients can hold up drains and preemption.
const maxDrainPeriod = time.Hour

func validateDrainPeriod(n *agent.Needs) error {
	if n.DrainPeriod != 0 && !slices.ContainsFunc(n.Ports, func(p agent.Port) bool { return !p.UDP }) {
		return errors.New("it has a DrainPeriod but no TCP port, so it has no connections to wait for: add one to Ports")
	}
	return validateDuration("period for draining", max(0, n.DrainPeriod), maxDrainPeriod, "the grace period")
}

// drains reports whether a unit's status shows a planned stop that it or a successor follows.
func drains(unit kind.Instance, s *agent.UnitStatus) bool {
	if unit.GetDeletionTimestamp() != nil {
		return agentapi.PlannedDeletion(unit) && unitstate.MayRun(s)
	}
	evicted := unitstate.Is(s, unitstate.Stopping) && unitstate.CauseOf(s) == unitstate.CauseEvicted
	return (evicted || unitstate.AgentDrains(s)) && !s.AgentLost
}

// agentState returns what an agent has last reported according to the cache, or the zero value.
func (d *declared) agentState(ctx context.Context, name string) agentapi.State {
	lease, err := d.pools.Leases().Get(ctx, agentapi.LeaseNamespace, d.view.LeaseName(name), client.Cached())
	if err != nil {
		return agentapi.State{}
	}
	return agentapi.StateOf(lease)
}

// countConnections implements unitset.Pool.Connections.
func (d *declared) countConnections(ctx context.Context, unit kind.Instance) (counts map[types.UID]int) {
	if !slices.Contains(d.agentState(ctx, d.status(unit).Agent).Features, agentapi.DrainFeature) { // it would call its Config.Handler
		return nil
	}
	body, err := d.forward(ctx, http.MethodGet, agentapi.ConnectionsPath, &kind.Call{Object: unit})
	if err != nil {
		return nil
	}
	defer func() { _ = body.Close() }()
	_ = json.NewDecoder(io.LimitReader(body, 1<<20)).Decode(&counts) // without them, the set goes by age
	return counts
}
