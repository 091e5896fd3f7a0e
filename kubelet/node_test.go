package kubelet_test

import (
	goruntime "runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestWhatOthersSayOfANodeStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		controllertest.WaitFor(n.cp, kind.Node, "", "n1", func(n *corev1.Node) bool { return len(n.Status.Conditions) > 0 })
		outside := corev1.NodeAddress{Type: corev1.NodeExternalIP, Address: "198.51.100.7"}
		controllertest.Mutate(n.cp, kind.Node, "", "n1", func(n *corev1.Node) { n.Spec.ProviderID = "cloud://i-1" })
		controllertest.MutateStatus(n.cp, kind.Node, "", "n1", func(n *corev1.Node) {
			n.Status.Capacity["example.com/dongle"], n.Status.Allocatable["example.com/dongle"] = resource.MustParse("4"), resource.MustParse("4")
			n.Status.Addresses = append(n.Status.Addresses, outside)
		})
		n.run(podOf("plugged", `containers: [{name: main, image: app, command: [serve], resources: {limits: {example.com/dongle: 1}}}]`))
		n.wait("plugged", ready)

		time.Sleep(time.Hour)
		n.stop()
		n.start()
		time.Sleep(time.Hour)
		node := controllertest.Get(n.cp, kind.Node, "", "n1")
		require.Equal(t, "4", node.Status.Capacity.Name("example.com/dongle", resource.DecimalSI).String())
		require.Equal(t, "4", node.Status.Allocatable.Name("example.com/dongle", resource.DecimalSI).String())
		require.Contains(t, node.Status.Addresses, outside)
	})
}

// Scripts such as kind's read a node's readiness from conditions[-1], also after a network plugin has added its own condition.
func TestReadyIsTheLastCondition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		controllertest.WaitFor(n.cp, kind.Node, "", "n1", func(n *corev1.Node) bool { return len(n.Status.Conditions) > 0 })
		controllertest.MutateStatus(n.cp, kind.Node, "", "n1", func(n *corev1.Node) {
			calico := corev1.NodeCondition{Type: corev1.NodeNetworkUnavailable, Status: corev1.ConditionFalse}
			deadlock := corev1.NodeCondition{Type: "KernelDeadlock", Status: corev1.ConditionFalse}
			n.Status.Conditions = append(slices.Insert(n.Status.Conditions, 0, calico), deadlock)
		})
		time.Sleep(time.Hour)
		var types []corev1.NodeConditionType
		for _, c := range controllertest.Get(n.cp, kind.Node, "", "n1").Status.Conditions {
			types = append(types, c.Type)
		}
		require.Equal(t, []corev1.NodeConditionType{
			corev1.NodeNetworkUnavailable, "KernelDeadlock",
			corev1.NodeMemoryPressure, corev1.NodeDiskPressure, corev1.NodePIDPressure, corev1.NodeReady,
		}, types)
	})
}

// TestNodeMetadata checks the metadata that network plugins and older manifests expect on any node, including one that already existed.
func TestNodeMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		whole := func(node *corev1.Node) bool {
			return node.Annotations["volumes.kubernetes.io/controller-managed-attach-detach"] == "true" &&
				node.Labels["beta.kubernetes.io/os"] == goruntime.GOOS && node.Labels["beta.kubernetes.io/arch"] == goruntime.GOARCH
		}
		controllertest.WaitFor(n.cp, kind.Node, "", "n1", whole)
		n.stop()
		controllertest.Mutate(n.cp, kind.Node, "", "n1", func(node *corev1.Node) { node.Annotations, node.Labels = nil, nil })
		n.start()
		controllertest.WaitFor(n.cp, kind.Node, "", "n1", whole)
	})
}

func TestAPodThatDoesNotFitIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.run(podOf("huge", `containers: [{name: main, image: app, command: [serve], resources: {requests: {cpu: 5}}}]`))
		p := n.wait("huge", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed })
		require.Equal(t, "OutOfcpu", p.Status.Reason)
		require.Empty(t, n.processes("huge"))
	})
}

// TestANodeThatWasDeclaredLostSaysThatItIsBack covers the end of a partition: the control plane has set the conditions to Unknown, and the
// kubelet, which never stopped, reverts that with its next heartbeat.
func TestANodeThatWasDeclaredLostSaysThatItIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		isReady := func(node *corev1.Node) bool {
			return slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
				return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
			})
		}
		controllertest.WaitFor(n.cp, kind.Node, "", "n1", isReady)
		<-time.After(time.Minute)
		lost := time.Now()
		controllertest.MutateStatus(n.cp, kind.Node, "", "n1", func(node *corev1.Node) {
			for i := range node.Status.Conditions {
				node.Status.Conditions[i].Status = corev1.ConditionUnknown
			}
		})
		controllertest.WaitFor(n.cp, kind.Node, "", "n1", isReady)
		require.LessOrEqual(t, time.Since(lost), 10*time.Second)
	})
}
