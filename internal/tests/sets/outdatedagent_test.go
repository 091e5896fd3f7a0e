package sets_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

func TestUnitWithDevicesLeavesAnAgentThatIsRolledBack(t *testing.T) {
	var rolledBack atomic.Bool
	hideFeatures := admission.Plugin{Name: "Earlier", Mutate: func(_ context.Context, r *admission.Request) error {
		if lease, ok := r.Object.(*coordinationv1.Lease); ok && rolledBack.Load() && lease.Namespace == agentapi.LeaseNamespace {
			state := agentapi.StateOf(lease)
			state.Features = nil
			agentapi.SetState(lease, state)
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.addDepot("a", 1, "0")
		f.addLoner("device", func(*server) {})
		f.addLoner("plain", func(s *server) { s.Spec.Needs.Resources = nil })
		f.Advance(10 * time.Second)
		require.Equal(t, agent.Running, f.phaseOf("device"))
		a.Crash()
		rolledBack.Store(true)
		a.Restart()
		f.Advance(time.Minute)
		require.Equal(t, agent.Waiting, f.phaseOf("device"))
		require.Equal(t, agent.Running, f.phaseOf("plain"))
	}, func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{hideFeatures} })
}
