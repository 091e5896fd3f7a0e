package main

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestPipelineSurvivesACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, controlplane.Config{Parts: parts})
		agenttest.ReplaceRun(fleet, jobs, takeTenMinutes)
		first := fleet.Join("a")
		pipeline := &Pipeline{
			Namespace: "default", Name: "release",
			Spec: PipelineSpec{Steps: []JobSpec{{Script: "make"}, {Script: "make test"}}},
		}
		_, err := client.For(fleet.Client(), pipelines).Create(t.Context(), pipeline)
		require.NoError(t, err)

		fleet.Advance(15 * time.Minute) // the second step is half done
		fleet.Join("b", "--cpus=8")
		first.Crash()

		agenttest.WaitFor(fleet, pipelines, "default", "release", func(p *Pipeline) bool { return p.Status.Phase == agent.Succeeded })
		second, err := client.For(fleet.Client(), jobs).Get(t.Context(), "default", "release-2")
		require.NoError(t, err)
		require.Equal(t, "b", second.Status.Agent)
		require.EqualValues(t, 2, second.Status.Starts)
	})
}

func takeTenMinutes(ctx context.Context, _ *agent.Task[*Job]) error {
	select {
	case <-time.After(10 * time.Minute):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
