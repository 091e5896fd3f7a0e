package kubelet_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// TestHollowPods runs pods on a kubelet with a fake runtime and on a simulated node, and checks that the API objects always look the same.
func TestHollowPods(t *testing.T) {
	testenv.Long(t)
	for name, spec := range map[string]string{
		"serves":           `containers: [{name: main, image: app, command: [serve]}]`,
		"two containers":   `containers: [{name: main, image: app, command: [serve]}, {name: other, image: app, command: [sh, -c, "sleep 5; exit 1"]}]`,
		"crashes":          `containers: [{name: main, image: app, command: [sh, -c, "sleep 1; exit 3"]}]`,
		"is done":          "restartPolicy: Never\n" + `containers: [{name: main, image: app, command: [sh, -c, "sleep 30"]}]`,
		"fails":            "restartPolicy: Never\n" + `containers: [{name: main, image: app, command: [sh, -c, "sleep 30; exit 2"]}]`,
		"succeeds at last": "restartPolicy: OnFailure\n" + `containers: [{name: main, image: app, command: [sleep, "7"]}]`,
		"init and sidecar": "restartPolicy: Never\n" + `initContainers: [{name: first, image: app, command: [sleep, "3"]}, {name: beside, image: app, restartPolicy: Always}]
containers: [{name: main, image: app, command: [sleep, "20"]}]`,
		"init fails":        "restartPolicy: Never\n" + `initContainers: [{name: first, image: app, command: [sh, -c, "sleep 3; exit 1"]}]` + "\n" + serving,
		"can't be started":  `containers: [{name: main, image: app, command: [/keelson/no-such-command]}]`,
		"image missing":     `containers: [{name: main, image: missing, command: [serve]}]`,
		"takes its time":    "terminationGracePeriodSeconds: 20\n" + `containers: [{name: main, image: app, command: [sh, -c, "trap '' TERM; serve"]}]`,
		"may not take long": "activeDeadlineSeconds: 45\n" + serving,
	} {
		t.Run(name, func(t *testing.T) {
			var real, hollow []string
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, runtimetest.New(runtimetest.Config{MissingImages: []string{"missing"}}))
				real = life(n.cp, spec)
			})
			synctest.Test(t, func(t *testing.T) {
				cp := controllertest.New(t)
				controllertest.AddNodeAgent(cp, controllertest.NodeAgent{Behave: runtimetest.Script, Pull: func(_ *corev1.Pod, image string) (time.Duration, error) {
					if image == "missing" {
						return 0, errors.New("not found")
					}
					return 0, nil
				}})
				cp.Start()
				hollow = life(cp, spec)
			})
			require.GreaterOrEqual(t, len(real), 2)
			require.Equal(t, real, hollow)
		})
	}
}

// life samples a pod in the middle of each second, for two minutes and then during its deletion.
func life(cp *controllertest.ControlPlane, spec string) []string {
	time.Sleep(500 * time.Millisecond)
	began := time.Now()
	cp.Apply(podOf("web", spec))
	var out []string
	look := func() bool {
		time.Sleep(time.Second)
		synctest.Wait()
		p, err := client.For(cp.Client, kind.Pod).Get(cp.Context(), "default", "web")
		if err != nil {
			out = append(out, fmt.Sprint(time.Since(began), " gone"))
			return false
		}
		if now := looks(p); len(out) == 0 || !strings.HasSuffix(out[len(out)-1], now) {
			out = append(out, fmt.Sprint(time.Since(began), now))
		}
		return true
	}
	for range 120 {
		look()
	}
	controllertest.Delete(cp, kind.Pod, "default", "web")
	for look() {
	}
	return out
}

func looks(p *corev1.Pod) string {
	out := fmt.Sprintf(" %s %s", p.Status.Phase, p.Status.Reason)
	var conditions []string
	for _, c := range p.Status.Conditions {
		if c.Type != corev1.PodScheduled { // a simulated node leaves it to the scheduler
			conditions = append(conditions, fmt.Sprintf(" %s=%s(%s)", c.Type, c.Status, c.Reason))
		}
	}
	slices.Sort(conditions)
	out += strings.Join(conditions, "")
	for _, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		out += fmt.Sprintf("; %s ready=%t restarts=%d", c.Name, c.Ready, c.RestartCount)
		for _, s := range []corev1.ContainerState{c.State, c.LastTerminationState} {
			switch {
			case s.Waiting != nil:
				out += " waiting: " + s.Waiting.Reason
			case s.Running != nil:
				out += " running"
			case s.Terminated != nil:
				out += fmt.Sprintf(" ended: %d %s", s.Terminated.ExitCode, s.Terminated.Reason)
			}
		}
	}
	return out
}
