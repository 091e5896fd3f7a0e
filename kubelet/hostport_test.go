package kubelet_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// TestHostPortsOfANode checks that a pod is rejected if another pod on the node has its port, which can happen without a scheduler.
func TestHostPortsOfANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		port := func(name, more string) string {
			return podOf(name, "containers: [{name: main, image: app, command: [serve], ports: [{containerPort: 80, hostPort: 8080"+more+"}]}]")
		}
		n.run(port("first", ", hostIP: 10.0.0.1"))
		n.wait("first", ready)
		n.run(port("udp", ", protocol: UDP"))
		n.run(port("elsewhere", ", hostIP: 10.0.0.2"))
		n.wait("udp", ready)
		n.wait("elsewhere", ready)
		n.run(port("second", ""))
		p := n.wait("second", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed })
		require.Equal(t, "NodePorts", p.Status.Reason)
	})
}
