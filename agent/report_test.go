package agent_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestOutcomeNeedsAReadOnlyAfterAConflict(t *testing.T) {
	var reads atomic.Int32
	var beforeUpdate atomic.Pointer[func()]
	observe := authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
		switch {
		case a.Resource != "jobs" || !strings.HasPrefix(a.User.Name, "system:agent:"):
		case a.Verb == "get":
			reads.Add(1)
		case a.Verb == "update":
			if interfere := beforeUpdate.Swap(nil); interfere != nil {
				(*interfere)()
			}
		}
		return authz.Decision{}, nil
	})
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("quiet", jobSpec{Seconds: 2})
		reads.Store(0)
		pass(3 * time.Second)
		f.requireState("quiet", agent.Succeeded, "a")
		require.Zero(t, reads.Load())

		f.submit("changed", jobSpec{Seconds: 2})
		reads.Store(0)
		beforeUpdate.Store(new(func() {
			_, _ = f.jobs().MutateStatus(t.Context(), "default", "changed", func(j *job) error { j.Status.Port = 80; return nil })
		}))
		pass(3 * time.Second)
		f.requireState("changed", agent.Succeeded, "a")
		require.Equal(t, 80, f.job("changed").Status.Port)
		require.NotZero(t, reads.Load())
	}, func(cfg *controlplane.Config) { cfg.Authorizers = []authz.Authorizer{observe} })
}
