package plugins_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// TestDefaultPluginsGroupNodes checks that every default plugin declares its inputs: one that does not slows down all pods in a large
// cluster.
func TestDefaultPluginsGroupNodes(t *testing.T) {
	claims := pod("p", func(p *corev1.Pod) {
		p.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "c"}}}}
	})
	for _, p := range plugins.Default() {
		switch p.(type) {
		case scheduler.PreFilter, scheduler.Filter, scheduler.PreScore, scheduler.Score, scheduler.Reserve, scheduler.Permit, scheduler.PreBind, scheduler.Bind, scheduler.PostBind:
			g, ok := p.(scheduler.Grouper)
			require.True(t, ok, "%s is a scheduler.Grouper", p.Name())
			_, ok = g.Group(unitOf(pod("p", requests("1", "1Gi"), hostPort(80, ""), spread("zone", 1), antiAffinity("zone", map[string]string{"app": "web"}))))
			require.True(t, ok, "%s groups nodes for an ordinary pod", p.Name())
		}
	}
	_, ok := (&plugins.VolumeBinding{}).Group(unitOf(claims))
	require.False(t, ok, "which volumes there are is no matter of nodes and pods")
}
