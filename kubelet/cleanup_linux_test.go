package kubelet_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestCleanupKeepsMountedData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		n.claimed("ours", `csi: {driver: local.keelson.dev, volumeHandle: pvc-1, volumeAttributes: {node: n1}}`)
		uid := string(n.run(using("web", "ours", "")).UID)
		n.wait("web", ready)
		data := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(data, "f"), nil, 0o600))
		bind := func(dir string) string {
			target := filepath.Join(n.root, dir, "mounted")
			require.NoError(t, os.MkdirAll(target, 0o700))
			if err := syscall.Mount(data, target, "", syscall.MS_BIND, ""); err != nil {
				t.Skipf("bind mounts need root: %v", err)
			}
			t.Cleanup(func() { _ = syscall.Unmount(target, syscall.MNT_DETACH) })
			return target
		}
		bind("pods/" + uid)
		inLogs, inVolume := bind("logs/default_web_"+uid), bind("localvolumes/pvc-1")

		controllertest.Delete(n.cp, kind.Pod, "default", "web")
		<-time.After(time.Minute)
		require.FileExists(t, filepath.Join(data, "f"))
		require.NoError(t, syscall.Unmount(inLogs, 0))
		<-time.After(2 * time.Minute)
		controllertest.WaitGone(n.cp, kind.Pod, "default", "web")
		require.NoDirExists(t, filepath.Join(n.root, "pods", uid))

		remove := func() *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			n.k.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodDelete, "/localVolumes/pvc-1", nil))
			return w
		}
		refused := remove()
		require.Equal(t, http.StatusInternalServerError, refused.Code)
		require.Contains(t, refused.Body.String(), inVolume+": it is a mount point")
		require.NoError(t, syscall.Unmount(inVolume, 0))
		require.Equal(t, http.StatusOK, remove().Code)
		require.FileExists(t, filepath.Join(data, "f"))
	})
}
