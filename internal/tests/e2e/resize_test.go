package e2e_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// TestResizeIsInProgressUntilDone checks that no status shows a finished resize while a container has its old resources.
func TestResizeIsInProgressUntilDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := runtimetest.New(runtimetest.Config{})
		cluster := start(t, keelson.Config{Nodes: []keelson.NodeConfig{{Name: "n", Runtime: rt}}})
		applyManifest(t, cluster, `{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [
  {name: a, image: any, resources: {requests: {cpu: 10m}}}, {name: b, image: any, resources: {requests: {cpu: 10m}}}]}}`)
		time.Sleep(time.Minute)
		rt.SetFault(func(runtimetest.Call) runtimetest.Fault { return runtimetest.Fault{Delay: time.Second} })
		pods := client.For(cluster.Client(), kind.Pod)
		pod, err := pods.Get(t.Context(), "default", "p")
		require.NoError(t, err)
		pod = pod.DeepCopy()
		for i := range pod.Spec.Containers {
			pod.Spec.Containers[i].Resources.Requests[corev1.ResourceCPU] = resource.MustParse("20m")
		}
		_, err = cluster.Client().Do(t.Context(), &client.Request{
			Verb: client.Update, Kind: kind.Pod.Kind(), Subresource: "resize", Namespace: "default", Name: "p", Object: pod,
		})
		require.NoError(t, err)

		var seen, inProgress bool
		for range 600 {
			time.Sleep(100 * time.Millisecond)
			pod, err = pods.Get(t.Context(), "default", "p")
			require.NoError(t, err)
			inProgress = slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.PodResizeInProgress })
			seen = seen || inProgress
			if pod.Status.ObservedGeneration == pod.Generation && !inProgress {
				for _, c := range pod.Status.ContainerStatuses {
					require.Equal(t, "20m", c.Resources.Requests.Cpu().String(), c.Name)
				}
			}
		}
		require.True(t, seen)
		require.False(t, inProgress)
		rt.SetFault(nil)
	})
}
