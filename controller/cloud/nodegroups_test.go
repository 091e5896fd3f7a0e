package cloud_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/cloud"
	"github.com/keelson-dev/keelson/controller/cloud/cloudtest"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/disruption"
	"github.com/keelson-dev/keelson/controller/replicaset"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

const web = `
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: web}
spec:
  replicas: 0
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: c, image: i, resources: {requests: {cpu: "1"}}}]}
`

// fleet is a control plane with a scheduler, whose nodes come from groups.
type fleet struct {
	*controllertest.ControlPlane
	cloud *cloudtest.Cloud
}

func startFleet(t *testing.T, lag time.Duration, groups ...cloud.NodeGroup) fleet {
	opts := []controllertest.Option{controllertest.Timeout(24 * time.Hour)}
	if lag > 0 {
		opts = append(opts, controllertest.Remote(lag))
	}
	f := fleet{controllertest.New(t, opts...), &cloudtest.Cloud{BootTime: time.Minute}}
	f.cloud.Join = func(n *corev1.Node) {
		n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
		controllertest.Create(f.ControlPlane, kind.Node, n)
	}
	for _, g := range groups {
		g.Template = &corev1.Node{Status: corev1.NodeStatus{Allocatable: corev1.ResourceList{
			corev1.ResourceCPU: resource.MustParse("4"), corev1.ResourceMemory: resource.MustParse("8Gi"), corev1.ResourcePods: resource.MustParse("110"),
		}}}
		f.cloud.AddGroup(g)
	}
	require.NoError(t, replicaset.New(f.Manager, replicaset.Config{}))
	require.NoError(t, disruption.New(f.Manager, disruption.Config{Server: f.Server}))
	require.NoError(t, cloud.New(f.Manager, cloud.Config{Provider: f.cloud, Scheduler: cloud.NaiveScheduler(f.Client)}))
	controllertest.AddNodeAgent(f.ControlPlane, controllertest.NodeAgent{})
	s, err := scheduler.New(f.Client, plugins.Default(), scheduler.Config{})
	require.NoError(t, err)
	f.Run(s)
	f.Start()
	f.Apply(web)
	return f
}

func (f fleet) scale(replicas int32) {
	controllertest.Mutate(f.ControlPlane, kind.ReplicaSet, "default", "web", func(r *appsv1.ReplicaSet) { r.Spec.Replicas = &replicas })
}

// sizes returns the sizes of the groups, the number of nodes, and the number of running pods.
func (f fleet) sizes(t *testing.T) string {
	<-time.After(time.Second) // for the scheduler
	f.Idle()
	groups, err := f.cloud.ListNodeGroups(t.Context())
	require.NoError(t, err)
	var out []string
	for _, g := range groups {
		out = append(out, fmt.Sprintf("%s=%d", g.Name, g.Size))
	}
	running := slices.DeleteFunc(controllertest.List(f.ControlPlane, kind.Pod, ""), func(p *corev1.Pod) bool { return p.Spec.NodeName == "" })
	return fmt.Sprintf("%s nodes=%d pods=%d", strings.Join(out, " "), len(controllertest.List(f.ControlPlane, kind.Node, "")), len(running))
}

func TestGroupsFollowThePods(t *testing.T) {
	for name, lag := range map[string]time.Duration{"in process": 0, "from another machine": time.Second} {
		t.Run(name, func(t *testing.T) { testGroupsFollowThePods(t, lag) })
	}
}

func testGroupsFollowThePods(t *testing.T, lag time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		f := startFleet(t, lag, cloud.NodeGroup{Name: "g", Max: 3})
		<-time.After(time.Hour)
		require.Equal(t, "g=0 nodes=0 pods=0", f.sizes(t))
		f.scale(6)
		<-time.After(5 * time.Second)
		require.Equal(t, "g=2 nodes=0 pods=0", f.sizes(t))
		<-time.After(20 * time.Second)
		require.Equal(t, "g=2 nodes=0 pods=0", f.sizes(t), "they are on their way")
		<-time.After(time.Minute)
		require.Equal(t, "g=2 nodes=2 pods=6", f.sizes(t))
		f.scale(99)
		<-time.After(2 * time.Minute)
		require.Equal(t, "g=3 nodes=3 pods=12", f.sizes(t))
		f.scale(2)
		<-time.After(8 * time.Minute)
		require.Equal(t, "g=3 nodes=3 pods=2", f.sizes(t), "not so soon")
		<-time.After(15 * time.Minute)
		require.Equal(t, "g=1 nodes=1 pods=2", f.sizes(t))
		calls := f.cloud.Calls("ResizeNodeGroup") + f.cloud.Calls("DeleteInstance")
		<-time.After(2 * time.Hour)
		require.Equal(t, "g=1 nodes=1 pods=2", f.sizes(t))
		require.Equal(t, calls, f.cloud.Calls("ResizeNodeGroup")+f.cloud.Calls("DeleteInstance"), "no flapping")
		f.scale(0)
		<-time.After(time.Hour)
		require.Equal(t, "g=0 nodes=0 pods=0", f.sizes(t))
	})
}

// TestGroupThatFails covers scale-ups that are lost, rejected, or never delivered.
func TestGroupThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFleet(t, 0, cloud.NodeGroup{Name: "a", Max: 3}, cloud.NodeGroup{Name: "b", Max: 3})
		var broken atomic.Bool
		join := f.cloud.Join
		f.cloud.Join = func(node *corev1.Node) {
			if !broken.Load() {
				join(node)
			}
		}
		f.cloud.Inject(cloudtest.Fault{Call: "ResizeNodeGroup", Count: 1, LoseReply: true, Err: errors.New("connection reset")})
		f.scale(4)
		<-time.After(2 * time.Minute)
		require.Equal(t, "a=1 b=0 nodes=1 pods=4", f.sizes(t), "it came all the same")

		broken.Store(true) // new instances never become nodes
		f.scale(8)
		<-time.After(10 * time.Minute)
		require.Equal(t, "a=1 b=1 nodes=1 pods=4", f.sizes(t), "a pauses, as far as anybody knows")
		broken.Store(false)
		<-time.After(8 * time.Minute)
		require.Equal(t, "a=2 b=0 nodes=2 pods=8", f.sizes(t), "the other group steps in")
	})
}

func TestBudgetKeepsANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFleet(t, 0, cloud.NodeGroup{Name: "g", Size: 2, Max: 2})
		f.Apply("apiVersion: policy/v1\nkind: PodDisruptionBudget\nmetadata: {name: web}\nspec: {selector: {matchLabels: {app: web}}, maxUnavailable: 0}")
		<-time.After(2 * time.Minute)
		f.scale(8)
		require.Equal(t, "g=2 nodes=2 pods=8", f.sizes(t))
		pods := controllertest.List(f.ControlPlane, kind.Pod, "")
		kept := map[string]bool{}
		for _, p := range pods { // one stays on each node
			if !kept[p.Spec.NodeName] {
				kept[p.Spec.NodeName] = true
				controllertest.Mutate(f.ControlPlane, kind.Pod, "default", p.Name, func(p *corev1.Pod) {
					p.Annotations = map[string]string{corev1.PodDeletionCost: "100"}
				})
			}
		}
		f.scale(2)
		<-time.After(time.Hour)
		require.Equal(t, "g=2 nodes=2 pods=2", f.sizes(t))
		controllertest.Delete(f.ControlPlane, kind.PodDisruptionBudget, "default", "web")
		<-time.After(time.Hour)
		require.Equal(t, "g=1 nodes=1 pods=2", f.sizes(t))
	})
}
