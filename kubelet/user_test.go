package kubelet_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// TestNonRoot checks that runAsNonRoot rejects root, and that a container's own user overrides the pod's.
func TestNonRoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.run(podOf("root", "securityContext: {runAsNonRoot: true, runAsUser: 0}\n"+serving))
		p := n.wait("root", func(p *corev1.Pod) bool {
			return len(p.Status.ContainerStatuses) > 0 && p.Status.ContainerStatuses[0].State.Waiting != nil &&
				p.Status.ContainerStatuses[0].State.Waiting.Reason == "CreateContainerConfigError"
		})
		require.Contains(t, p.Status.ContainerStatuses[0].State.Waiting.Message, "breaks non-root policy")
		n.run(podOf("user", "securityContext: {runAsNonRoot: true, runAsUser: 0}\n"+
			"containers: [{name: main, image: app, command: [serve], securityContext: {runAsUser: 1000}}]"))
		n.wait("user", ready)
	})
}
