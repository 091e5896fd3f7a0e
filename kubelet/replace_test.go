package kubelet_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// The kubelet stops a container, which exits with code 0. Whether it runs again depends on why it was stopped.
func TestStoppingAContainerForARestart(t *testing.T) {
	const (
		never, onFailure = "restartPolicy: Never\n", "restartPolicy: OnFailure\n"

		unhealthy = `containers: [{name: main, image: app, command: [serve], livenessProbe: {exec: {command: [live]}}}]`
		resizable = `containers: [{name: main, image: app, command: [serve], resources: {requests: {cpu: 1}}, ` +
			`resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}]}]`
	)
	setImage := func(image string) func(*node) {
		return func(n *node) {
			controllertest.Mutate(n.cp, kind.Pod, "default", "p", func(p *corev1.Pod) { p.Spec.Containers[0].Image = image })
		}
	}
	for _, tc := range []struct {
		name, spec string
		change     func(*node)
		want       string // phase and restart count
	}{
		{"new image, Never", never + serving, setImage("other"), "Running 1"},
		{"new image, OnFailure", onFailure + serving, setImage("other"), "Running 1"},
		{"new image that exits", never + serving, setImage("exits"), "Succeeded 1"},
		{"new image that is missing", never + serving, setImage("missing"), "Succeeded 0"},
		{"new image and a new kubelet", never + serving, func(n *node) {
			setImage("other")(n)
			synctest.Wait() // the pull is under way
			require.Empty(n.t, n.processes("p"))
			n.stop()
			n.start()
		}, "Running 1"},
		{"failed probe, OnFailure", onFailure + unhealthy, func(*node) {}, "Running 1"},
		{"failed probe, Never", never + unhealthy, func(*node) {}, "Succeeded 0"},
		{"resize, OnFailure", onFailure + resizable, func(n *node) { (&tunedNode{node: n}).resize("p", `{"requests": {"cpu": "2"}}`) }, "Running 1"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, runtimetest.New(runtimetest.Config{
					PullTime: time.Second, MissingImages: []string{"missing"},
					Behave: func(p runtimetest.Process) runtimetest.Behavior {
						return runtimetest.Behavior{Exits: p.Image == "exits"}
					},
					Exec: func(_ context.Context, p runtimetest.Process) ([]byte, []byte, error) {
						if p.Attempt == 0 {
							return nil, nil, errors.New("unhealthy")
						}
						return nil, nil, nil
					},
				}))
				n.run(podOf("p", tc.spec))
				n.wait("p", ready)
				tc.change(n)
				time.Sleep(5 * time.Minute)
				st := controllertest.Get(n.cp, kind.Pod, "default", "p").Status
				require.Equal(t, tc.want, fmt.Sprint(st.Phase, " ", st.ContainerStatuses[0].RestartCount))
				require.Equal(t, st.Phase == corev1.PodRunning, st.ContainerStatuses[0].State.Running != nil)
			})
		})
	}
}

func TestARunningInitContainerKeepsItsImage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.run(podOf("p", "restartPolicy: Never\ninitContainers: [{name: init, image: app, command: [sleep, '5']}]\n"+serving))
		synctest.Wait()
		require.Contains(t, n.processes("p"), "init")
		controllertest.Mutate(n.cp, kind.Pod, "default", "p", func(p *corev1.Pod) { p.Spec.InitContainers[0].Image = "other" })
		require.Zero(t, n.wait("p", ready).Status.InitContainerStatuses[0].RestartCount)
	})
}
