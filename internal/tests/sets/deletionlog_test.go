package sets_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestTheLogTellsWhoHasDeletedAUnit(t *testing.T) {
	sites := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Site"))
	core, logs := observer.New(zap.InfoLevel)
	inFarm(t, func(t *testing.T, f *farm) {
		expect := func(want ...string) {
			t.Helper()
			f.Advance(2 * time.Minute)
			var got []string
			for _, entry := range logs.TakeAll() {
				if c := entry.ContextMap(); entry.LoggerName == "deletions" && c["controller"] == nil {
					got = append(got, fmt.Sprint(c["kind"], " by ", c["user"]))
				} else if entry.LoggerName == "deletions" {
					got = append(got, fmt.Sprint(c["kind"], " of ", c["owner"], " by ", c["controller"], ": ", c["reason"]))
				}
			}
			require.ElementsMatch(t, want, got)
		}
		units := client.For(f.Client(), servers)
		f.addHost("a", 4)
		f.create(setSpec{Replicas: new(int32(2))})
		name := f.servers()[0].Name
		require.NoError(t, units.Delete(t.Context(), "default", name, client.DryRun()))
		require.Error(t, units.Delete(t.Context(), "default", name, client.IfUID("another")))
		expect()
		require.NoError(t, units.Delete(t.Context(), "default", name))
		expect("Server by system:admin")
		require.NoError(t, units.DeleteAll(t.Context(), client.InNamespace("default")))
		expect("Server by system:admin", "Server by system:admin")

		f.change(func(s *setSpec) { s.Replicas = new(int32(1)) })
		expect("Server of Fleet/web by unitset-fleets.example.com: its set no longer needs it")
		f.roll("2")
		expect("Server of Fleet/web by unitset-fleets.example.com: its template is outdated")
		require.NoError(t, client.For(f.Client(), sets).Delete(t.Context(), "default", "web"))
		expect("Fleet by system:admin", "Server of Fleet/web by garbage-servers.example.com: its owner was deleted")

		job := servers.New()
		job.Namespace, job.Name, job.Spec.Version = "default", "job", "fails"
		_, err := units.Create(t.Context(), job)
		require.NoError(t, err)
		expect()
		require.Empty(t, f.servers(), "it has expired")

		site := sites.New()
		site.Namespace, site.Name = "default", "owner"
		_, err = client.For(f.Client(), sites).Create(t.Context(), site)
		require.NoError(t, err)
		require.NoError(t, client.For(f.Client(), sites).Delete(t.Context(), "default", "owner"))
		expect("Site by system:admin")
	}, func(cfg *controlplane.Config) {
		cfg.Kinds = append(cfg.Kinds, sites.Kind())
		cfg.Logger = zap.New(core)
		cfg.Agents[0].Runs[0] = agent.Units[*server]{Kind: servers, Needs: needsOf, Sets: sets.Kind(), ExpireAfter: time.Second}
	})
}
