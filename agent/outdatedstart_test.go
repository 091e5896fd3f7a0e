package agent_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

func TestEarlierAgentCannotStartAUnitWithoutItsData(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.dataHost("a")
		f.submit("j", keeping(agent.Stay, 0))
		err := f.writeUnitStatus(h.Client(), func(s *agent.UnitStatus) { s.Starts, s.Keelson = s.Starts+1, nil }) // as 81e41234 does
		require.ErrorContains(t, err, "a runs an earlier release, which keeps no lasting data")
	})
}

func TestEarlierAgentCannotStartAUnitWithoutItsTokens(t *testing.T) {
	var rolledBack atomic.Bool
	rollback := admission.Plugin{Name: "rollback", Mutate: func(_ context.Context, r *admission.Request) error {
		if lease, ok := r.Object.(*coordinationv1.Lease); ok && rolledBack.Load() && lease.Namespace == agentapi.LeaseNamespace {
			state := agentapi.StateOf(lease)
			state.Features = []string{agentapi.DataFeature}
			agentapi.SetState(lease, state)
		}
		if j, ok := r.Object.(*job); ok && j.Status.Reason == "AgentOutdated" {
			return errors.New("the agent is faster than the unit controller")
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a")
		f.submit("j", jobSpec{Needs: agent.Needs{Tokens: []string{"files"}, Policy: agent.Policy{OnLost: agent.Stay}}})
		require.NoError(t, h.stop())
		rolledBack.Store(true)
		h = f.boot(h.cfg)
		err := f.writeUnitStatus(h.Client(), func(s *agent.UnitStatus) {
			s.Phase, s.Starts, s.Keelson.Process = agent.Running, s.Starts+1, "p"
		})
		require.ErrorContains(t, err, "a runs an earlier release, which gives a unit no tokens")
	}, func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{rollback} })
}
