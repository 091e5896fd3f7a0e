package controllers_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/devicetaint"
	"github.com/keelson-dev/keelson/controller/nodelifecycle"
	"github.com/keelson-dev/keelson/controller/podgc"
)

// healthyNode keeps the node b alive, so that the control plane does not seem cut off.
type healthyNode struct{}

func (healthyNode) LastSign(node string) time.Time {
	if node == "b" {
		return time.Now()
	}
	return time.Time{}
}

func nodeWaits() []protectiveWait {
	lifecycle := func(m *controller.Manager) error {
		return nodelifecycle.New(m, nodelifecycle.Config{Signs: healthyNode{}})
	}
	const toleration = "tolerations: [{operator: Exists, effect: NoExecute, tolerationSeconds: 300}]"
	return []protectiveWait{
		{
			name: "silent node", controllers: lifecycle, length: 40 * time.Second, inMemory: true,
			begin: func(s stage) { s.addNode("a") }, isOver: stage.nodeIsUnknown,
		},
		{
			name: "node that has never reported", controllers: lifecycle, length: time.Minute, inMemory: true,
			begin: func(s stage) { s.Apply("{apiVersion: v1, kind: Node, metadata: {name: a}}") }, isOver: stage.nodeIsUnknown,
		},
		{
			name: "toleration of an unreachable node", controllers: lifecycle, length: 5 * time.Minute,
			begin: func(s stage) {
				s.addNode("b")
				s.addNode("a")
				s.addPod(toleration)
				s.sleep(40 * time.Second)
			},
			isOver: stage.hasNoActivePod,
		},
		{
			name: "toleration of a pod that is younger than the taint", controllers: lifecycle, length: 5 * time.Minute,
			begin: func(s stage) {
				s.addNode("b")
				s.addNode("a")
				s.sleep(10 * time.Minute)
				s.addPod(toleration)
			},
			isOver: stage.hasNoActivePod,
		},
		{
			name: "pod while no node is ready", controllers: lifecycle, length: 10 * time.Minute,
			begin: func(s stage) {
				s.addNode("a")
				s.addPod("tolerations: []")
			},
			release: func(s stage) {
				s.addNode("b")
				s.sleep(30 * time.Second)
				require.False(s.t, s.hasNoActivePod(), "the other nodes get time to report")
				s.sleep(10 * time.Second)
			},
			isOver: stage.hasNoActivePod,
		},
		{
			name: "pod of a deleted node", length: 40 * time.Second, inMemory: true,
			controllers: func(m *controller.Manager) error { return podgc.New(m, podgc.Config{}) },
			begin: func(s stage) {
				s.addNode("a")
				s.addPod("")
				s.sleep(time.Hour)
				s.removeNode()
			},
			isOver: stage.hasNoActivePod,
		},
		{
			name: "toleration of a device's taint", controllers: devicetaint.New, length: time.Minute,
			begin: func(s stage) {
				s.Apply(deviceManifest)
				device := resourcev1.DeviceRequestAllocationResult{Request: "r", Driver: "gpu.example.com", Pool: "p", Device: "gpu-0"}
				device.Tolerations = []resourcev1.DeviceToleration{{Operator: "Exists", TolerationSeconds: new(int64(60))}}
				user := resourcev1.ResourceClaimConsumerReference{Resource: "pods", Name: "web", UID: s.activePods()[0].UID}
				controllertest.MutateStatus(s.ControlPlane, kind.ResourceClaim, "default", "data", func(c *resourcev1.ResourceClaim) {
					c.Status.ReservedFor, c.Status.Allocation = append(c.Status.ReservedFor, user), &resourcev1.AllocationResult{}
					c.Status.Allocation.Devices.Results = []resourcev1.DeviceRequestAllocationResult{device}
				})
				s.sleep(time.Hour)
				s.Apply(`{apiVersion: resource.k8s.io/v1, kind: DeviceTaintRule, metadata: {name: r},
  spec: {deviceSelector: {}, taint: {key: broken, effect: NoExecute}}}`)
			},
			isOver: stage.hasNoActivePod,
		},
	}
}

// TestANodeThatTheHandlerHasNotSeenIsNotSilent reconciles a node that has registered again, before the informer has called its handlers.
func TestANodeThatTheHandlerHasNotSeenIsNotSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := stage{ControlPlane: controllertest.New(t), t: t}
		hasBeenDeleted := false
		controller.InformerFor(s.Manager, kind.Node).OnChange(func(old, now *corev1.Node) {
			if hasBeenDeleted && old == nil {
				time.Sleep(10 * time.Second)
			}
			hasBeenDeleted = hasBeenDeleted || now == nil
		})
		require.NoError(t, nodelifecycle.New(s.Manager, nodelifecycle.Config{Workers: 1}))
		s.Start()
		s.addNode("a")
		s.Idle()

		s.Faults.Inject(controllertest.Fault{Verb: client.Update, Kind: kind.Node.Kind(), Count: 1, Delay: 3 * time.Second})
		s.apply("{apiVersion: v1, kind: Node, metadata: {name: occupies-the-worker}}")
		s.removeNode()
		s.sleep(time.Second)
		s.addNode("a")
		s.sleep(20 * time.Second)
		require.False(t, s.nodeIsUnknown())
	})
}
