package kubelet_test

import (
	"compress/gzip"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// TestLogsAreRotated covers a container that writes, a client that follows its log, and the links for a collector.
func TestLogsAreRotated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		links := filepath.Join(t.TempDir(), "containers")
		root := t.TempDir()
		k, err := kubelet.New(cp.Client, runtimetest.New(runtimetest.Config{}), kubelet.Config{
			NodeName: "n1", Root: root, ContainerLogMaxSize: 200, ContainerLogMaxFiles: 3, LogLinks: links,
			Capacity: corev1.ResourceList{"cpu": resource.MustParse("4"), "memory": resource.MustParse("8Gi")},
		})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- k.Run(ctx) }()
		pod := cp.Apply("apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec: {nodeName: n1, containers: [{name: main, image: app, command: [serve]}]}")[0].(*corev1.Pod)
		controllertest.WaitFor(cp, kind.Pod, "default", "web", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodRunning })
		dir := filepath.Join(root, "logs", "default_web_"+string(pod.UID), "main")
		file := filepath.Join(dir, "0.log")
		say := func(text string) {
			f, err := os.OpenFile(file, os.O_APPEND|os.O_WRONLY|os.O_CREATE, 0o600)
			require.NoError(t, err)
			_, err = f.WriteString(time.Now().UTC().Format(time.RFC3339Nano) + " stdout F " + text + "\n")
			require.NoError(t, err)
			require.NoError(t, f.Close())
		}
		require.NoError(t, os.WriteFile(file, nil, 0o600)) // unlike a real runtime, the fake creates the log only for its first line
		var heard strings.Builder
		following := make(chan error, 1)
		stop, end := context.WithCancel(t.Context())
		go func() { following <- k.Follow(stop, &heard, pod) }()
		synctest.Wait()
		want := ""
		for _, word := range []string{"one", "two", "three", "four"} {
			text := word + strings.Repeat(".", 250)
			want += text + "\n"
			say(text)
			<-time.After(2 * kubelet.RotateEvery)
		}
		end()
		require.ErrorIs(t, <-following, context.Canceled)
		require.Equal(t, want, heard.String(), "who follows a log misses nothing")

		entries, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Len(t, entries, 3)
		require.Equal(t, "0.log", entries[0].Name())
		packed, err := os.Open(filepath.Join(dir, entries[1].Name()))
		require.NoError(t, err)
		defer packed.Close()
		unpacker, err := gzip.NewReader(packed)
		require.NoError(t, err)
		text, err := io.ReadAll(unpacker)
		require.NoError(t, err)
		require.Contains(t, string(text), " stdout F three...")
		text, err = os.ReadFile(filepath.Join(dir, entries[2].Name()))
		require.NoError(t, err)
		require.Contains(t, string(text), " stdout F four...")

		names, err := os.ReadDir(links)
		require.NoError(t, err)
		require.Len(t, names, 1)
		require.Regexp(t, `^web_default_main-.+\.log$`, names[0].Name())
		to, err := os.Readlink(filepath.Join(links, names[0].Name()))
		require.NoError(t, err)
		require.Equal(t, file, to)
		require.NoError(t, os.Symlink("/elsewhere", filepath.Join(links, "other.log")))
		controllertest.Delete(cp, kind.Pod, "default", "web")
		controllertest.WaitGone(cp, kind.Pod, "default", "web")
		<-time.After(2 * kubelet.RotateEvery)
		names, err = os.ReadDir(links)
		require.NoError(t, err)
		require.Len(t, names, 1, "what is not the agent's stays")
		cancel()
		require.NoError(t, <-done)
	})
}
