package kubelet_test

import (
	"fmt"
	"runtime/pprof"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// goroutinesIn counts the goroutines that have a function on their stack.
func goroutinesIn(t *testing.T, function string) int {
	var dump strings.Builder
	require.NoError(t, pprof.Lookup("goroutine").WriteTo(&dump, 2))
	n := 0
	for stack := range strings.SplitSeq(dump.String(), "\n\n") {
		if strings.Contains(stack, function) {
			n++
		}
	}
	return n
}

func TestNothingOutlivesItsPod(t *testing.T) {
	for name, remove := range map[string]func(n *node, pod string){
		"deleted": func(n *node, pod string) { controllertest.Delete(n.cp, kind.Pod, "default", pod) },
		"force deleted": func(n *node, pod string) {
			controllertest.Delete(n.cp, kind.Pod, "default", pod, client.GracePeriod(0))
		},
		"changed after its cleanup": func(n *node, pod string) {
			controllertest.Mutate(n.cp, kind.Pod, "default", pod, func(p *corev1.Pod) { p.Finalizers = []string{"example.com/hold"} })
			controllertest.Delete(n.cp, kind.Pod, "default", pod)
			time.Sleep(time.Minute)
			controllertest.Mutate(n.cp, kind.Pod, "default", pod, func(p *corev1.Pod) { p.Labels = map[string]string{"late": "true"} })
			synctest.Wait()
			controllertest.Mutate(n.cp, kind.Pod, "default", pod, func(p *corev1.Pod) { p.Finalizers = nil })
		},
		"finished first": func(n *node, pod string) {
			require.Equal(n.t, 1, n.rt.ExitPod("default/"+pod, "", 0))
			n.wait(pod, func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
			synctest.Wait()
			require.Zero(n.t, goroutinesIn(n.t, "kubelet.(*objects).open"), "a finished pod needs no watches")
			controllertest.Delete(n.cp, kind.Pod, "default", pod)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, runtimetest.New(runtimetest.Config{}))
				time.Sleep(time.Minute)
				synctest.Wait()
				baseline := goroutinesIn(t, "keelson/kubelet.")
				for i := range 5 {
					pod := fmt.Sprint("p", i)
					n.run(podOf(pod, fmt.Sprintf(`
restartPolicy: Never
volumes: [{name: c, configMap: {name: %[1]s, optional: true}}, {name: s, secret: {secretName: %[1]s, optional: true}}]
containers: [{name: main, image: app, command: [serve], readinessProbe: {exec: {command: ["true"]}}}]`, pod)))
					n.wait(pod, ready)
					require.Positive(t, goroutinesIn(t, "kubelet.(*objects).open"))
					remove(n, pod)
					controllertest.WaitGone(n.cp, kind.Pod, "default", pod)
					time.Sleep(time.Minute)
				}
				synctest.Wait()
				require.Zero(t, n.k.PodState())
				require.Equal(t, baseline, goroutinesIn(t, "keelson/kubelet."))
			})
		})
	}
}
