package kubelet

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// mountsBelow returns the types of the file systems that are mounted below a directory, by directory name.
func mountsBelow(t *testing.T, dir string) map[string]string {
	table, err := os.ReadFile("/proc/self/mounts")
	require.NoError(t, err)
	out := map[string]string{}
	for line := range strings.Lines(string(table)) {
		if f := strings.Fields(line); strings.HasPrefix(f[1], dir+"/") {
			out[filepath.Base(f[1])] = f[2]
		}
	}
	return out
}

func TestSecretsInMemory(t *testing.T) {
	testenv.NeedMounts(t)
	objects := shelf{map[string]map[string]string{"cm": {"a": "1"}}, map[string]map[string][]byte{"sec": {"key": []byte("one")}}}
	v, _ := testVolumes(t, objects)
	pod := podWith(t, `volumes: [{name: secret, secret: {secretName: sec}}, {name: token, projected: {sources: [{serviceAccountToken: {path: token}}]}}, {name: config, configMap: {name: cm}}]`)
	prepare := func() {
		_, err := v.prepare(t.Context(), pod)
		require.NoError(t, err)
	}
	prepare()
	require.Empty(t, mountsBelow(t, v.path), "plain processes have them on the disk")

	v.support = func(context.Context) (*features, error) { return &features{containers: true}, nil }
	prepare()
	defer func() { require.NoError(t, v.forget("u")) }()
	want := map[string]string{"secret": "tmpfs", "token": "tmpfs"}
	require.Equal(t, want, mountsBelow(t, v.path))
	inside, err := os.OpenRoot(filepath.Join(v.path, "pods/u/volumes/secret")) // as a container sees it
	require.NoError(t, err)
	defer func() { require.NoError(t, inside.Close()) }()
	pod.Status = corev1.PodStatus{PodIP: "10.0.0.5"}
	objects.secrets["sec"]["key"] = []byte("two")
	v.tokens = map[string]token{} // another kubelet takes over the pod
	prepare()
	require.Equal(t, want, mountsBelow(t, v.path))
	text, err := inside.ReadFile("key")
	require.NoError(t, err)
	require.Equal(t, "two", string(text))

	src, err := v.hostOf(t.Context(), pod, &corev1.VolumeMount{Name: "secret"}, nil)
	require.NoError(t, err)
	require.True(t, src.readOnly)
	require.NoError(t, v.forget("u"))
	require.Empty(t, mountsBelow(t, v.path))
	require.NoDirExists(t, filepath.Join(v.path, "pods/u"))
}

// TestSubPathsOfContainers replaces a directory with a link before and while a container is created.
func TestSubPathsOfContainers(t *testing.T) {
	testenv.NeedMounts(t)
	v, _ := testVolumes(t, shelf{})
	disk, secret := t.TempDir(), t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(disk, "kept"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(disk, "kept/file"), []byte("mine"), 0o600))
	k := &Kubelet{volumes: v, root: v.root, config: Config{Root: v.path}}
	pod := podWith(t, `{volumes: [{name: h, hostPath: {path: `+disk+`}}, {name: e, emptyDir: {}}], containers: [{name: a, volumeMounts: [{name: h, mountPath: /a, subPath: kept}, {name: e, mountPath: /b, subPath: x}]}]}`)
	f := &features{containers: true}
	v.support = func(context.Context) (*features, error) { return f, nil }
	_, err := v.prepare(t.Context(), pod)
	require.NoError(t, err)
	for range 2 { // the second time after a container that could not be created
		mounts, err := k.mounts(t.Context(), pod, &pod.Spec.Containers[0], 0, f, nil)
		require.NoError(t, err)
		require.Equal(t, map[string]string{"/a": filepath.Join(v.path, "pods/u/subpaths/a/0"), "/b": filepath.Join(v.path, "pods/u/subpaths/a/1")},
			map[string]string{mounts[0].ContainerPath: mounts[0].HostPath, mounts[1].ContainerPath: mounts[1].HostPath})
	}
	emptyDir := filepath.Join(v.path, "pods/u/volumes/e/x")
	require.NoError(t, os.Remove(emptyDir))
	require.NoError(t, os.Symlink(secret, emptyDir))
	require.NoError(t, os.WriteFile(filepath.Join(secret, "theirs"), nil, 0o600))
	require.NoFileExists(t, filepath.Join(v.path, "pods/u/subpaths/a/1/theirs"))
	_, err = k.mounts(t.Context(), pod, &pod.Spec.Containers[0], 1, f, nil)
	require.ErrorContains(t, err, "escapes")

	v.loose(pod, "a")
	require.Empty(t, mountsBelow(t, v.path))
	_, err = v.fixed(pod, "a", 0, &source{volume: disk, sub: "kept"}) // by a kubelet that died before it cleaned up
	require.NoError(t, err)
	require.NoError(t, v.forget("u"))
	require.NoDirExists(t, filepath.Join(v.path, "pods/u"))
	require.FileExists(t, filepath.Join(disk, "kept/file"), "the volume is not the pod's")
}
