package agent_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
)

// stalledWatches keeps new watches of daemons from starting while it is set.
type stalledWatches struct{ atomic.Bool }

func (s *stalledWatches) Authorize(ctx context.Context, a authz.Attributes) (authz.Decision, error) {
	if s.Load() && a.Verb == "watch" && a.Resource == "daemons" {
		<-ctx.Done()
	}
	return authz.Decision{}, nil
}

func TestUnitWaitsForAPredecessorWhoseWatchIsBehind(t *testing.T) {
	var stalled stalledWatches
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		all := client.For(f.cp.Client(), daemons)
		_, err := all.Create(t.Context(), newJob("d", jobSpec{Lingers: 2, Needs: agent.Needs{Resources: oneGPU}}))
		require.NoError(t, err)
		pass(time.Second)
		stalled.Store(true)
		f.setCut(true, "a")
		f.setCut(false, "a")
		pass(time.Second)
		require.NoError(t, all.Delete(t.Context(), "default", "d", client.GracePeriod(0)))
		f.submit("j", withPolicy(agent.Policy{}))
		pass(5 * time.Second)
		f.expect("+d@a", "-d@a", "+j@a")
	}, func(cfg *controlplane.Config) { cfg.Authorizers = []authz.Authorizer{&stalled} })
}
