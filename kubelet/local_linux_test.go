package kubelet_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/node/volumemount"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// loopDevice attaches a new file of 16 MiB that begins with content.
func loopDevice(t *testing.T, content []byte) (device, file string) {
	file = t.TempDir() + "/disk"
	require.NoError(t, os.WriteFile(file, content, 0o600))
	require.NoError(t, os.Truncate(file, 16<<20))
	out, err := exec.Command("losetup", "--find", "--show", file).CombinedOutput()
	if err != nil {
		t.Skipf("no loop device: %v: %s", err, out)
	}
	device = strings.TrimSpace(string(out))
	t.Cleanup(func() { require.NoError(t, exec.Command("losetup", "--detach", device).Run()) })
	return device, file
}

func TestLocalVolumesOnDevices(t *testing.T) {
	blank, file := loopDevice(t, nil)
	table := make([]byte, 512) // an MBR with one partition
	copy(table[446:], []byte{0, 0, 2, 0, 0x83, 0, 2, 0, 0, 8, 0, 0, 0, 8, 0, 0})
	copy(table[510:], []byte{0x55, 0xaa})
	partitioned, _ := loopDevice(t, table)
	synctest.Test(t, func(t *testing.T) {
		n := registeredNode(t, runtimetest.Config{})
		t.Cleanup(func() { require.NoError(t, volumemount.Unmount(n.root)) })
		n.claimed("data", `mountOptions: [noexec], local: {path: `+blank+`, fsType: ext4}, `+onN1)
		n.claimed("partitioned", `local: {path: `+partitioned+`}, `+onN1)
		n.claimed("raw", `volumeMode: Block, local: {path: `+partitioned+`}, `+onN1)
		n.run(using("partitioned", "partitioned", ""))
		n.run(podOf("raw", "containers: [{name: main, image: app, command: [serve], volumeDevices: [{name: v, devicePath: /v}]}]\nvolumes: [{name: v, persistentVolumeClaim: {claimName: raw}}]"))
		for _, pod := range []string{"a", "b"} {
			n.run(using(pod, "data", ""))
		}
		for _, pod := range []string{"a", "b", "raw"} {
			n.wait(pod, ready)
		}
		require.Equal(t, partitioned, n.mount("raw").HostPath)
		dir := n.mount("a").HostPath
		var before unix.Statfs_t
		require.NoError(t, unix.Statfs(dir, &before))
		require.NotZero(t, before.Flags&unix.ST_NOEXEC)
		require.NoError(t, os.WriteFile(dir+"/rows", nil, 0o600))
		require.FileExists(t, n.mount("b").HostPath+"/rows")
		time.Sleep(10 * time.Second)
		require.True(t, n.warned("partitioned", "has a partition table"))

		n.stop()
		n.start()
		for _, pod := range []string{"a", "b"} {
			controllertest.Delete(n.cp, kind.Pod, "default", pod)
			controllertest.WaitGone(n.cp, kind.Pod, "default", pod)
		}
		require.NoDirExists(t, dir)
		n.run(using("c", "data", ""))
		n.wait("c", ready)
		require.FileExists(t, n.mount("c").HostPath+"/rows", "it is formatted once")

		require.NoError(t, os.Truncate(file, 32<<20))
		require.NoError(t, exec.Command("losetup", "--set-capacity", blank).Run())
		n.expandClaim("data", "2Gi")
		var after unix.Statfs_t
		require.NoError(t, unix.Statfs(n.mount("c").HostPath, &after))
		if n.warned("c", "Permission denied") { // online resizing needs CAP_SYS_RESOURCE
			t.Log("expansion is not permitted on this machine")
			require.Equal(t, before.Blocks, after.Blocks)
			return
		}
		require.Greater(t, after.Blocks, before.Blocks)
	})
}
