package kubelet_test

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// layeredRuntime owns its machine, and reports a writable layer of 9 MiB for the pod "layer".
type layeredRuntime struct{ machineFake }

func (r layeredRuntime) ListContainerStats(ctx context.Context, f *runtimeapi.ContainerStatsFilter) ([]*runtimeapi.ContainerStats, error) {
	list, err := r.Runtime.ListContainerStats(ctx, f)
	for _, s := range list {
		if s.GetAttributes().GetLabels()["io.kubernetes.pod.name"] == "layer" {
			s.WritableLayer = &runtimeapi.FilesystemUsage{UsedBytes: &runtimeapi.UInt64Value{Value: 9 << 20}}
		}
	}
	return list, err
}

// newPressuredNode starts a kubelet that evicts pods. pretend describes its machine, which by default is short of nothing.
func newPressuredNode(t *testing.T, pretend func(n *node)) *node {
	n := &node{t: t, cp: controllertest.New(t), rt: runtimetest.New(runtimetest.Config{}), root: t.TempDir()}
	var err error
	n.k, err = kubelet.New(n.cp.Client, layeredRuntime{machineFake{n.rt}}, kubelet.Config{
		NodeName: "n1", Root: n.root, Capacity: corev1.ResourceList{"cpu": resource.MustParse("4"), "memory": resource.MustParse("8Gi")},
	})
	require.NoError(t, err)
	n.k.PretendMachine(func() int64 { return 1 << 30 }, func() (int64, int64) { return 100, 50 })
	pretend(n)
	n.cp.Run(n.k)
	return n
}

// fill runs a pod, and writes the given number of bytes to its emptyDir.
func (n *node) fill(name, emptyDir string, size int) {
	pod := n.run(podOf(name, serving+"\nvolumes: [{name: data, emptyDir: "+emptyDir+"}]"))
	n.wait(name, ready)
	require.NoError(n.t, os.WriteFile(filepath.Join(n.root, "pods", string(pod.UID), "volumes/data/file"), make([]byte, size), 0o600))
}

func (n *node) failed() (names []string) {
	for _, p := range controllertest.List(n.cp, kind.Pod, "default") {
		if p.Status.Phase == corev1.PodFailed {
			names = append(names, p.Name)
		}
	}
	return names
}

func TestEvictionFreesMemoryBackedVolumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPressuredNode(t, func(n *node) {
			n.k.PretendMachine(func() int64 {
				files, _ := filepath.Glob(filepath.Join(n.root, "pods/*/volumes/data/file")) // only a bad pattern causes an error
				return 130<<20 - int64(len(files))*60<<20
			}, func() (int64, int64) { return 100, 50 })
		})
		for _, name := range []string{"a", "b"} {
			n.run(podOf(name, `containers: [{name: main, image: app, command: [serve], resources: {requests: {memory: 64Mi}}}]`))
			n.wait(name, ready)
		}
		n.fill("culprit", "{medium: Memory}", 1)
		<-time.After(2 * time.Minute)
		require.Equal(t, []string{"culprit"}, n.failed())
	})
}

// The pod that holds a resource is evicted, although no running container accounts for it.
func TestEvictionCountsWhatExitedContainersLeft(t *testing.T) {
	const crashing = `containers: [{name: main, image: app, command: ["false"]}]`
	const limited = `containers: [{name: main, image: app, command: ["false"], resources: {limits: {ephemeral-storage: 1Mi}}}]`
	for name, tc := range map[string]struct{ containers, emptyDir, short string }{
		"memory of a crashing pod":          {crashing, "{medium: Memory}", "memory"},
		"memory of an earlier container":    {serving, "{medium: Memory}", "memory"},
		"disk space of a crashing pod":      {crashing, "{}", "disk"},
		"a crashing pod over its own limit": {limited, "{}", ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newPressuredNode(t, func(n *node) {
					free := func(what string) int64 { // in percent
						files, _ := filepath.Glob(filepath.Join(n.root, "pods/*/volumes/data/file")) // only a bad pattern causes an error
						if what == tc.short && len(files) > 0 {
							return 1
						}
						return 50
					}
					n.k.PretendMachine(func() int64 { return free("memory") << 24 }, func() (int64, int64) { return 100, free("disk") })
				})
				for _, name := range []string{"a", "b"} {
					n.run(podOf(name, serving))
					n.wait(name, ready)
				}
				// Its request covers what the runtime reports for its container.
				requests := "\nresources: {requests: {memory: 2Mi}}"
				pod := n.run(podOf("culprit", tc.containers+requests+"\nvolumes: [{name: data, emptyDir: "+tc.emptyDir+"}]"))
				<-time.After(3 * time.Minute)
				synctest.Wait() // so that no measurement sees half of the file
				require.Equal(t, tc.containers == serving, len(n.processes("culprit")) > 0)
				require.NoError(t, os.WriteFile(filepath.Join(n.root, "pods", string(pod.UID), "volumes/data/file"), make([]byte, 4<<20), 0o600))
				<-time.After(time.Minute)
				require.Equal(t, []string{"culprit"}, n.failed())
			})
		})
	}
}

func TestFinishedPodLosesItsVolumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.cp.Apply("{apiVersion: v1, kind: Secret, metadata: {name: s}, stringData: {key: value}}")
		pod := n.run(podOf("job", serving+`
restartPolicy: Never
volumes: [{name: disk, emptyDir: {}}, {name: memory, emptyDir: {medium: Memory}}, {name: secret, secret: {secretName: s}}]`))
		n.wait("job", ready)
		volumes := filepath.Join(n.root, "pods", string(pod.UID), "volumes")
		require.FileExists(t, filepath.Join(volumes, "secret/key"))
		require.NoError(t, n.rt.Exit(n.processes("job")["main"], 0))
		n.wait("job", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
		for range 2 { // the next kubelet does not create them again
			<-time.After(time.Minute)
			left, err := os.ReadDir(volumes)
			require.NoError(t, err)
			require.Empty(t, left)
			require.DirExists(t, filepath.Join(n.root, "logs", "default_job_"+string(pod.UID)))
			containers, err := n.rt.ListContainers(t.Context(), nil)
			require.NoError(t, err)
			require.Len(t, containers, 1)
			n.stop()
			n.start()
		}
	})
}

func TestDiskPressureReclaimsOnlyFromItsFilesystem(t *testing.T) {
	for name, tc := range map[string]struct {
		separate, imagesFull bool
		volume               int // MiB, against a writable layer of 9
		evicted              string
		imageStays           bool
	}{
		"image filesystem":       {separate: true, imagesFull: true, volume: 10, evicted: "layer"},
		"node filesystem":        {separate: true, volume: 1, evicted: "volume", imageStays: true},
		"shared, larger layer":   {volume: 1, evicted: "layer"},
		"shared, larger volumes": {volume: 10, evicted: "volume"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var full atomic.Bool
				n := newPressuredNode(t, func(n *node) {
					n.k.PretendDisks(func(path string) (device uint64, free int64) {
						images := tc.separate && path != n.root
						if images {
							device = 1
						}
						if full.Load() && images == tc.imagesFull && len(n.k.Evicted()) == 0 {
							return device, 5
						}
						return device, 50
					})
				})
				unused := &runtimeapi.ImageSpec{Image: "unused"}
				_, err := n.rt.PullImage(t.Context(), unused, nil, nil)
				require.NoError(t, err)
				n.fill("layer", "{}", 0)
				n.fill("volume", "{}", tc.volume<<20)
				<-time.After(4 * time.Minute)
				full.Store(true)
				<-time.After(time.Minute)
				require.Equal(t, []string{tc.evicted}, n.failed())
				found, err := n.rt.ImageStatus(t.Context(), unused, false)
				require.NoError(t, err)
				require.Equal(t, tc.imageStays, found.GetImage() != nil)
			})
		})
	}
}

func TestImageVolumesAreInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPressuredNode(t, func(n *node) { n.k.PretendDisks(func(string) (uint64, int64) { return 0, 15 }) })
		model := &runtimeapi.ImageSpec{Image: "model"}
		_, err := n.rt.PullImage(t.Context(), model, nil, nil)
		require.NoError(t, err)
		n.run(podOf("web", serving+"\nvolumes: [{name: data, image: {reference: model, pullPolicy: Never}}]"))
		for _, inUse := range []bool{true, false} {
			<-time.After(5 * time.Minute)
			found, err := n.rt.ImageStatus(t.Context(), model, false)
			require.NoError(t, err)
			require.Equal(t, inUse, found.GetImage() != nil)
			if inUse {
				controllertest.Delete(n.cp, kind.Pod, "default", "web")
			}
		}
	})
}
