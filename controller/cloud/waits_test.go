package cloud_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/cloud"
	"github.com/keelson-dev/keelson/controller/cloud/cloudtest"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

// runControllers runs the cloud's controllers in a manager of their own, so that a test can restart them.
func (f fleet) runControllers(t *testing.T) (stop func()) {
	m, err := controller.NewManager(f.Manager.Client(), controller.ManagerConfig{})
	require.NoError(t, err)
	require.NoError(t, cloud.New(m, cloud.Config{Provider: f.cloud, Scheduler: cloud.NaiveScheduler(f.Client)}))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx) }()
	synctest.Wait()
	return func() {
		cancel()
		require.NoError(t, <-done)
	}
}

// addMachine adds a group with one machine, and returns its node.
func (f fleet) addMachine() *corev1.Node {
	f.cloud.Join = func(n *corev1.Node) {
		n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
		controllertest.Create(f.ControlPlane, kind.Node, n)
	}
	capacity := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4"), corev1.ResourceMemory: resource.MustParse("8Gi")}
	f.cloud.AddGroup(cloud.NodeGroup{Name: "g", Size: 1, Max: 1, Template: &corev1.Node{Status: corev1.NodeStatus{Allocatable: capacity}}})
	time.Sleep(2 * time.Second)
	return controllertest.List(f.ControlPlane, kind.Node, "")[0]
}

// TestProtectiveWaits looks just before each wait ends, and after the next scan. It also restarts the controllers near the end.
func TestProtectiveWaits(t *testing.T) {
	const scan = 10 * time.Second
	machineIsGone := func(f fleet) bool { return f.cloud.Calls("DeleteInstance") > 0 }
	for _, w := range []struct {
		name     string
		length   time.Duration
		inMemory bool // a restart begins it again
		begin    func(fleet)
		isOver   func(fleet) bool
	}{
		{name: "idle node", length: 10 * time.Minute, inMemory: true, begin: func(f fleet) { f.addMachine() }, isOver: machineIsGone},
		{
			name: "machine whose node was deleted", length: 15 * time.Minute, inMemory: true, isOver: machineIsGone,
			begin: func(f fleet) {
				node := f.addMachine()
				time.Sleep(5 * time.Minute)
				controllertest.Delete(f.ControlPlane, kind.Node, "", node.Name)
			},
		},
		{
			name: "drain", length: 10 * time.Minute,
			begin: func(f fleet) {
				node := f.addMachine()
				f.Apply("{apiVersion: v1, kind: Pod, metadata: {name: slow}, spec: {nodeName: " + node.Name +
					", containers: [{name: c, image: i}]}}")
				controllertest.Mutate(f.ControlPlane, kind.Node, "", node.Name, func(n *corev1.Node) {
					began := fmt.Sprint(time.Now().Unix())
					n.Spec.Taints = []corev1.Taint{{Key: cloud.Leaving, Value: began, Effect: corev1.TaintEffectNoSchedule}}
				})
			},
			isOver: func(f fleet) bool { // the node is kept
				return !machineIsGone(f) && len(controllertest.List(f.ControlPlane, kind.Node, "")[0].Spec.Taints) == 0
			},
		},
		{
			name: "node that the cloud does not know yet", length: time.Minute,
			begin: func(f fleet) {
				addNode(f.ControlPlane, "new")
				setReady(f.ControlPlane, "new", false)
			},
			isOver: func(f fleet) bool { return !controllertest.Exists(f.ControlPlane, kind.Node, "", "new") },
		},
	} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(w.name, "/restart=", restarts), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := fleet{ControlPlane: controllertest.New(t), cloud: &cloudtest.Cloud{BootTime: time.Second}}
					stop := f.runControllers(t)
					defer func() { stop() }()
					w.begin(f)

					time.Sleep(w.length - 2*time.Second)
					if restarts {
						stop()
						stop = f.runControllers(t)
						if w.inMemory {
							time.Sleep(w.length - 2*time.Second)
						}
					}
					time.Sleep(time.Second)
					require.False(t, w.isOver(f), "it has ended early")
					time.Sleep(scan + 2*time.Second)
					require.True(t, w.isOver(f), "it has not ended")
				})
			})
		}
	}
}
