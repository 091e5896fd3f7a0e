package main

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
)

func TestDeploymentIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, serverConfig())
		first := fleet.AddAgent(runnerConfig(runnerWithCPUs("r1", 1), fakeRun))
		addTeam(t, fleet, "release", 1, WorkSpec{Script: "deploy", Once: true})
		agenttest.WaitFor(fleet, jobs, "release", "job-0", func(w *Work) bool { return w.Status.Available() })
		fleet.AddAgent(runnerConfig(runnerWithCPUs("r2", 1), fakeRun))

		first.Cut()
		job := agenttest.WaitFor(fleet, jobs, "release", "job-0", func(w *Work) bool { return w.Status.Ended() })
		require.Equal(t, agent.Failed, job.Status.Phase)
		require.EqualValues(t, 1, job.Status.Starts)
	})
}

func TestSandboxHasAQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, serverConfig())
		fleet.AddAgent(runnerConfig(runnerWithCPUs("r1", 8), fakeRun))
		addTeam(t, fleet, "sandbox", 3, WorkSpec{Script: "make"})
		fleet.Advance(time.Second)
		require.Equal(t, 2, countRunning(t, fleet, "sandbox"))
		fleet.Advance(time.Minute)
		require.Equal(t, 1, countRunning(t, fleet, "sandbox"))
	})
}

func TestReleaseGetsADoubleShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, serverConfig())
		addTeam(t, fleet, "web", 6, WorkSpec{Script: "make"})
		addTeam(t, fleet, "release", 6, WorkSpec{Script: "make"})
		fleet.AddAgent(runnerConfig(runnerWithCPUs("r1", 6), fakeRun))
		fleet.Advance(time.Second)
		require.Equal(t, 2, countRunning(t, fleet, "web"))
		require.Equal(t, 4, countRunning(t, fleet, "release"))
	})
}

// fakeRun replaces runScript. Every script takes a minute.
func fakeRun(ctx context.Context, _ *agent.Task[*Work]) error {
	select {
	case <-time.After(time.Minute):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func runnerWithCPUs(name string, cpus int64) *Runner {
	r := runners.New()
	r.Name, r.Status.CPUs = name, cpus
	return r
}

// addTeam creates a namespace with a number of jobs.
func addTeam(t *testing.T, fleet *agenttest.Fleet, team string, count int, spec WorkSpec) {
	namespace := kind.Namespace.New()
	namespace.Name = team
	_, err := client.For(fleet.Client(), kind.Namespace).Create(t.Context(), namespace)
	require.NoError(t, err)
	for i := range count {
		job := &Work{Spec: spec}
		job.Namespace, job.Name = team, fmt.Sprint("job-", i)
		_, err := client.For(fleet.Client(), jobs).Create(t.Context(), job)
		require.NoError(t, err)
	}
}

func countRunning(t *testing.T, fleet *agenttest.Fleet, team string) (count int) {
	page, err := client.For(fleet.Client(), jobs).List(t.Context(), client.InNamespace(team))
	require.NoError(t, err)
	for _, job := range page.Items {
		if job.Status.Phase == agent.Running {
			count++
		}
	}
	return count
}
