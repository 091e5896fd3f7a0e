package kubelet_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// startCounter counts the starts of containers, by pod/container.
type startCounter struct {
	mu     sync.Mutex
	starts map[string]int
}

func (s *startCounter) behave(p runtimetest.Process) runtimetest.Behavior {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.starts == nil {
		s.starts = map[string]int{}
	}
	s.starts[p.Pod[len("default/"):]+"/"+p.Container]++
	return runtimetest.Script(p)
}

func (s *startCounter) require(t *testing.T, want map[string]int) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	require.Equal(t, want, s.starts)
}

// requireProgress checks every stored version of a pod: neither its phase nor a restart count goes backwards, and its start time stays.
func requireProgress(n *node, name string) {
	versions, err := client.For(n.cp.Client, kind.Pod).History(n.t.Context(), "default", name)
	require.NoError(n.t, err)
	require.Greater(n.t, len(versions), 1)
	rank := map[corev1.PodPhase]int{corev1.PodPending: 0, corev1.PodRunning: 1, corev1.PodSucceeded: 2, corev1.PodFailed: 2}
	for i := 1; i < len(versions); i++ {
		before, after := &versions[i].Object.(*corev1.Pod).Status, &versions[i-1].Object.(*corev1.Pod).Status // newest first
		require.LessOrEqual(n.t, rank[before.Phase], rank[after.Phase], "%s went from %s to %s", name, before.Phase, after.Phase)
		if before.StartTime != nil {
			require.True(n.t, before.StartTime.Equal(after.StartTime), name)
		}
		for j := range before.ContainerStatuses {
			require.LessOrEqual(n.t, before.ContainerStatuses[j].RestartCount, after.ContainerStatuses[j].RestartCount, name)
		}
	}
}

func TestRestartPoliciesHoldAcrossOutages(t *testing.T) {
	testenv.Long(t)
	removeSandboxes := func(n *node) {
		list, err := n.k.Sandboxes(n.t.Context())
		require.NoError(n.t, err)
		for _, s := range list {
			require.NoError(n.t, n.rt.RemovePodSandbox(n.t.Context(), s.Id))
		}
	}
	for name, tc := range map[string]struct {
		outage func(*node) // leaves the kubelet stopped, unless live
		live   bool
		code   int32 // of a container that it interrupts
	}{
		"StopPods":              {outage: func(n *node) { require.NoError(n.t, n.k.StopPods(n.t.Context())); n.stop() }, code: 143},
		"StopPods after Run":    {outage: func(n *node) { n.stop(); require.NoError(n.t, n.k.StopPods(n.t.Context())) }, code: 143},
		"StopPods and removal":  {outage: func(n *node) { n.stop(); require.NoError(n.t, n.k.StopPods(n.t.Context())); removeSandboxes(n) }, code: 143},
		"reboot":                {outage: func(n *node) { n.stop(); n.rt.Reboot() }, code: 255},
		"reboot that forgets":   {outage: func(n *node) { n.stop(); n.rt.Restart(true) }, code: 137},
		"runtime alone forgets": {outage: func(n *node) { n.rt.Restart(true) }, live: true, code: 137},
		"sandboxes alone die":   {outage: func(n *node) { n.rt.Reboot() }, live: true, code: 255},
	} {
		for _, reported := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/reported=%t", name, reported), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var counter startCounter
					n := newNode(t, runtimetest.New(runtimetest.Config{Behave: counter.behave}))
					synctest.Wait()
					reconnect := func() {}
					if !reported {
						reconnect = n.cp.Faults.Inject(controllertest.Fault{Subresource: "status", Err: errors.New("no route to host")}).Stop
					}
					const (
						long  = `{name: long, image: app, command: [sleep, "100000"]}`
						short = `{name: short, image: app, command: [sleep, "1"]}`
						setup = `{name: setup, image: app, command: [sleep, "1"]}`
						clean = `{name: clean, image: app, command: [serve]}` // exits with 0 on SIGTERM
					)
					pods := map[string]string{
						"never":        "restartPolicy: Never\ninitContainers: [" + setup + "]\ncontainers: [" + long + "]",
						"graceful":     "restartPolicy: Never\ncontainers: [" + clean + "]",
						"done":         "restartPolicy: Never\ncontainers: [" + short + "]",
						"initializing": "restartPolicy: Never\ninitContainers: [" + long + "]\ncontainers: [" + short + "]",
						"between":      "restartPolicy: Never\ninitContainers: [" + setup + "]\ncontainers: [{name: held, image: app, envFrom: [{configMapRef: {name: late}}]}]",
						"onfailure":    "restartPolicy: OnFailure\ncontainers: [" + short + ", " + clean + "]",
						"always":       "initContainers: [" + setup + "]\ncontainers: [" + long + "]",
					}
					for name, spec := range pods {
						n.run(podOf(name, spec))
					}
					time.Sleep(10 * time.Second)
					synctest.Wait()
					tc.outage(n)
					synctest.Wait()
					reconnect()
					n.cp.Apply("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: late}")
					if !tc.live {
						n.start()
					}
					time.Sleep(30 * time.Second)
					n.stop() // a further restart changes nothing
					n.start()
					time.Sleep(30 * time.Second)

					counter.require(t, map[string]int{
						"never/setup": 1, "never/long": 1, "graceful/clean": 1, "done/short": 1, "initializing/long": 1, "between/setup": 1,
						"onfailure/short": 1, "onfailure/clean": 2, "always/setup": 2, "always/long": 2,
					})
					status := func(name string) corev1.PodStatus { return controllertest.Get(n.cp, kind.Pod, "default", name).Status }
					for name, phase := range map[string]corev1.PodPhase{
						"never": corev1.PodFailed, "graceful": corev1.PodFailed, "done": corev1.PodSucceeded, "initializing": corev1.PodFailed,
						"between": corev1.PodFailed, "onfailure": corev1.PodRunning, "always": corev1.PodRunning,
					} {
						require.Equal(t, phase, status(name).Phase, name)
						requireProgress(n, name)
					}
					require.Equal(t, tc.code, status("never").ContainerStatuses[0].State.Terminated.ExitCode)
					require.Equal(t, "SandboxLost", status("between").Reason)
					require.Equal(t, "Completed", status("onfailure").ContainerStatuses[0].State.Terminated.Reason)
					if reported || name != "reboot that forgets" { // otherwise nothing knows of the first run
						always := status("always").ContainerStatuses[0]
						require.EqualValues(t, 1, always.RestartCount)
						require.Equal(t, tc.code, always.LastTerminationState.Terminated.ExitCode)
						require.False(t, always.LastTerminationState.Terminated.StartedAt.IsZero())
					}

					for name := range pods {
						controllertest.Delete(n.cp, kind.Pod, "default", name)
						controllertest.WaitGone(n.cp, kind.Pod, "default", name)
					}
					synctest.Wait()
					requireNoPodFiles(n)
				})
			})
		}
	}
}

func requireNoPodFiles(n *node) {
	for _, dir := range []string{"pods", "logs", "records"} {
		left, err := filepath.Glob(filepath.Join(n.root, dir, "*"))
		require.NoError(n.t, err)
		require.Empty(n.t, left)
	}
}

// The runtime forgets the container before the kubelet has seen it run.
func TestRecordPrecedesTheStart(t *testing.T) {
	for _, corrupt := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var counter startCounter
			var n *node
			n = newNode(t, runtimetest.New(runtimetest.Config{Behave: func(p runtimetest.Process) runtimetest.Behavior {
				n.rt.SetFault(func(runtimetest.Call) runtimetest.Fault { return runtimetest.Fault{Hang: true} })
				return counter.behave(p)
			}}))
			pod := n.run(podOf("once", "restartPolicy: Never\n"+serving))
			time.Sleep(time.Second)
			n.stop()
			n.rt.Restart(true)
			n.rt.SetFault(nil)
			if corrupt {
				require.NoError(t, os.Truncate(filepath.Join(n.root, "records", string(pod.UID)), 0))
			}
			n.start()
			n.wait("once", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed })
			counter.require(t, map[string]int{"once/main": 1})
		})
	}
}

func TestSandboxThatComesAndGoesBetweenRelists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		time.Sleep(time.Second)
		n.run(podOf("once", "restartPolicy: Never\n"+serving))
		n.wait("once", ready)
		synctest.Wait()
		n.rt.Restart(true)
		n.wait("once", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed })
	})
}

func TestContainerThatNeverStartedIsStartedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var counter startCounter
		n := newNode(t, runtimetest.New(runtimetest.Config{Behave: counter.behave, Fault: func(c runtimetest.Call) runtimetest.Fault {
			return runtimetest.Fault{Hang: c.Method == "StartContainer"}
		}}))
		n.run(podOf("once", "restartPolicy: Never\n"+serving))
		time.Sleep(time.Second)
		n.stop()
		n.rt.SetFault(nil)
		n.start()
		require.Zero(t, n.wait("once", ready).Status.ContainerStatuses[0].RestartCount)
		counter.require(t, map[string]int{"once/main": 1})
	})
}

func TestRestartCountSurvivesRebootsWhileWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.run(podOf("web", serving))
		n.wait("web", ready)
		n.rt.ExitPod("default/web", "", 3)
		n.wait("web", func(p *corev1.Pod) bool { return ready(p) && p.Status.ContainerStatuses[0].RestartCount == 1 })
		require.NoDirExists(t, filepath.Join(n.root, "records"), "restartPolicy Always needs no record")
		n.rt.SetFault(func(c runtimetest.Call) runtimetest.Fault {
			if c.Method == "CreateContainer" {
				return runtimetest.Fault{Err: errors.New("not yet")}
			}
			return runtimetest.Fault{}
		})
		for range 3 {
			n.stop()
			n.rt.Restart(true)
			n.start()
			time.Sleep(5 * time.Second)
		}
		n.rt.SetFault(nil)
		st := n.wait("web", ready).Status.ContainerStatuses[0]
		require.EqualValues(t, 2, st.RestartCount)
		require.Equal(t, "ContainerStatusUnknown", st.LastTerminationState.Terminated.Reason)
		requireProgress(n, "web")
	})
}

func TestFilesOfAPodDeletedDuringARebootAreRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.run(podOf("once", "restartPolicy: Never\n"+serving))
		n.wait("once", ready)
		n.stop()
		n.rt.Restart(true)
		controllertest.Delete(n.cp, kind.Pod, "default", "once", client.GracePeriod(0))
		n.start()
		time.Sleep(time.Minute)
		requireNoPodFiles(n)
	})
}

// TestRandomOutages mixes restarts, reboots and failing calls while pods start and finish.
func TestRandomOutages(t *testing.T) {
	testenv.Long(t)
	for seed := range uint64(5) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var counter startCounter
				var calls atomic.Uint64
				rng := rand.New(rand.NewPCG(seed, 0))
				n := newNode(t, runtimetest.New(runtimetest.Config{Behave: counter.behave, Fault: func(runtimetest.Call) runtimetest.Fault {
					failed := errors.New("injected")
					return map[uint64]runtimetest.Fault{0: {Err: failed}, 4: {Lie: failed}, 8: {Delay: time.Second}}[calls.Add(1)%(23+seed%9)]
				}}))
				const rounds = 8
				for i := range rounds {
					n.run(podOf(fmt.Sprint("p", i), `
restartPolicy: Never
initContainers: [{name: setup, image: app, command: [sleep, "1"]}]
containers: [{name: a, image: app, command: [sleep, "2"]}, {name: b, image: app, command: [sleep, "5"]}]`))
					reconnect := func() {}
					if rng.IntN(2) == 0 {
						reconnect = n.cp.Faults.Inject(controllertest.Fault{Subresource: "status", Err: errors.New("no route to host")}).Stop
					}
					time.Sleep(time.Duration(rng.IntN(20)) * 500 * time.Millisecond)
					restart := rng.IntN(3) > 0
					if restart {
						n.stop()
					}
					switch rng.IntN(3) {
					case 0:
						n.rt.Reboot()
					case 1:
						n.rt.Restart(true)
					}
					if restart {
						n.start()
					}
					reconnect()
				}
				n.rt.SetFault(nil)
				time.Sleep(2 * time.Minute)
				for i := range rounds {
					name := fmt.Sprint("p", i)
					require.True(t, controller.PodEnded(controllertest.Get(n.cp, kind.Pod, "default", name)), name)
					requireProgress(n, name)
				}
				n.stop()
				for container, starts := range counter.starts {
					require.Equal(t, 1, starts, container)
				}
			})
		})
	}
}
