package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/cri"
)

// TestStreamsOnContainerd opens streams into containers. The streaming server of .ci/containerd listens in its own network namespace, where
// this test has to run: go test -exec "nsenter --net=DIR/net" ./internal/tests/e2e -run OnContainerd
func TestStreamsOnContainerd(t *testing.T) {
	endpoint := runtimeEndpoint(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	containers, err := cri.Dial(ctx, endpoint, cri.Config{SharedMachine: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, containers.Close(context.Background())) }()
	cluster, stop := startStoppable(t, keelson.Config{Nodes: []keelson.NodeConfig{{Name: "streams", Runtime: containers}}, StopPods: true})
	defer stop()
	_, err = client.Apply(ctx, cluster.Client(), cluster.Kinds(), []byte(`
apiVersion: v1
kind: Pod
metadata: {name: shell, namespace: default}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - {name: web, image: "example.com/busybox:1", command: [httpd, -f, -p, "80", -h, /bin]}
  - {name: reader, image: "example.com/busybox:1", stdin: true, command: [sh, -c, "while read line; do echo got $line; done; sleep 1000"]}
`))
	require.NoError(t, err)
	waitReady(t, cluster.Client(), "shell")

	// As with kubectl exec and cp: input, a long output and an exit code.
	long := bytes.Repeat([]byte("0123456789abcdef0123456789abcde\n"), 1<<20) // 32 MiB, twice the limit of CRI's ExecSync
	var out, errs bytes.Buffer
	exec := cluster.Client().(client.Streamer).Exec
	err = exec(ctx, "default", "shell", corev1.PodExecOptions{Container: "web", Command: []string{"sh", "-c", "cat; echo done >&2; exit 3"}, Stdin: true, Stdout: true, Stderr: true},
		client.Streams{Stdin: bytes.NewReader(long), Stdout: &out, Stderr: &errs})
	var exit *client.ExitError
	require.True(t, errors.As(err, &exit), "%v", err)
	require.Equal(t, 3, exit.Code)
	require.Equal(t, "done\n", errs.String())
	require.True(t, bytes.Equal(long, out.Bytes()), "%d of %d bytes came back", out.Len(), len(long))
	errs.Reset()
	err = exec(ctx, "default", "shell", corev1.PodExecOptions{Container: "web", Command: []string{"/no/such"}, Stdout: true, Stderr: true},
		client.Streams{Stdout: io.Discard, Stderr: &errs})
	require.Error(t, err)
	require.Contains(t, err.Error()+errs.String(), "/no/such", "CRI-O says it on standard error")

	ids := map[string]string{}
	pods, err := containers.ListPodSandbox(ctx, &runtimeapi.PodSandboxFilter{LabelSelector: map[string]string{"keelson.dev/node": "streams"}})
	require.NoError(t, err)
	require.Len(t, pods, 1)
	list, err := containers.ListContainers(ctx, &runtimeapi.ContainerFilter{PodSandboxId: pods[0].Id})
	require.NoError(t, err)
	for _, c := range list {
		ids[c.Metadata.Name] = c.Id
	}
	t.Run("terminal", func(t *testing.T) {
		keys, typing := io.Pipe()
		defer typing.Close()
		screen, drawing := io.Pipe()
		sizes := make(chan kruntime.TerminalSize, 1)
		sizes <- kruntime.TerminalSize{Width: 91, Height: 31}
		ended := make(chan error, 1)
		go func() {
			err := containers.StreamExec(ctx, ids["web"], []string{"sh"}, kruntime.Streams{Stdin: keys, Stdout: drawing, TTY: true, Resize: func(ctx context.Context) (kruntime.TerminalSize, error) {
				select {
				case s := <-sizes:
					return s, nil
				case <-ctx.Done():
					return kruntime.TerminalSize{}, ctx.Err()
				}
			}})
			_ = drawing.Close()
			_ = keys.Close()
			ended <- err
		}()
		seen := ""
		see := func(text string) {
			t.Helper()
			buf := make([]byte, 4096)
			for !strings.Contains(seen, text) {
				n, err := screen.Read(buf)
				require.NoError(t, err, "want %q, seen %q", text, seen)
				seen += string(buf[:n])
			}
		}
		// A resize has no response, so the shell polls until the size arrives.
		for _, size := range []kruntime.TerminalSize{{Width: 91, Height: 31}, {Width: 132, Height: 43}} {
			want := strconv.Itoa(int(size.Height)) + " " + strconv.Itoa(int(size.Width))
			if size.Width == 132 {
				sizes <- size
			}
			_, err := io.WriteString(typing, "until [ \"$(stty size)\" = '"+want+"' ]; do :; done; stty size | tr ' ' x\n")
			require.NoError(t, err)
			see(strings.Replace(want, " ", "x", 1) + "\r\n")
		}
		_, err := io.WriteString(typing, "exit 5\n")
		require.NoError(t, err)
		_, err = io.Copy(io.Discard, screen)
		require.NoError(t, err)
		var exit *kruntime.ExitError
		require.ErrorAs(t, <-ended, &exit)
		require.Equal(t, 5, exit.Code)
	})
	t.Run("out of memory", func(t *testing.T) {
		_, err = client.Apply(ctx, cluster.Client(), cluster.Kinds(), []byte(`
apiVersion: v1
kind: Pod
metadata: {name: greedy, namespace: default}
spec:
  restartPolicy: Never
  containers: [{name: main, image: "example.com/busybox:1", command: [tail, /dev/zero], resources: {limits: {memory: 16Mi}}}]
`))
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			p, err := client.For(cluster.Client(), kind.Pod).Get(ctx, "default", "greedy")
			require.NoError(t, err)
			return p.Status.Phase == corev1.PodFailed && p.Status.ContainerStatuses[0].State.Terminated.Reason == "OOMKilled"
		}, 30*time.Second, 100*time.Millisecond)
	})
	t.Run("a child is out of memory", func(t *testing.T) {
		_, err = client.Apply(ctx, cluster.Client(), cluster.Kinds(), []byte(`
apiVersion: v1
kind: Pod
metadata: {name: survivor, namespace: default}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - {name: main, image: "example.com/busybox:1", command: [sh, -c, "tail /dev/zero; sleep 1000"], resources: {limits: {memory: 16Mi}}}
`))
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			page, err := client.For(cluster.Client(), kind.Event).List(ctx)
			require.NoError(t, err)
			return slices.ContainsFunc(page.Items, func(e *corev1.Event) bool {
				return e.Reason == "OOMKilled" && e.InvolvedObject.Name == "survivor"
			})
		}, time.Minute, 100*time.Millisecond)
	})
	t.Run("another agent comes and goes", func(t *testing.T) {
		other, leave := startStoppable(t, keelson.Config{Nodes: []keelson.NodeConfig{{Name: "neighbour", Runtime: containers}}, StopPods: true})
		require.Eventually(t, func() bool { // it has seen what runs there
			n, err := client.For(other.Client(), kind.Node).Get(ctx, "", "neighbour")
			return err == nil && len(n.Status.Conditions) > 0
		}, 30*time.Second, 100*time.Millisecond)
		leave()
		for name, id := range ids {
			answer, err := containers.ContainerStatus(ctx, id, false)
			require.NoError(t, err, name)
			require.Equal(t, runtimeapi.ContainerState_CONTAINER_RUNNING, answer.Status.State, name)
		}
	})
	t.Run("attach", func(t *testing.T) {
		attached, cancel := context.WithCancel(ctx)
		defer cancel()
		keys, typing := io.Pipe()
		defer typing.Close()
		lines, writer := io.Pipe()
		ended := make(chan error, 1)
		go func() {
			ended <- containers.StreamAttach(attached, ids["reader"], kruntime.Streams{Stdin: keys, Stdout: writer})
		}()
		_, err := io.WriteString(typing, "hello\n")
		require.NoError(t, err)
		answer := make([]byte, len("got hello\n"))
		_, err = io.ReadFull(lines, answer)
		require.NoError(t, err)
		require.Equal(t, "got hello\n", string(answer))
		cancel()
		require.Error(t, <-ended)
	})
	t.Run("port-forward", func(t *testing.T) {
		near, far := net.Pipe()
		ended := make(chan error, 1)
		go func() { ended <- containers.StreamPortForward(ctx, pods[0].Id, 80, far) }()
		_, err := io.WriteString(near, "GET /busybox HTTP/1.0\r\n\r\n")
		require.NoError(t, err)
		page, err := io.ReadAll(near)
		require.NoError(t, err)
		require.Contains(t, string(page), "200 OK")
		require.Greater(t, len(page), 100_000)
		require.NoError(t, <-ended)
		_, far = net.Pipe()
		require.ErrorContains(t, containers.StreamPortForward(ctx, pods[0].Id, 81, far), "refused")
	})
}
