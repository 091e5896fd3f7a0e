package e2e_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/cloud"
	"github.com/keelson-dev/keelson/controller/cloud/cloudtest"
	"github.com/keelson-dev/keelson/controller/nodeipam"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// Six pods request a whole CPU each. A node has four, of which the DaemonSet takes half of one. No two of the pods named picky can share a
// node, and a node selector requires a label that only the node group's template has.
const cloudWorkload = `
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: logs}
spec:
  selector: {matchLabels: {app: logs}}
  template:
    metadata: {labels: {app: logs}}
    spec: {containers: [{name: c, image: i, resources: {requests: {cpu: 500m}}}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 6
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {nodeSelector: {disk: fast}, containers: [{name: c, image: i, resources: {requests: {cpu: 1100m}}}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}
`

const pickyPods = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: picky}
spec:
  replicas: 3
  selector: {matchLabels: {app: picky}}
  template:
    metadata: {labels: {app: picky}}
    spec:
      containers: [{name: c, image: i, resources: {requests: {cpu: 100m}}}]
      affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: picky}}}]}}
`

// TestCloud runs a cluster whose machines come from a cloud provider, and scales it from none to three and back to none.
func TestCloud(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		mine := &cloudtest.Cloud{BootTime: time.Minute}
		cluster, err := keelson.New(keelson.Config{
			Cloud:    cloud.Config{Provider: mine},
			NodeIPAM: nodeipam.Config{Ranges: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}}, // the destinations of routes
		})
		require.NoError(t, err)
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { require.NoError(t, cluster.Run(ctx)) })
		defer func() { stop(); running.Wait() }()

		size := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4"), corev1.ResourceMemory: resource.MustParse("8Gi"), corev1.ResourcePods: resource.MustParse("110")}
		var machines sync.Map
		mine.Join = func(n *corev1.Node) {
			node, err := cluster.NewNode(ctx, keelson.NodeConfig{
				Name: n.Name, Runtime: runtimetest.New(runtimetest.Config{}),
				Kubelet: kubelet.Config{Taints: n.Spec.Taints, Labels: n.Labels, Capacity: size},
			})
			if err != nil {
				t.Error(err)
				return
			}
			on, off := context.WithCancel(ctx)
			machines.Store(n.Name, off)
			running.Go(func() { require.NoError(t, node.Run(on)); require.NoError(t, node.Close()) })
		}
		mine.Leave = func(name string) {
			if off, ok := machines.Load(name); ok {
				off.(context.CancelFunc)()
			}
		}
		template := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"disk": "fast"}}, Status: corev1.NodeStatus{Allocatable: size}}
		mine.AddGroup(cloud.NodeGroup{Name: "fast", Max: 5, Template: template})

		c := cluster.Client()
		state := func() string {
			pods, err := client.For(c, kind.Pod).List(ctx)
			require.NoError(t, err)
			nodes, err := client.For(c, kind.Node).List(ctx)
			require.NoError(t, err)
			ready := slices.DeleteFunc(slices.Clone(pods.Items), func(p *corev1.Pod) bool { return p.Status.Phase != corev1.PodRunning || p.Labels["app"] == "logs" })
			balanced := 0
			for _, b := range mine.Balancers() {
				balanced = len(b.Nodes)
			}
			return fmt.Sprintf("%d nodes, %d behind the balancer, %d pods", len(nodes.Items), balanced, len(ready))
		}
		scale := func(name string, n int32) {
			_, err := client.For(c, kind.Deployment).Mutate(ctx, "default", name, func(d *appsv1.Deployment) error { d.Spec.Replicas = &n; return nil })
			require.NoError(t, err)
		}
		_, err = client.Apply(ctx, c, cluster.Kinds(), []byte(cloudWorkload))
		require.NoError(t, err)
		<-time.After(5 * time.Minute)
		require.Equal(t, "2 nodes, 2 behind the balancer, 6 pods", state())
		svc, err := client.For(c, kind.Service).Get(ctx, "default", "web")
		require.NoError(t, err)
		require.Equal(t, "203.0.113.1", svc.Status.LoadBalancer.Ingress[0].IP)

		_, err = client.Apply(ctx, c, cluster.Kinds(), []byte(pickyPods))
		require.NoError(t, err)
		<-time.After(5 * time.Minute)
		require.Equal(t, "3 nodes, 3 behind the balancer, 9 pods", state())

		scale("picky", 0)
		scale("web", 2)
		<-time.After(45 * time.Minute)
		require.Equal(t, "1 nodes, 1 behind the balancer, 2 pods", state())
		scale("web", 0)
		require.NoError(t, client.For(c, kind.Service).Delete(ctx, "default", "web"))
		<-time.After(20 * time.Minute)
		require.Equal(t, "0 nodes, 0 behind the balancer, 0 pods", state())
		require.Empty(t, mine.Balancers())
	})
}

func TestCloudErrorsNameTheField(t *testing.T) {
	_, err := keelson.New(keelson.Config{Cloud: cloud.Config{Workers: 1}})
	require.ErrorContains(t, err, "keelson: Cloud: cloud: Config.Provider: nil")
}
