package daemonset_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/daemonset"
	"github.com/keelson-dev/keelson/controller/internal/podset"
)

const agents = `
apiVersion: v1
kind: Node
metadata: {name: n1}
---
apiVersion: v1
kind: Node
metadata: {name: n2}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec: {containers: [{name: agent, image: "agent:1"}]}
`

// bind stands in for the scheduler.
func bind(t *testing.T, cp *controllertest.ControlPlane) {
	pods := controller.InformerFor(cp.Manager, kind.Pod)
	_, err := controller.New(cp.Manager, "binder", controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
		p, ok := pods.Get(key.Namespace, key.Name)
		if !ok || p.Spec.NodeName != "" || p.DeletionTimestamp != nil {
			return controller.Result{}, nil
		}
		on := p.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms[0].MatchFields[0].Values[0]
		return controller.Result{}, client.IgnoreNotFound(client.Bind(ctx, cp.Client, p, on))
	}), controller.Config{}, controller.For(kind.Pod))
	require.NoError(t, err)
}

func TestRolloutAndUndo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t, controllertest.Timeout(24*time.Hour))
		controllertest.AddNodeAgent(cp, controllertest.NodeAgent{})
		bind(t, cp)
		require.NoError(t, daemonset.New(cp.Manager, daemonset.Config{}))
		cp.Start()
		cp.Apply(agents)
		settled := func(n int32) {
			controllertest.WaitFor(cp, kind.DaemonSet, "default", "agent", func(ds *appsv1.DaemonSet) bool {
				s := ds.Status
				return s.ObservedGeneration == ds.Generation && s.DesiredNumberScheduled == n && s.UpdatedNumberScheduled == n && s.NumberAvailable == n
			})
			cp.Idle()
		}
		images := func() (out []string) {
			for _, p := range controllertest.List(cp, kind.Pod, "default") {
				out = append(out, p.Spec.Containers[0].Image)
			}
			return out
		}
		settled(2)
		require.Equal(t, []string{"agent:1", "agent:1"}, images())
		cp.Apply("apiVersion: v1\nkind: Node\nmetadata: {name: n3}")
		settled(3)
		change := func(image string) {
			controllertest.Mutate(cp, kind.DaemonSet, "default", "agent", func(ds *appsv1.DaemonSet) { ds.Spec.Template.Spec.Containers[0].Image = image })
		}
		change("agent:2")
		settled(3)
		require.Equal(t, []string{"agent:2", "agent:2", "agent:2"}, images())
		change("agent:1")
		settled(3)
		revisions := controllertest.List(cp, kind.ControllerRevision, "default")
		require.Len(t, revisions, 2, "a template that comes back is no new one")
		var newest int64
		for _, r := range revisions {
			newest = max(newest, r.Revision)
			tmpl, err := podset.RevisionTemplate(r)
			require.NoError(t, err)
			require.Contains(t, []string{"agent:1", "agent:2"}, tmpl.Spec.Containers[0].Image)
		}
		require.EqualValues(t, 3, newest)
		controllertest.Delete(cp, kind.Pod, "default", controllertest.List(cp, kind.Pod, "default")[0].Name)
		settled(3)
		require.Len(t, controllertest.List(cp, kind.Pod, "default"), 3)
	})
}

func TestAnEndedPodWithAFinalizerIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		bind(t, cp)
		require.NoError(t, daemonset.New(cp.Manager, daemonset.Config{}))
		cp.Start()
		cp.Apply(agents)
		cp.Idle()
		name := controllertest.List(cp, kind.Pod, "default")[0].Name
		controllertest.Mutate(cp, kind.Pod, "default", name, func(p *corev1.Pod) { p.Finalizers = []string{"example.com/hold"} })
		controllertest.Delete(cp, kind.Pod, "default", name)
		cp.Idle()
		require.Len(t, controllertest.List(cp, kind.Pod, "default"), 2, "it is still running")
		controllertest.MutateStatus(cp, kind.Pod, "default", name, func(p *corev1.Pod) { p.Status.Phase = corev1.PodFailed })
		cp.Idle()
		require.Len(t, controllertest.List(cp, kind.Pod, "default"), 3)
	})
}

func TestLongName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		require.NoError(t, daemonset.New(cp.Manager, daemonset.Config{}))
		cp.Start()
		name := strings.Repeat("a", 56) + "." + strings.Repeat("b", 196) // the prefix of its pods' names ends at the dot
		cp.Apply(strings.Replace(agents, "metadata: {name: agent}", "metadata: {name: "+name+"}", 1))
		cp.Idle()
		require.Len(t, controllertest.List(cp, kind.Pod, "default"), 2)
		require.NotEmpty(t, controllertest.List(cp, kind.Event, "default"))
	})
}
