package sets_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

func TestStatusTellsWhichSpecARunHas(t *testing.T) {
	type runner = agent.Runner[*server]
	follows := func(ctx context.Context, t *agent.Task[*server]) error {
		for unit := range t.Changes(ctx) {
			if unit.Spec.Version == "last" {
				break
			}
		}
		return nil
	}
	slowPull := func(ctx context.Context, t *agent.Task[*server]) error {
		if t.Unit.Generation > 1 {
			<-ctx.Done()
		}
		return ctx.Err()
	}
	for name, c := range map[string]struct {
		runner  runner
		policy  agent.Policy
		version string
		want    int64
	}{
		"ignores it":       {runner{Run: runServer}, agent.Policy{}, "2", 1},
		"follows it":       {runner{Run: follows}, agent.Policy{}, "2", 2},
		"ends with it":     {runner{Run: follows}, agent.Policy{}, "last", 2},
		"needs no restart": {runner{Run: runServer, Restarts: func(_, _ *server) bool { return false }}, agent.Policy{}, "2", 2},
		"prepares it":      {runner{Run: follows, Prepare: slowPull}, agent.Policy{Restart: agent.Always}, "2", 1},
		"cannot restart":   {runner{Run: follows}, agent.Policy{Restart: agent.Always, MaxStarts: 1}, "2", 1},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				h, s, units := hosts.New(), servers.New(), client.For(f.Client(), servers)
				h.Name, c.runner.Kind = "a", servers
				f.AddAgent(agent.Config{Kind: hosts.Kind(), Object: h, Runners: []agent.AnyRunner{c.runner}})
				s.Namespace, s.Name, s.Spec.Needs.Policy = "default", "one", c.policy
				_, err := units.Create(t.Context(), s)
				require.NoError(t, err)
				f.Advance(5 * time.Second)
				_, err = units.Mutate(t.Context(), s.Namespace, s.Name, func(s *server) error {
					require.Zero(t, s.Status.Keelson.FollowedGeneration)
					s.Spec.Version = c.version
					return nil
				})
				require.NoError(t, err)
				f.Advance(5 * time.Second)
				require.Equal(t, c.want, unitstatus.RunGeneration(&f.reread(s).Status.UnitStatus))
			})
		})
	}
}
