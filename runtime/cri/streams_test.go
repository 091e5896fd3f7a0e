package cri_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/kubelet/streaming"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/cri"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// withURLs is a fake with a streaming server, like containerd: it responds to Exec, Attach and PortForward with single-use URLs.
type withURLs struct {
	*runtimetest.Runtime
	server *httptest.Server
	exec   func(ctx context.Context, s kruntime.Streams) error // nil means the fake's

	schemeless bool // as cri-dockerd's

	mu    sync.Mutex
	calls []http.HandlerFunc
}

func newWithURLs(t *testing.T, fake *runtimetest.Runtime) *withURLs {
	w := &withURLs{Runtime: fake}
	w.server = httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		i, err := strconv.Atoi(r.URL.Path[1:])
		w.mu.Lock()
		var call http.HandlerFunc
		if err == nil && i < len(w.calls) {
			call, w.calls[i] = w.calls[i], nil
		}
		w.mu.Unlock()
		if call == nil {
			http.NotFound(out, r)
			return
		}
		call(out, r)
	}))
	t.Cleanup(w.server.Close)
	return w
}

func (w *withURLs) url(call http.HandlerFunc) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls = append(w.calls, call)
	url := w.server.URL + "/" + strconv.Itoa(len(w.calls)-1)
	if w.schemeless {
		return strings.TrimPrefix(url, "http:")
	}
	return url
}

func (w *withURLs) Exec(ctx context.Context, q *runtimeapi.ExecRequest) (*runtimeapi.ExecResponse, error) {
	o := streaming.Options{Stdin: q.Stdin, Stdout: q.Stdout, Stderr: q.Stderr, TTY: q.Tty}
	return &runtimeapi.ExecResponse{Url: w.url(func(out http.ResponseWriter, r *http.Request) {
		streaming.Serve(out, r, o, func(ctx context.Context, s kruntime.Streams) error {
			if w.exec != nil {
				return w.exec(ctx, s)
			}
			return w.StreamExec(ctx, q.ContainerId, q.Cmd, s)
		})
	})}, nil
}

func (w *withURLs) Attach(ctx context.Context, q *runtimeapi.AttachRequest) (*runtimeapi.AttachResponse, error) {
	answer, err := w.ContainerStatus(ctx, q.ContainerId, false)
	if err != nil {
		return nil, err
	}
	if answer.Status.State != runtimeapi.ContainerState_CONTAINER_RUNNING {
		return nil, status.Error(codes.FailedPrecondition, "not running")
	}
	o := streaming.Options{Stdin: q.Stdin, Stdout: q.Stdout, Stderr: q.Stderr, TTY: q.Tty}
	return &runtimeapi.AttachResponse{Url: w.url(func(out http.ResponseWriter, r *http.Request) {
		streaming.Serve(out, r, o, func(ctx context.Context, s kruntime.Streams) error {
			err := w.StreamAttach(ctx, q.ContainerId, s)
			if status.Code(err) == codes.FailedPrecondition {
				return nil // it has ended since
			}
			return err
		})
	})}, nil
}

func (w *withURLs) PortForward(ctx context.Context, q *runtimeapi.PortForwardRequest) (*runtimeapi.PortForwardResponse, error) {
	return &runtimeapi.PortForwardResponse{Url: w.url(func(out http.ResponseWriter, r *http.Request) {
		streaming.ServePorts(out, r, func(ctx context.Context, port int32, stream io.ReadWriteCloser) error {
			return w.StreamPortForward(ctx, q.PodSandboxId, port, stream)
		})
	})}, nil
}

// container runs a container in a fake with a streaming server, and returns a client for that runtime.
func container(t *testing.T, config runtimetest.Config) (w *withURLs, r *cri.Runtime, sandbox, id string) {
	w = newWithURLs(t, runtimetest.New(config))
	r = dial(t, serve(t, w), cri.Config{})
	pod := &runtimeapi.PodSandboxConfig{Metadata: &runtimeapi.PodSandboxMetadata{Name: "p", Namespace: "default", Uid: "u"}, LogDirectory: t.TempDir()}
	sandbox, err := r.RunPodSandbox(t.Context(), pod, "")
	require.NoError(t, err)
	id, err = r.CreateContainer(t.Context(), sandbox, &runtimeapi.ContainerConfig{
		Metadata: &runtimeapi.ContainerMetadata{Name: "c"}, Image: &runtimeapi.ImageSpec{Image: "example.com/app:1"}, Command: []string{"sleep", "1000"}, LogPath: "c.log",
	}, pod)
	require.NoError(t, err)
	require.NoError(t, r.StartContainer(t.Context(), id))
	return w, r, sandbox, id
}

func TestStreamsOfACommand(t *testing.T) {
	w, r, _, id := container(t, runtimetest.Config{})
	long := bytes.Repeat([]byte("0123456789abcde\n"), 200_000)
	w.exec = func(_ context.Context, s kruntime.Streams) error { // cat, which fails at the end
		_, err := io.Copy(s.Stdout, s.Stdin)
		_, _ = io.WriteString(s.Stderr, "done")
		return errors.Join(err, &kruntime.ExitError{Code: 7})
	}
	var out, errs bytes.Buffer
	err := r.StreamExec(t.Context(), id, []string{"cat"}, kruntime.Streams{Stdin: bytes.NewReader(long), Stdout: &out, Stderr: &errs})
	var exit *kruntime.ExitError
	require.ErrorAs(t, err, &exit)
	require.Equal(t, 7, exit.Code)
	require.True(t, bytes.Equal(long, out.Bytes()), "%d of %d bytes came back", out.Len(), len(long))
	require.Equal(t, "done", errs.String())

	// With a terminal, its sizes arrive in order, and the command may exit while its input stays open.
	w.exec = func(ctx context.Context, s kruntime.Streams) error {
		for range 2 {
			size, err := s.Resize(ctx)
			if err != nil {
				return err
			}
			_, _ = io.WriteString(s.Stdout, strconv.Itoa(int(size.Width))+"x"+strconv.Itoa(int(size.Height))+"\n")
		}
		return nil
	}
	stdin, typing := io.Pipe()
	defer typing.Close()
	lines, screen := io.Pipe()
	sizes := make(chan kruntime.TerminalSize, 1)
	sizes <- kruntime.TerminalSize{Width: 80, Height: 24}
	ended := make(chan error, 1)
	go func() {
		ended <- r.StreamExec(t.Context(), id, []string{"sh"}, kruntime.Streams{Stdin: stdin, Stdout: screen, TTY: true, Resize: func(ctx context.Context) (kruntime.TerminalSize, error) {
			select {
			case s := <-sizes:
				return s, nil
			case <-ctx.Done():
				return kruntime.TerminalSize{}, ctx.Err()
			}
		}})
	}()
	text := make([]byte, 6)
	_, err = io.ReadFull(lines, text)
	require.NoError(t, err)
	require.Equal(t, "80x24\n", string(text))
	sizes <- kruntime.TerminalSize{Width: 132, Height: 50}
	text = make([]byte, 7)
	_, err = io.ReadFull(lines, text)
	require.NoError(t, err)
	require.Equal(t, "132x50\n", string(text))
	require.NoError(t, <-ended)
}

func TestStreamsThatBreak(t *testing.T) {
	w, r, _, id := container(t, runtimetest.Config{})
	var out strings.Builder
	w.exec = func(ctx context.Context, s kruntime.Streams) error { return errors.New("no such file: sh") }
	err := r.StreamExec(t.Context(), id, []string{"sh"}, kruntime.Streams{Stdout: &out})
	require.ErrorContains(t, err, "no such file: sh")

	w.exec = func(ctx context.Context, s kruntime.Streams) error { <-ctx.Done(); return ctx.Err() }
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- r.StreamExec(ctx, id, []string{"sh"}, kruntime.Streams{Stdout: &out}) }()
	cancel()
	require.Equal(t, codes.Canceled, status.Code(<-ended))

	w.exec = func(_ context.Context, s kruntime.Streams) error {
		_, err := io.Copy(s.Stdout, strings.NewReader(strings.Repeat("x", 1<<20)))
		return err
	}
	closed, writer := io.Pipe()
	closed.Close()
	err = r.StreamExec(t.Context(), id, []string{"sh"}, kruntime.Streams{Stdout: writer})
	require.Equal(t, codes.Canceled, status.Code(err), "%v", err)

	w.server.Close()
	err = r.StreamExec(t.Context(), id, []string{"sh"}, kruntime.Streams{Stdout: &out})
	require.Equal(t, codes.Unavailable, status.Code(err))
	require.ErrorContains(t, err, "streaming server")
}

func TestForwardedPorts(t *testing.T) {
	_, r, sandbox, _ := container(t, runtimetest.Config{Forward: func(_ context.Context, _ string, port int32, stream io.ReadWriteCloser) error {
		if port != 80 {
			return errors.New("connection refused")
		}
		data, err := io.ReadAll(stream) // until the client has closed its half
		if err == nil {
			_, err = stream.Write(bytes.ToUpper(data))
		}
		return err
	}})
	ours, theirs := connected(t)
	ended := make(chan error, 1)
	go func() { ended <- r.StreamPortForward(t.Context(), sandbox, 80, theirs) }()
	_, err := ours.Write([]byte("hello"))
	require.NoError(t, err)
	require.NoError(t, ours.CloseWrite())
	answer, err := io.ReadAll(ours)
	require.NoError(t, err)
	require.Equal(t, "HELLO", string(answer))
	require.NoError(t, <-ended)

	_, theirs = connected(t)
	require.ErrorContains(t, r.StreamPortForward(t.Context(), sandbox, 81, theirs), "connection refused")
	_, theirs = connected(t)
	require.Equal(t, codes.InvalidArgument, status.Code(r.StreamPortForward(t.Context(), sandbox, 0, theirs)))
}

// connected is a connection's two ends.
func connected(t *testing.T) (a, b *net.TCPConn) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	near, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	far, err := listener.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { near.Close(); far.Close() })
	return near.(*net.TCPConn), far.(*net.TCPConn)
}

func TestStreamingURLWithoutAScheme(t *testing.T) {
	w, r, _, id := container(t, runtimetest.Config{})
	w.schemeless = true
	w.exec = func(_ context.Context, s kruntime.Streams) error {
		_, err := io.WriteString(s.Stdout, "hello")
		return err
	}
	var out bytes.Buffer
	require.NoError(t, r.StreamExec(t.Context(), id, []string{"greet"}, kruntime.Streams{Stdout: &out}))
	require.Equal(t, "hello", out.String())
}
