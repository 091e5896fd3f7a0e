package explore_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// replacing is a scenario whose controller deletes the pod "old" once it considers the pod "new" available.
func replacing(available func(*corev1.Pod) bool, opts ...controllertest.Option) func(testing.TB) {
	replace := func(ctx context.Context, c client.Client, cm *corev1.ConfigMap) error {
		pods, name := client.For(c, kind.Pod), cm.Data["pod"]
		if _, err := pods.Get(ctx, cm.Namespace, name); err == nil {
			return nil
		}
		pod, err := pods.Create(ctx, &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: cm.Namespace, Name: name},
			Spec:       corev1.PodSpec{NodeName: "n", Containers: []corev1.Container{{Name: "main", Image: "a"}}},
		})
		for err == nil && !available(pod) && rungroup.Sleep(ctx, time.Second) {
			pod, err = pods.Get(ctx, cm.Namespace, name)
		}
		if err != nil || name == "old" {
			return err
		}
		return pods.Delete(ctx, cm.Namespace, "old")
	}
	return func(t testing.TB) {
		cp := controllertest.New(t, opts...)
		controllertest.AddNodeAgent(cp, controllertest.NodeAgent{})
		cp.Start()
		cp.Deploy(onEach(kind.ConfigMap, replace))
		run := explore.From(t)
		run.Step("create", func() { cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {pod: old}}`) })
		run.Step("change", func() { cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {pod: new}}`) })
	}
}

func TestDeletionOfTheLastReadyPod(t *testing.T) {
	checkLastReadyPod(t)
}

// On a busy machine, a kubelet can report a pod before the request that created it has returned.
func TestAStatusThatOvertakesTheCreation(t *testing.T) {
	delay := func(ctx context.Context, req *admission.Request) error {
		if req.Verb == client.Create && req.Kind.Name == "Pod" {
			req.OnWritten(func(int64) { rungroup.Sleep(ctx, time.Millisecond) })
		}
		return nil
	}
	checkLastReadyPod(t, controllertest.Admission(admission.Plugin{Name: "Delay", Validate: delay}))
}

func checkLastReadyPod(t *testing.T, opts ...controllertest.Option) {
	t.Helper()
	search := func(available func(*corev1.Pod) bool) (findings []string) {
		cfg := explore.Config{Only: []string{"pod-slow"}, Pairs: -1, Replays: -1}
		result, err := explore.Search(t, cfg, replacing(available, opts...), func(*explore.Finding) {})
		require.NoError(t, err)
		for _, f := range result.Findings {
			findings = append(findings, f.Text)
		}
		return findings
	}
	require.Empty(t, search(func(p *corev1.Pod) bool {
		_, ready := controller.PodReady(p)
		return ready
	}))
	findings := search(func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodRunning })
	require.Len(t, findings, 1)
	require.Contains(t, findings[0], "was the last ready pod")
}
