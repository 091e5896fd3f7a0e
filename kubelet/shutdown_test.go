package kubelet_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// withShutdown gives cfg 30 s for a shutdown, and a system bus that does not exist.
func withShutdown(t *testing.T, cfg kubelet.Config) kubelet.Config {
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", "unix:path="+t.TempDir()+"/absent")
	cfg.ShutdownGracePeriod, cfg.ShutdownGracePeriodCriticalPods = 30*time.Second, 10*time.Second
	return cfg
}

func failed(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed }

func TestShutdownTerminatesCriticalPodsLast(t *testing.T) {
	dir := t.TempDir()
	cfg := withShutdown(t, staticPodsIn(dir))
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, slowToStop(time.Hour))
		n.restartWith(cfg)
		writeManifest(t, dir, "static", "app")
		n.cp.Apply("apiVersion: scheduling.k8s.io/v1\nkind: PriorityClass\nmetadata: {name: system-node-critical}\nvalue: 2000001000")
		n.run(podOf("critical", "priorityClassName: system-node-critical\npriority: 2000001000\n"+serving))
		n.run(podOf("quick", "terminationGracePeriodSeconds: 5\n"+serving))
		n.run(podOf("slow", serving))
		n.run(podOf("leaving", "terminationGracePeriodSeconds: 600\n"+serving))
		for _, name := range []string{"critical", "quick", "slow", "leaving", "static-n1"} {
			n.wait(name, ready)
		}
		require.Contains(t, said(n), "Graceful node shutdown needs systemd-logind: connect to the D-Bus system bus")
		controllertest.Delete(n.cp, kind.Pod, "default", "leaving")
		synctest.Wait()

		began, done := time.Now(), make(chan struct{})
		go func() { defer close(done); n.k.ShutDown(t.Context()) }()
		n.waitNode(func(node *corev1.Node) bool { return !controller.NodeReady(node) })
		n.run(podOf("late", serving))
		require.Equal(t, "NodeShutdown", n.wait("late", failed).Status.Reason)
		require.Zero(t, time.Since(began).Round(time.Second))
		for _, want := range []struct {
			name  string
			after time.Duration
		}{{"quick", 5 * time.Second}, {"slow", 20 * time.Second}, {"static-n1", 20 * time.Second}, {"critical", 30 * time.Second}} {
			p := n.wait(want.name, failed)
			require.Equal(t, want.after, time.Since(began).Round(time.Second), want.name)
			require.Equal(t, "Terminated", p.Status.Reason)
			require.Equal(t, "Pod was terminated in response to imminent node shutdown.", p.Status.Message)
			require.True(t, condition(p, corev1.DisruptionTarget))
		}
		<-done
		require.Equal(t, 30*time.Second, time.Since(began).Round(time.Second))
		require.Empty(t, n.processes("leaving"))

		n.k.CancelShutdown()
		n.waitNode(controller.NodeReady)
		n.wait("static-n1", ready)
		require.Empty(t, n.processes("slow"))

		n.k.ShutDown(t.Context())
		n.wait("static-n1", failed)
		n.stop()
		n.rt.Restart(true)
		n.restartWith(cfg)
		n.wait("static-n1", ready)
	})
}

func TestShutdownWithoutTheAPIServer(t *testing.T) {
	cfg := withShutdown(t, kubelet.Config{})
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.restartWith(cfg)
		n.run(podOf("job", "restartPolicy: Never\n"+serving))
		n.wait("job", ready)
		outage := n.cp.Faults.Inject(controllertest.Fault{Err: errors.New("no route to host")})
		began := time.Now()
		n.k.ShutDown(t.Context())
		require.Less(t, time.Since(began), time.Second)
		require.Empty(t, n.processes("job"))
		n.stop()
		outage.Stop()
		n.restartWith(cfg)
		require.EqualValues(t, 143, n.wait("job", failed).Status.ContainerStatuses[0].State.Terminated.ExitCode, "it exited with 0, but has not completed")
	})
}
