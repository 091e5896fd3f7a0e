package nodelifecycle_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/nodelifecycle"
)

// TestManySilent cuts off some of ten nodes, each with a pod that has no tolerations, and reconnects them after ten minutes.
func TestManySilent(t *testing.T) {
	for _, tt := range []struct {
		silent, left int
		zones        int
	}{
		{silent: 1, left: 9, zones: 1},
		{silent: 4, left: 6, zones: 1},
		{silent: 6, left: 10, zones: 1}, // probably the network
		{silent: 10, left: 10, zones: 1},
		{silent: 5, left: 5, zones: 2}, // one whole zone
		{silent: 10, left: 10, zones: 2},
	} {
		t.Run(fmt.Sprintf("%d of 10 in %d zones", tt.silent, tt.zones), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp := controllertest.New(t, controllertest.Timeout(24*time.Hour), controllertest.DisableAdmission("DefaultTolerations"))
				require.NoError(t, nodelifecycle.New(cp.Manager, nodelifecycle.Config{}))
				cp.Start()
				for i := range 10 {
					cp.Apply(fmt.Sprintf("{apiVersion: v1, kind: Node, metadata: {name: n%d, labels: {topology.kubernetes.io/zone: z%d}}}", i, i*tt.zones/10))
					cp.Apply(strings.NewReplacer("NAME", fmt.Sprintf("p%d", i), "TOLERATIONS", "[]", "nodeName: node", fmt.Sprintf("nodeName: n%d", i)).Replace(podManifest))
				}
				heartbeats := func(from int, duration time.Duration) {
					for range duration / (10 * time.Second) {
						for i := from; i < 10; i++ { // each at a different time
							controllertest.MutateStatus(cp, kind.Node, "", fmt.Sprintf("n%d", i), func(n *corev1.Node) {
								n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue, LastHeartbeatTime: metav1.Now()}}
							})
							<-time.After(time.Second)
						}
						<-time.After(time.Duration(from) * time.Second)
					}
					cp.Idle()
				}
				heartbeats(0, time.Minute)
				require.Len(t, strings.Fields(pods(cp)), 10)
				heartbeats(tt.silent, 10*time.Minute)
				require.Len(t, strings.Fields(pods(cp)), tt.left, "silent")
				heartbeats(0, 10*time.Minute)
				require.Len(t, strings.Fields(pods(cp)), tt.left, "back")
				for _, n := range controllertest.List(cp, kind.Node, "") {
					require.Empty(t, n.Spec.Taints, n.Name)
				}
			})
		})
	}
}

// A node that is excluded from the count does not hide that all others are cut off.
func TestExcludedNodesAreNotCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t, controllertest.Timeout(24*time.Hour), controllertest.DisableAdmission("DefaultTolerations"))
		require.NoError(t, nodelifecycle.New(cp.Manager, nodelifecycle.Config{}))
		cp.Start()
		cp.Apply(`{apiVersion: v1, kind: Node, metadata: {name: local, labels: {node.kubernetes.io/exclude-disruption: ""}}}`)
		cp.Apply(`{apiVersion: v1, kind: Node, metadata: {name: node}}`)
		cp.Apply(strings.NewReplacer("NAME", "p", "TOLERATIONS", "[]").Replace(podManifest))
		for range 30 {
			controllertest.MutateStatus(cp, kind.Node, "", "local", func(n *corev1.Node) {
				n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue, LastHeartbeatTime: metav1.Now()}}
			})
			<-time.After(10 * time.Second)
		}
		require.Equal(t, "p", pods(cp))
	})
}
