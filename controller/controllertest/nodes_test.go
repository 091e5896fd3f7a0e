package controllertest_test

import (
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/usage/metrics"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/nodelifecycle"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := controllertest.NewNodes(controllertest.NodeAgent{
			Heartbeat: 10 * time.Second,
			Behave: func(p runtimetest.Process) runtimetest.Behavior {
				if p.Container == "beside" {
					return runtimetest.Behavior{Stdout: fmt.Sprintf("a\nb\nattempt %d\n", p.Attempt), Exits: true, After: 3 * time.Second, Code: 1}
				}
				return runtimetest.Behavior{}
			},
			Pull: func(_ *corev1.Pod, image string) (time.Duration, error) {
				if image == "missing" {
					return 0, errors.New("not found")
				}
				return 7 * time.Second, nil
			},
			Usage: func(*corev1.Pod) corev1.ResourceList { return corev1.ResourceList{"cpu": resource.MustParse("300m")} },
		})
		cp := controllertest.New(t)
		cp.Apply(`{apiVersion: v1, kind: Namespace, metadata: {name: kube-node-lease}}`)
		require.NoError(t, nodes.Add(cp.Manager))
		require.NoError(t, nodelifecycle.New(cp.Manager, nodelifecycle.Config{}))
		cp.Start()
		cp.Apply(`
{apiVersion: v1, kind: Node, metadata: {name: rack-1}, status: {capacity: {cpu: "4", pods: "110"}}}
---
{apiVersion: v1, kind: Node, metadata: {name: rack-2}, status: {capacity: {cpu: "4", pods: "110"}}}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec: {nodeName: rack-1, tolerations: [{operator: Exists}], containers: [{name: web, image: web}, {name: beside, image: web}]}
---
apiVersion: v1
kind: Pod
metadata: {name: stuck}
spec: {nodeName: rack-2, containers: [{name: web, image: missing}]}
`)
		conditionOf := func(name string) corev1.ConditionStatus {
			for _, c := range controllertest.Get(cp, kind.Node, "", name).Status.Conditions {
				if c.Type == corev1.NodeReady {
					return c.Status
				}
			}
			return ""
		}
		pass := func(d time.Duration) *corev1.Pod {
			time.Sleep(d)
			synctest.Wait()
			return controllertest.Get(cp, kind.Pod, "default", "web")
		}
		require.Equal(t, corev1.PodPending, pass(time.Second).Status.Phase, "the image takes its time")
		require.Equal(t, corev1.PodRunning, pass(14*time.Second).Status.Phase)
		require.Equal(t, "ImagePullBackOff", controllertest.Get(cp, kind.Pod, "default", "stuck").Status.ContainerStatuses[0].State.Waiting.Reason)
		require.Equal(t, corev1.ConditionTrue, conditionOf("rack-1"))
		require.Equal(t, "4", controllertest.Get(cp, kind.Node, "", "rack-1").Status.Allocatable.Cpu().String())

		pass(10 * time.Second)
		read := func(opts corev1.PodLogOptions) string {
			logs, err := nodes.Logs(t.Context(), "default", "web", opts)
			require.NoError(t, err)
			text, err := io.ReadAll(logs)
			require.NoError(t, err)
			return string(text)
		}
		require.Equal(t, "attempt 1\n", read(corev1.PodLogOptions{Container: "beside", TailLines: new(int64(1))}))
		require.Equal(t, "a\nb\nattempt 0\n", read(corev1.PodLogOptions{Container: "beside", Previous: true}))
		_, err := nodes.Logs(t.Context(), "default", "web", corev1.PodLogOptions{Container: "other"})
		require.ErrorContains(t, err, "has not run")

		used, err := client.For(nodes.Metrics(), metrics.Pods()).List(t.Context(), client.InNamespace("default"))
		require.NoError(t, err)
		require.Len(t, used.Items, 1, "the other does not run")
		require.Equal(t, "300m", used.Items[0].Containers[0].Usage.Cpu().String())
		require.True(t, used.Items[0].Containers[1].Usage.Cpu().IsZero())

		nodes.SetDown("rack-1", true)
		_, err = nodes.Dial(t.Context(), controllertest.Get(cp, kind.Node, "", "rack-1"))
		require.ErrorContains(t, err, "is down")
		pass(55 * time.Second)
		require.Equal(t, corev1.ConditionUnknown, conditionOf("rack-1"), "nobody heard of it for 40 seconds")
		require.Equal(t, corev1.ConditionTrue, conditionOf("rack-2"))
		nodes.SetDown("rack-1", false)
		pass(time.Second)
		require.Equal(t, corev1.ConditionTrue, conditionOf("rack-1"))
	})
}

// TestNodesOfLargeSimulations checks that such nodes write almost nothing, and that everything important still happens.
func TestNodesOfLargeSimulations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := controllertest.NewNodes(controllertest.NodeAgent{
			Brief: true, NoLeases: true,
			Pull: func(*corev1.Pod, string) (time.Duration, error) { return 7 * time.Second, nil },
		})
		cp := controllertest.New(t, controllertest.Admission(controllertest.NoEvents()), controllertest.DisableAdmission("DefaultTolerations"))
		require.NoError(t, nodes.Add(cp.Manager))
		require.NoError(t, nodelifecycle.New(cp.Manager, nodelifecycle.Config{Signs: nodes}))
		cp.Start()
		cp.Apply(`
{apiVersion: v1, kind: Node, metadata: {name: rack-1}, status: {capacity: {cpu: "4", pods: "110"}}}
---
{apiVersion: v1, kind: Node, metadata: {name: rack-2}, status: {capacity: {cpu: "4", pods: "110"}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: frail}, spec: {nodeName: rack-1, containers: [{name: web, image: web}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeName: rack-1, tolerations: [{operator: Exists}], containers: [{name: web, image: web}]}}
`)
		pass := func(d time.Duration) (pod *corev1.Pod, podReady, nodeReady bool) {
			time.Sleep(d)
			synctest.Wait()
			pod = controllertest.Get(cp, kind.Pod, "default", "web")
			_, podReady = controller.PodReady(pod)
			return pod, podReady, controller.NodeReady(controllertest.Get(cp, kind.Node, "", "rack-1"))
		}
		pod, podReady, nodeReady := pass(time.Second)
		require.Empty(t, pod.Status.ContainerStatuses, "nothing is said of a start")
		require.Equal(t, []bool{false, true}, []bool{podReady, nodeReady})
		pod, podReady, nodeReady = pass(time.Hour)
		require.Equal(t, corev1.PodRunning, pod.Status.Phase)
		require.Equal(t, []bool{true, true}, []bool{podReady, nodeReady})
		nodes.SetDown("rack-1", true)
		_, podReady, nodeReady = pass(39 * time.Second)
		require.Equal(t, []bool{true, true}, []bool{podReady, nodeReady})
		_, podReady, nodeReady = pass(5 * time.Second)
		require.Equal(t, []bool{false, false}, []bool{podReady, nodeReady})
		require.NotNil(t, controllertest.Get(cp, kind.Pod, "default", "frail").DeletionTimestamp, "rack-2 lives, so it is rack-1 that fails")
		nodes.SetDown("rack-1", false)
		_, podReady, nodeReady = pass(time.Second)
		require.Equal(t, []bool{true, true}, []bool{podReady, nodeReady})
		require.Empty(t, controllertest.List(cp, kind.Event, ""))
		controllertest.Delete(cp, kind.Pod, "default", "web")
		time.Sleep(time.Second)
		synctest.Wait()
		require.Empty(t, controllertest.List(cp, kind.Pod, ""))
	})
}

func TestDialWithoutManager(t *testing.T) {
	_, err := controllertest.NewNodes(controllertest.NodeAgent{}).Dial(t.Context(), kind.Node.New())
	require.ErrorContains(t, err, "see controllertest.Nodes.Add")
}

// TestLogs lets a controller read the logs of pods on simulated nodes, also from another machine.
func TestLogs(t *testing.T) {
	for name, opts := range map[string][]controllertest.Option{"beside the server": nil, "remote": {controllertest.Remote(time.Millisecond)}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp := controllertest.New(t, opts...)
				read := func(c client.Client, opts corev1.PodLogOptions) (string, error) {
					logs, err := c.(client.Streamer).Logs(cp.Context(), "default", "web", opts)
					if err != nil {
						return "", err
					}
					text, err := io.ReadAll(logs)
					return string(text), errors.Join(err, logs.Close())
				}
				cp.Apply(`
{apiVersion: v1, kind: Node, metadata: {name: rack-1}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeName: rack-1, containers: [{name: web, image: any, command: [echo, "a\nb\nc"]}]}}
`)
				_, err := read(cp.Client, corev1.PodLogOptions{})
				require.ErrorContains(t, err, "see controllertest.AddNodeAgent")

				controllertest.AddNodeAgent(cp, controllertest.NodeAgent{Behave: runtimetest.Script})
				cp.Start()
				time.Sleep(time.Second)
				for _, c := range []client.Client{cp.Client, cp.Manager.Client()} {
					text, err := read(c, corev1.PodLogOptions{})
					require.NoError(t, err)
					require.Equal(t, "a\nb\nc\n", text)
					text, err = read(c, corev1.PodLogOptions{Container: "web", TailLines: new(int64(1))})
					require.NoError(t, err)
					require.Equal(t, "c\n", text)
				}
				_, err = read(cp.Client, corev1.PodLogOptions{Container: "other"})
				require.ErrorContains(t, err, "container other is not valid for pod web")
			})
		})
	}
}
