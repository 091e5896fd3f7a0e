package kubelet_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/node/staticpod"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// restartWith replaces the node's kubelet by one with the given settings, and returns the directory of its drop-in for logind.
func (n *node) restartWith(cfg kubelet.Config) string {
	n.stop()
	cfg.NodeName, cfg.Root, cfg.Logger = "n1", n.root, zaptest.NewLogger(n.t)
	k, err := kubelet.New(n.api, n.face, cfg)
	require.NoError(n.t, err)
	dir := n.t.TempDir()
	k.SetLogindDir(dir)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- k.Run(ctx) }()
	n.k, n.stop = k, sync.OnceFunc(func() {
		cancel()
		require.NoError(n.t, <-done)
	})
	n.t.Cleanup(n.stop)
	return dir
}

func staticPodsIn(dir string) kubelet.Config {
	return kubelet.Config{StaticPods: staticpod.NewSource(dir, "n1").Pods}
}

func writeManifest(t *testing.T, dir, name, image string) {
	t.Helper()
	text := "apiVersion: v1\nkind: Pod\nmetadata: {name: " + name + "}\nspec:\n  containers: [{name: main, image: " + image + ", command: [serve]}]\n"
	synctest.Wait() // the kubelet must not read the file between its truncation and its write
	require.NoError(t, os.WriteFile(filepath.Join(dir, name+".yaml"), []byte(text), 0o600))
}

func slowToStop(d time.Duration) *runtimetest.Runtime {
	return runtimetest.New(runtimetest.Config{Behave: func(runtimetest.Process) runtimetest.Behavior { return runtimetest.Behavior{StopTime: d} }})
}

func TestStaticPodAndItsMirror(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir := newNode(t, slowToStop(20*time.Second)), t.TempDir()
		n.restartWith(staticPodsIn(dir))
		writeManifest(t, dir, "web", "app:1")
		mirror, first := n.wait("web-n1", ready), n.processes("web-n1")["main"]
		hash := mirror.Annotations["kubernetes.io/config.hash"]
		require.Len(t, hash, 32)
		require.Equal(t, hash, mirror.Annotations["kubernetes.io/config.mirror"])
		require.Equal(t, "file", mirror.Annotations["kubernetes.io/config.source"])
		require.Contains(t, mirror.Annotations, "kubernetes.io/config.seen")
		require.Len(t, mirror.OwnerReferences, 1)
		require.Equal(t, controllertest.Get(n.cp, kind.Node, "", "n1").UID, mirror.OwnerReferences[0].UID)
		require.True(t, *mirror.OwnerReferences[0].Controller)

		controllertest.MutateStatus(n.cp, kind.Pod, "default", "web-n1", func(p *corev1.Pod) { p.Status.Conditions = nil })
		n.wait("web-n1", ready)
		controllertest.Delete(n.cp, kind.Pod, "default", "web-n1")
		n.wait("web-n1", func(p *corev1.Pod) bool { return p.UID != mirror.UID && ready(p) })
		require.Equal(t, first, n.processes("web-n1")["main"], "deleting the mirror pod stops nothing")

		synctest.Wait()
		require.NoError(t, os.WriteFile(filepath.Join(dir, "web.yaml"), []byte("kind: ["), 0o600))
		time.Sleep(time.Minute)
		require.Equal(t, first, n.processes("web-n1")["main"], "nor does a typo")
		require.Equal(t, 1, strings.Count(said(n), filepath.Join(dir, "web.yaml")))

		writeManifest(t, dir, "web", "app:2")
		time.Sleep(19 * time.Second)
		require.Equal(t, first, n.processes("web-n1")["main"], "the old version has its grace period, and the new one waits")
		n.wait("web-n1", func(p *corev1.Pod) bool { return p.Spec.Containers[0].Image == "app:2" && ready(p) })
		require.NotEqual(t, first, n.processes("web-n1")["main"])

		require.NoError(t, os.Remove(filepath.Join(dir, "web.yaml")))
		controllertest.WaitGone(n.cp, kind.Pod, "default", "web-n1")
		time.Sleep(time.Minute)
		require.Empty(t, n.processes("web-n1"))
		require.Zero(t, n.k.PodState())
	})
}

func TestStaticPodsWithoutTheAPIServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir := newNode(t, runtimetest.New(runtimetest.Config{})), t.TempDir()
		n.run(podOf("regular", serving))
		n.wait("regular", ready)
		for _, name := range []string{"kept", "changed", "removed"} {
			writeManifest(t, dir, name, "app:1")
		}
		outage := n.cp.Faults.Inject(controllertest.Fault{Err: errors.New("no route to host")})
		n.restartWith(staticPodsIn(dir))
		time.Sleep(time.Second)
		kept, changed := n.processes("kept-n1"), n.processes("changed-n1")
		require.Len(t, kept, 1)
		require.Len(t, n.processes("removed-n1"), 1)

		n.stop()
		writeManifest(t, dir, "changed", "app:2")
		require.NoError(t, os.Remove(filepath.Join(dir, "removed.yaml")))
		n.restartWith(staticPodsIn(dir))
		time.Sleep(time.Minute)
		require.Equal(t, kept, n.processes("kept-n1"))
		require.Len(t, n.processes("changed-n1"), 1)
		require.NotEqual(t, changed, n.processes("changed-n1"))
		require.Empty(t, n.processes("removed-n1"))
		require.Len(t, n.processes("regular"), 1)

		outage.Stop()
		require.Zero(t, n.wait("kept-n1", ready).Status.ContainerStatuses[0].RestartCount)
		n.restartWith(kubelet.Config{})
		controllertest.WaitGone(n.cp, kind.Pod, "default", "kept-n1")
		time.Sleep(time.Minute)
		require.Empty(t, n.processes("kept-n1"))
	})
}

func TestAdoptedStaticPodIsAdmittedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir := newNode(t, runtimetest.New(runtimetest.Config{})), t.TempDir()
		writeManifest(t, dir, "web", "app")
		cfg := staticPodsIn(dir)
		n.restartWith(cfg)
		address := n.wait("web-n1", ready).Status.PodIP
		asked := make(chan string, 10)
		cfg.AdmitPod = func(_ context.Context, p *corev1.Pod) error {
			if asked <- p.Status.PodIP; len(asked) < 2 {
				return errors.New("not yet")
			}
			return nil
		}
		n.restartWith(cfg)
		time.Sleep(time.Minute)
		require.Len(t, asked, 2)
		require.Equal(t, address, <-asked)
	})
}

func TestMirrorPodIsNeverRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{Behave: func(p runtimetest.Process) runtimetest.Behavior {
			t.Errorf("%s was started", p.Pod)
			return runtimetest.Behavior{}
		}}))
		n.run(strings.Replace(podOf("fake", serving), "{name: fake}", "{name: fake, annotations: {kubernetes.io/config.mirror: abc}}", 1))
		controllertest.WaitGone(n.cp, kind.Pod, "default", "fake")
	})
}

func TestFinishedPodsTakeNoResources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt, dir := runtimetest.New(runtimetest.Config{}), t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, "setup.yaml"), []byte(`{apiVersion: v1, kind: Pod, metadata: {name: setup}, spec: {restartPolicy: Never,
  containers: [{name: main, image: app, command: [sh, -c, "exit 0"], resources: {requests: {cpu: 3}}}]}}`), 0o600))
		n := newTunedNode(t, rt, rt, staticPodsIn(dir))
		n.restart()
		n.wait("setup-n1", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
		n.run(podOf("web", servingWith("{requests: {cpu: 3}}")))
		require.True(t, ready(n.settled("web")), "a static pod that has completed holds nothing")

		n.stop()
		n.config.StaticPods = nil
		n.cp.Apply("apiVersion: scheduling.k8s.io/v1\nkind: PriorityClass\nmetadata: {name: system-node-critical}\nvalue: 2000001000")
		n.run(podOf("zombie", "priorityClassName: system-node-critical\npriority: 2000001000\n"+servingWith("{requests: {cpu: 3}}")))
		controllertest.MutateStatus(n.cp, kind.Pod, "default", "zombie", func(p *corev1.Pod) { p.Status.Phase = corev1.PodFailed })
		n.restart()
		require.True(t, ready(n.settled("web")), "a critical pod that failed before it started preempts nothing")
	})
}
