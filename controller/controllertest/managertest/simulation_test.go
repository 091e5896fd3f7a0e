package managertest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

const demandingObjects = `
apiVersion: v1
kind: Pod
metadata: {name: server}
spec:
  restartPolicy: Never
  nodeSelector: {gpu: any}
  priorityClassName: missing
  runtimeClassName: missing
  serviceAccountName: missing
  initContainers: [{name: prepare, image: a}]
  containers: [{name: main, image: a}]
---
apiVersion: v1
kind: Pod
metadata: {name: server-cleanup}
spec: {restartPolicy: Never, containers: [{name: main, image: a}]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {storageClassName: missing, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: server}
spec: {type: LoadBalancer, ports: [{port: 80}]}
`

func TestSimulatePods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := managertest.New(t, managertest.Config{SimulatePods: true})
		cp.Apply(demandingObjects)
		time.Sleep(time.Minute)
		cp.Apply(`{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {resources: {requests: {storage: 2Gi}}}}`)
		cp.Idle()

		ctx, c := t.Context(), cp.Cluster.Client()
		for name, phase := range map[string]corev1.PodPhase{"server": corev1.PodRunning, "server-cleanup": corev1.PodSucceeded} {
			pod, err := client.For(c, kind.Pod).Get(ctx, "default", name)
			require.NoError(t, err)
			require.Equal(t, phase, pod.Status.Phase, name)
		}
		claim, err := client.For(c, kind.PersistentVolumeClaim).Get(ctx, "default", "data")
		require.NoError(t, err)
		require.Equal(t, "2Gi", claim.Status.Capacity.Storage().String())
		service, err := client.For(c, kind.Service).Get(ctx, "default", "server")
		require.NoError(t, err)
		require.Len(t, service.Status.LoadBalancer.Ingress, 1)
	})
}

func TestFailingPods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		named := func(name string) func(*corev1.Pod) bool { return func(p *corev1.Pod) bool { return p.Name == name } }
		cp := managertest.New(t, managertest.Config{Crashing: named("crashing"), NeverReady: named("unready")})
		names := []string{"crashing", "unready", "healthy"}
		for _, name := range names {
			cp.Apply(`{apiVersion: v1, kind: Pod, metadata: {name: ` + name + `}, spec: {containers: [{name: main, image: a}]}}`)
		}
		time.Sleep(2 * time.Minute)
		cp.Idle()

		for _, name := range names {
			pod, err := client.For(cp.Cluster.Client(), kind.Pod).Get(t.Context(), "default", name)
			require.NoError(t, err)
			container := pod.Status.ContainerStatuses[0]
			require.Equal(t, name == "healthy", container.Ready, name)
			if name != "crashing" {
				require.NotNil(t, container.State.Running, name)
				continue
			}
			require.Greater(t, container.RestartCount, int32(2))
			require.Equal(t, "CrashLoopBackOff", container.State.Waiting.Reason)
		}
	})
}
