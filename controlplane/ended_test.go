package controlplane_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/scheduler"
)

func TestAJobWhoseOwnPhaseHasEndedIsNotPlacedAgain(t *testing.T) {
	type (
		jobStatus struct {
			Phase string `json:"phase,omitempty"`
		}
		job    = kind.Object[taskSpec, jobStatus]
		worker = kind.Object[struct{}, struct{}]
	)
	jobs := kind.Must(kind.Define[taskSpec, jobStatus]("example.com/v1", "Job"))
	asPod := func(j *job) *corev1.Pod {
		pod := &corev1.Pod{ObjectMeta: j.ObjectMeta, Spec: corev1.PodSpec{NodeName: j.Spec.Worker}}
		if j.Name == "retried" {
			pod.Status.Phase = corev1.PodPending
		}
		return pod
	}
	asNode := func(w *worker) *corev1.Node { return &corev1.Node{ObjectMeta: w.ObjectMeta} }
	bind := func(ctx context.Context, c client.Client, j *job, target string) error {
		j = jobs.Copy(j)
		j.Spec.Worker = target
		_, err := client.For(c, jobs).Update(ctx, j)
		return err
	}

	synctest.Test(t, func(t *testing.T) {
		f := agenttest.New(t, controlplane.Config{
			Kinds:     []*kind.Kind{workers.Kind(), jobs.Kind()},
			Agents:    []controlplane.Agents{{Kind: workers.Kind(), Units: jobs.Kind(), Field: "spec.worker"}},
			Scheduler: scheduler.Config{Workload: scheduler.Place(jobs, workers, asPod, asNode, bind)},
		})
		all := client.For(f.Client(), jobs)
		addWorker := func(name string) *agenttest.Agent {
			w := workers.New()
			w.Name = name
			return f.AddAgent(agent.Config{Kind: workers.Kind(), Object: w})
		}
		create := func(name, phase, on string) {
			j := jobs.New()
			j.Namespace, j.Name, j.Spec.Worker = "default", name, on
			j, err := all.Create(t.Context(), j)
			require.NoError(t, err)
			_, err = all.MutateStatus(t.Context(), j.Namespace, j.Name, func(j *job) error {
				j.Status.Phase = phase
				return nil
			})
			require.NoError(t, err)
		}

		create("withdrawn", "Failed", "")
		f.Advance(time.Second)
		a := addWorker("a")
		for name, phase := range map[string]string{"done": "Succeeded", "failed": "Failed", "running": "Running", "retried": "Failed"} {
			create(name, phase, "a")
		}
		addWorker("b")
		a.Cut()
		f.Advance(2 * time.Minute)

		page, err := all.List(t.Context())
		require.NoError(t, err)
		placed := map[string]string{}
		for _, j := range page.Items {
			placed[j.Name] = j.Spec.Worker
		}
		require.Equal(t, map[string]string{"withdrawn": "", "done": "a", "failed": "a", "running": "b", "retried": "b"}, placed)
	})
}
