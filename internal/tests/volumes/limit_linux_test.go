package volumes_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/localvolume"
	"github.com/keelson-dev/keelson/controller/volumebinding"
	"github.com/keelson-dev/keelson/internal/node/volumemount"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/kubelet/volume"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// mountDisk returns a new file system of a kind, mounted with options.
func mountDisk(t *testing.T, kind, options string) string {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to mount a file system")
	}
	make, err := exec.LookPath("mkfs." + kind)
	if err != nil {
		t.Skip(err)
	}
	dir := t.TempDir()
	image, at := filepath.Join(dir, "image"), filepath.Join(dir, "disk")
	require.NoError(t, os.WriteFile(image, nil, 0o600))
	require.NoError(t, os.Truncate(image, 320<<20)) // XFS requires at least 300 MiB
	require.NoError(t, os.Mkdir(at, 0o755))
	args := []string{"-q", image}
	if kind == "ext4" {
		args = []string{"-q", "-O", "quota,project", "-E", "quotatype=prjquota", image}
	}
	out, err := exec.Command(make, args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	if out, err := exec.Command("mount", "-t", kind, "-o", "loop,"+options, image, at).CombinedOutput(); err != nil {
		t.Skipf("this machine can't mount %s with %s: %s", kind, options, out)
	}
	t.Cleanup(func() { require.NoError(t, unix.Unmount(at, 0)) })
	return at
}

// write creates a file as a process in a container does, without the privilege of ignoring ext4's quotas.
func write(path string, size int) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		header, caps := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
		err := unix.Capget(&header, &caps[0])
		caps[0].Effective &^= 1 << unix.CAP_SYS_RESOURCE
		if err == nil {
			err = unix.Capset(&header, &caps[0])
		}
		if err == nil {
			err = os.WriteFile(path, make([]byte, size), 0o600)
		}
		done <- err
	}()
	return <-done
}

// sizeOf returns the size and usage that the file system reports for a directory, in KiB.
func sizeOf(t *testing.T, dir string) (size, used int) {
	var st unix.Statfs_t
	require.NoError(t, unix.Statfs(dir, &st))
	return int(st.Blocks) * int(st.Bsize) >> 10, int(st.Blocks-st.Bfree) * int(st.Bsize) >> 10
}

// quotas runs a test on the file systems that can limit the size of volumes.
func quotas(t *testing.T, test func(t *testing.T, dir string, full error)) {
	t.Run("ext4", func(t *testing.T) { test(t, mountDisk(t, "ext4", "prjquota"), unix.EDQUOT) })
	t.Run("xfs", func(t *testing.T) { test(t, mountDisk(t, "xfs", "pquota"), unix.ENOSPC) })
}

func openAt(t *testing.T, dir string) *os.Root {
	root, err := os.OpenRoot(dir)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, root.Close()) })
	return root
}

func limit(t *testing.T, root *os.Root, dir string, kib int, adopt bool) bool {
	limited, err := volumemount.Limit(root, dir, int64(kib)<<10, adopt)
	require.NoError(t, err)
	require.Equal(t, limited, volumemount.Limited(root, dir))
	return limited
}

func TestLimit(t *testing.T) {
	quotas(t, func(t *testing.T, dir string, full error) {
		root, at := openAt(t, dir), filepath.Join(dir, "volumes/a")
		require.NoError(t, os.MkdirAll(at, 0o777))
		require.False(t, volumemount.Limited(root, "volumes/a"))
		require.True(t, limit(t, root, "volumes/a", 1024, false))
		size, _ := sizeOf(t, at)
		require.Equal(t, 1024, size)
		require.NoError(t, write(at+"/small", 500<<10))
		require.ErrorIs(t, write(at+"/large", 700<<10), full)
		require.NoError(t, write(dir+"/volumes/beside", 2<<20))
		require.NoError(t, os.Remove(at+"/large"))

		root = openAt(t, dir) // as another kubelet
		require.True(t, limit(t, root, "volumes/a", 4096, false), "though there is something in it")
		require.NoError(t, write(at+"/large", 2<<20))
		require.True(t, limit(t, root, "volumes/a", 1024, false))
		size, used := sizeOf(t, at)
		require.Equal(t, 4096, size, "it does not shrink")
		require.InDelta(t, 2548, used, 100)

		inner := at + "/agent/volumes/b" // a cluster in a volume of another cluster
		require.NoError(t, os.MkdirAll(inner, 0o777))
		require.False(t, limit(t, root, "volumes/a/agent/volumes/b", 8192, true))
		require.NoError(t, volumemount.Unlimit(root, "volumes/a/agent/volumes/b"))
		require.ErrorIs(t, write(inner+"/large", 3<<20), full)

		require.NoError(t, volumemount.Unlimit(root, "volumes/a"))
		require.False(t, volumemount.Limited(root, "volumes/a"))
		require.NoError(t, write(inner+"/large", 8<<20))
		require.NoError(t, volume.Remove(root, "volumes/a"))
		require.NoError(t, volumemount.Unlimit(root, "volumes/a"), "again, as after a lost reply")
	})
}

// TestLimitAdopts uses volumes that predate limits.
func TestLimitAdopts(t *testing.T) {
	quotas(t, func(t *testing.T, dir string, full error) {
		root, at := openAt(t, dir), filepath.Join(dir, "v")
		require.NoError(t, os.MkdirAll(at+"/x/y", 0o777))
		require.NoError(t, write(at+"/x/y/old", 1<<20))
		require.False(t, limit(t, root, "v", 4096, false), "programs use it")
		require.False(t, limit(t, root, "v", 1000, true), "it has more")
		require.NoError(t, os.Symlink("x", at+"/link"))
		require.False(t, limit(t, root, "v", 4096, true), "links can't be counted")
		require.NoError(t, os.Remove(at+"/link"))
		require.NoError(t, write(at+"/new", 8<<20))
		require.NoError(t, os.Remove(at+"/new"))

		require.NoError(t, write(at+"/fixed", 1))
		require.NoError(t, exec.Command("chattr", "+i", at+"/fixed").Run())
		_, err := volumemount.Limit(root, "v", 4<<20, true)
		require.NoError(t, err)
		require.NoError(t, os.Rename(at+"/x/y/old", at+"/old"), "all is counted, or nothing")
		require.NoError(t, os.Rename(at+"/old", at+"/x/y/old"))
		require.NoError(t, exec.Command("chattr", "-i", at+"/fixed").Run())

		require.True(t, limit(t, root, "v", 4096, true))
		_, used := sizeOf(t, at)
		require.InDelta(t, 1024, used, 100)
		require.ErrorIs(t, write(at+"/x/y/new", 4<<20), full)
		require.NoError(t, os.Rename(at+"/x/y/old", at+"/old"))
		require.NoError(t, os.Rename(at+"/x/y", at+"/y"))
	})
}

// TestAgentsShareAFileSystem lets two independent kubelets limit volumes at the same time.
func TestAgentsShareAFileSystem(t *testing.T) {
	quotas(t, func(t *testing.T, dir string, _ error) {
		var all sync.WaitGroup
		errs := make(chan error, 40)
		for i := range cap(errs) {
			name := fmt.Sprintf("agent-%d/volumes/%d", i%2, i)
			require.NoError(t, os.MkdirAll(filepath.Join(dir, name), 0o777))
			root := openAt(t, dir)
			all.Go(func() {
				if limited, err := volumemount.Limit(root, name, 1<<20, false); err != nil || !limited {
					errs <- errors.Join(errors.New(name), err)
				}
			})
		}
		all.Wait()
		require.Empty(t, errs)
		for i := range cap(errs) {
			require.NoError(t, write(filepath.Join(dir, fmt.Sprintf("agent-%d/volumes/%d/file", i%2, i)), i<<14))
		}
		for i := range cap(errs) {
			_, used := sizeOf(t, filepath.Join(dir, fmt.Sprintf("agent-%d/volumes/%d", i%2, i)))
			require.InDelta(t, i<<4, used, 8, "%d", i)
		}
	})
}

// TestClaimsHaveTheirSize runs a kubelet and its volume provisioner on a file system that enforces the volumes' sizes.
func TestClaimsHaveTheirSize(t *testing.T) {
	quotas(t, func(t *testing.T, dir string, full error) {
		synctest.Test(t, func(t *testing.T) {
			cp := controllertest.New(t)
			var agent *kubelet.Kubelet
			require.NoError(t, volumebinding.New(cp.Manager))
			require.NoError(t, localvolume.New(cp.Manager, localvolume.Config{Remove: func(_ context.Context, _ *corev1.Node, volume string) error {
				answer := httptest.NewRecorder()
				agent.Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodDelete, "/localVolumes/"+volume, nil))
				if answer.Code != http.StatusOK {
					return errors.New(answer.Body.String())
				}
				return nil
			}}))
			cp.Start()
			rt := runtimetest.New(runtimetest.Config{})
			run := func() (stop func()) {
				k, err := kubelet.New(cp.Client, rt, kubelet.Config{NodeName: "n1", Root: dir, Address: "10.0.0.1"})
				require.NoError(t, err)
				agent = k
				ctx, cancel := context.WithCancel(t.Context())
				done := make(chan error, 1)
				go func() { done <- k.Run(ctx) }()
				return func() { cancel(); require.NoError(t, <-done) }
			}
			stop := run()
			cp.Apply(`
{apiVersion: v1, kind: Namespace, metadata: {name: kube-node-lease}}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: standard}, provisioner: local.keelson.dev, volumeBindingMode: WaitForFirstConsumer, allowVolumeExpansion: true}`)
			controllertest.WaitFor(cp, kind.Node, "", "n1", func(n *corev1.Node) bool { return n.Labels[corev1.LabelHostname] != "" })

			at := map[string]string{}
			// The data that volumes have from before there were limits.
			for name, before := range map[string]int{"new": 0, "old": 500 << 10, "full": 2 << 20} {
				cp.Apply(`{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ` + name + `, annotations: {volume.kubernetes.io/selected-node: n1}},
  spec: {storageClassName: standard, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}`)
				claim := controllertest.WaitFor(cp, kind.PersistentVolumeClaim, "default", name, func(c *corev1.PersistentVolumeClaim) bool { return c.Status.Phase == corev1.ClaimBound })
				at[name] = filepath.Join(dir, "localvolumes", claim.Spec.VolumeName)
				if before > 0 {
					require.NoError(t, os.MkdirAll(at[name], 0o777))
					require.NoError(t, write(at[name]+"/before", before))
				}
				cp.Apply(`{apiVersion: v1, kind: Pod, metadata: {name: ` + name + `}, spec: {nodeName: n1, containers: [{name: main, image: app, command: [serve],
  volumeMounts: [{name: v, mountPath: /v}]}], volumes: [{name: v, persistentVolumeClaim: {claimName: ` + name + `}}]}}`)
				controllertest.WaitFor(cp, kind.Pod, "default", name, func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodRunning })
			}
			require.NoError(t, write(at["full"]+"/more", 2<<20))
			require.ErrorIs(t, write(at["old"]+"/more", 700<<10), full)
			require.ErrorIs(t, write(at["new"]+"/more", 2<<20), full)
			asked := func(path string) string {
				answer := httptest.NewRecorder()
				agent.Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, path, nil))
				return answer.Body.String()
			}
			require.Equal(t, 2, strings.Count(asked("/stats/summary"), `"capacityBytes":1048576,`))
			require.Contains(t, asked("/metrics"), `kubelet_volume_stats_capacity_bytes{namespace="default",persistentvolumeclaim="new"} 1.048576e+06`)

			stop()
			stop = run()
			defer func() { stop() }()
			controllertest.Mutate(cp, kind.PersistentVolumeClaim, "default", "new", func(c *corev1.PersistentVolumeClaim) {
				c.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse("4Mi")
			})
			time.Sleep(2 * time.Minute)
			size, _ := sizeOf(t, at["new"])
			require.Equal(t, 4096, size)
			require.NoError(t, write(at["new"]+"/more", 2<<20))

			for name := range at {
				controllertest.Delete(cp, kind.Pod, "default", name)
				controllertest.WaitGone(cp, kind.Pod, "default", name)
				controllertest.Delete(cp, kind.PersistentVolumeClaim, "default", name)
			}
			time.Sleep(time.Minute)
			require.Empty(t, controllertest.List(cp, kind.PersistentVolume, ""))
			left, err := os.ReadDir(filepath.Join(dir, "localvolumes"))
			require.NoError(t, err)
			require.Empty(t, left)
		})
	})
}

// TestAdministratorsProjects uses a directory whose size an administrator already limits.
func TestAdministratorsProjects(t *testing.T) {
	quotas(t, func(t *testing.T, dir string, _ error) {
		root := openAt(t, dir)
		require.NoError(t, os.MkdirAll(dir+"/volumes/a", 0o777))
		for _, theirs := range []string{"volumes/a", "volumes"} {
			out, err := exec.Command("chattr", "-p", "42", filepath.Join(dir, theirs)).CombinedOutput()
			require.NoError(t, err, "%s", out)
			require.False(t, limit(t, root, "volumes/a", 1024, true), theirs)
			out, err = exec.Command("lsattr", "-pd", filepath.Join(dir, theirs)).CombinedOutput()
			require.NoError(t, err, "%s", out)
			require.Equal(t, "42", strings.Fields(string(out))[0])
			out, err = exec.Command("chattr", "-p", "0", filepath.Join(dir, theirs)).CombinedOutput()
			require.NoError(t, err, "%s", out)
		}
		require.True(t, limit(t, root, "volumes/a", 1024, true))
	})
}

// TestNoLimit uses file systems without project quotas.
func TestNoLimit(t *testing.T) {
	for _, d := range []string{"ext4 noatime", "xfs noatime", "btrfs noatime", "ext4 usrquota"} {
		t.Run(d, func(t *testing.T) {
			kind, options, _ := strings.Cut(d, " ")
			dir := mountDisk(t, kind, options)
			root := openAt(t, dir)
			require.NoError(t, os.MkdirAll(dir+"/volumes/a", 0o777))
			require.False(t, limit(t, root, "volumes/a", 1024, true))
			require.NoError(t, volumemount.Unlimit(root, "volumes/a"))
			require.NoError(t, write(dir+"/volumes/a/file", 2<<20))
		})
	}
}
