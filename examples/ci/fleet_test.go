package main

import (
	"context"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestJobNeedsAScript(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job := jobs.New()
		job.Namespace, job.Name = "default", "empty"
		_, err := client.For(agenttest.New(t, serverConfig(fakeHost())).Client(), jobs).Create(t.Context(), job)
		require.ErrorContains(t, err, "spec.script")
	})
}

func TestDeploymentIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, serverConfig(fakeHost()))
		first := fleet.Join("r1", "--cpus=1")
		addTeam(t, fleet, "release", 1, WorkSpec{Script: "deploy", Once: true})
		agenttest.WaitFor(fleet, jobs, "release", "job-0", func(w *Work) bool { return w.Status.Available() })
		fleet.Join("r2", "--cpus=1")

		first.Cut()
		job := agenttest.WaitFor(fleet, jobs, "release", "job-0", func(w *Work) bool { return w.Status.Ended() })
		require.Equal(t, agent.Failed, job.Status.Phase)
		require.EqualValues(t, 1, job.Status.Starts)
	})
}

func TestSandboxHasAQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, serverConfig(fakeHost()))
		fleet.Join("r1", "--cpus=8")
		addTeam(t, fleet, "sandbox", 3, WorkSpec{Script: "make"})
		fleet.Advance(time.Second)
		require.Equal(t, 2, countRunning(t, fleet, "sandbox"))
		fleet.Advance(time.Minute)
		require.Equal(t, 1, countRunning(t, fleet, "sandbox"))
	})
}

func TestReleaseGetsADoubleShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, serverConfig(fakeHost()))
		addTeam(t, fleet, "web", 6, WorkSpec{Script: "make"})
		addTeam(t, fleet, "release", 6, WorkSpec{Script: "make"})
		fleet.Join("r1", "--cpus=6")
		fleet.Advance(time.Second)
		require.Equal(t, 2, countRunning(t, fleet, "web"))
		require.Equal(t, 4, countRunning(t, fleet, "release"))
	})
}

func TestTimeoutAndRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, serverConfig(fakeHost()))
		fleet.Join("r1", "--cpus=1")
		addTeam(t, fleet, "web", 1, WorkSpec{Script: "make", Timeout: metav1.Duration{Duration: 30 * time.Second}, Retries: 1})
		job := agenttest.WaitFor(fleet, jobs, "web", "job-0", func(w *Work) bool { return w.Status.Ended() })
		require.Equal(t, "TimedOut", job.Status.Reason)
		require.EqualValues(t, 2, job.Status.Starts)
	})
}

func TestSecretsAreMaskedInTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, serverConfig(fakeHost()))
		addTeam(t, fleet, "web", 1, WorkSpec{Script: "make", Secret: "login", GPUs: 1})
		secret := kind.Secret.New()
		secret.Namespace, secret.Name, secret.StringData = "web", "login", map[string]string{"PASSWORD": "correct horse"}
		_, err := client.For(fleet.Client(), kind.Secret).Create(t.Context(), secret)
		require.NoError(t, err)
		r := runners.New()
		r.Name, r.Status, r.Spec.BrokenGPUs = "r1", RunnerStatus{CPUs: 1, GPUs: 2}, "0"
		fleet.AddAgent(agent.Config{Object: r})
		agenttest.WaitFor(fleet, jobs, "web", "job-0", func(w *Work) bool { return w.Status.Ended() })

		log, err := client.For(fleet.Client(), jobs).Stream(t.Context(), "web", "job-0", "log", nil)
		require.NoError(t, err)
		defer log.Close()
		text, err := io.ReadAll(log)
		require.NoError(t, err)
		require.Equal(t, "password ***, GPU 1\n", string(text))
	})
}

// fakeHost has a runtime on which every script prints two variables and takes a minute.
func fakeHost() *container.Host {
	behave := func(p runtimetest.Process) runtimetest.Behavior {
		output := fmt.Sprintf("password %s, GPU %s\n", p.Env["PASSWORD"], p.Env["CUDA_VISIBLE_DEVICES"])
		return runtimetest.Behavior{Exits: true, After: time.Minute, Stdout: output}
	}
	return &container.Host{Open: func(context.Context, string) (kruntime.Runtime, error) {
		return processes{runtimetest.New(runtimetest.Config{Behave: behave})}, nil
	}}
}

// processes is the fake without images.
type processes struct{ *runtimetest.Runtime }

func (processes) Capabilities() kruntime.Capabilities { return kruntime.Capabilities{Tethers: true} }

// addTeam creates a namespace with a number of jobs.
func addTeam(t *testing.T, fleet *agenttest.Fleet, team string, count int, spec WorkSpec) {
	namespace := kind.Namespace.New()
	namespace.Name = team
	_, err := client.For(fleet.Client(), kind.Namespace).Create(t.Context(), namespace)
	require.NoError(t, err)
	for i := range count {
		job := &Work{Namespace: team, Name: fmt.Sprint("job-", i), Spec: spec}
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
