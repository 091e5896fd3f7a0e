package dashboard_test

import (
	"context"
	"crypto/rand"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const machinePage = "?kind=workers.example.com&object=a"

// startHomes runs the task sleeps in the namespaces default and shop, on an agent where each writes 3 MiB. bob may read only shop's.
func startHomes(t *testing.T) (*agenttest.Fleet, *agenttest.Agent) {
	fleet, cfg := agenttest.New(t, fleetConfig()), agentConfig("a")
	cfg.Runners[0] = agent.Runner[*task]{Kind: tasks, Run: func(ctx context.Context, t *agent.Task[*task]) error {
		content := make([]byte, 3<<20)
		_, _ = rand.Read(content) // a file system may compress zeros
		if err := os.WriteFile(filepath.Join(t.DataDir, "file"), content, 0o600); err != nil {
			return err
		}
		<-ctx.Done()
		return nil
	}}
	a := fleet.AddAgent(cfg)
	grantTasks(t, fleet.ControlPlane(), "shop", "get, list")
	_, err := client.Apply(t.Context(), fleet.Client(), fleet.ControlPlane().Kinds(), []byte(`
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: bob},
 rules: [{apiGroups: [example.com], resources: [workers], verbs: [get, list]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: bob},
 roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: bob}, subjects: [{kind: User, name: bob}]}`))
	require.NoError(t, err)
	createTask(t, fleet.Client(), "default", "sleeps", 0)
	createTask(t, fleet.Client(), "shop", "sleeps", 0)
	fleet.Advance(2 * time.Minute)
	return fleet, a
}

func TestAMachineShowsItsDirectories(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet, a := startHomes(t)
		ui := dashboard.New(fleet.ControlPlane())
		ann, bob := logIn(t, ui, "admin-token"), logIn(t, ui, "bob-token")
		revision := func() int64 {
			page, err := client.For(fleet.Client(), kind.Lease).List(t.Context())
			require.NoError(t, err)
			return page.Revision
		}
		before := revision()
		require.Regexp(t, `tasks default/sleeps \S+ Owned 3 MiB tasks shop/sleeps \S+ Owned 3 MiB Total: 6 MiB`, ann.text(machinePage))
		require.Regexp(t, `Owner State Size tasks shop/sleeps \S+ Owned 3 MiB Total: 3 MiB`, bob.text(machinePage))
		body, err := client.For(fleet.Client(), workers).Stream(t.Context(), "", "a", agentapi.MetricsSubresource, nil)
		require.NoError(t, err)
		metrics, err := io.ReadAll(body)
		require.NoError(t, err)
		require.NoError(t, body.Close())
		require.Contains(t, string(metrics), `keelson_agent_data_bytes{namespace="shop",resource="tasks.example.com",unit="sleeps"} 3.1`)
		require.Equal(t, before, revision(), "measuring writes nothing")
		require.Contains(t, ann.text("?kind=tasks.example.com&object=shop/sleeps"), "Data pinned to a")

		unit, err := client.For(fleet.Client(), tasks).Get(t.Context(), "shop", "sleeps")
		require.NoError(t, err)
		require.NoError(t, agent.GiveUpData(t.Context(), fleet.Client(), tasks, unit))
		a.Restart()
		fleet.Advance(time.Minute)
		require.Regexp(t, `tasks shop/sleeps \S+ GivenUp 3 MiB`, bob.text(machinePage))

		a.Freeze()
		require.Regexp(t, `Owned unknown the agent has not responded in time .*Total: unknown`, ann.text(machinePage))
		fleet.Advance(2 * time.Minute)
		require.Contains(t, ann.text(machinePage), "Owned unknown the agent is offline")
		a.Replace()
		fleet.Advance(time.Minute)
		require.Contains(t, ann.text(machinePage), "Owned unknown another machine has the agent's name now")
	})
}
