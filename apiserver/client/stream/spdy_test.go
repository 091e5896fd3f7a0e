package stream_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/stream"
	"github.com/keelson-dev/keelson/kubelet/streaming"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// kubelet behaves like the Kubernetes kubelet's server: it rejects v5 over WebSockets without explanation, and speaks SPDY. It runs cat,
// which exits with code 3 if there is a Stderr, and reports whether it has a terminal.
func kubelet(t *testing.T) func(corev1.PodExecOptions, client.Streams) error {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Authorization") != "Bearer secret":
			http.Error(w, "who are you", http.StatusForbidden)
			return
		case r.URL.Query().Get("container") == "gone":
			http.Error(w, "container not found", http.StatusNotFound)
			return
		case streaming.IsWebSocket(r):
			w.WriteHeader(http.StatusForbidden)
			return
		}
		o, err := streaming.ParseOptions(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		streaming.Serve(w, r, o, func(_ context.Context, s kruntime.Streams) error {
			if s.Stdin != nil {
				if _, err := io.Copy(s.Stdout, s.Stdin); err != nil {
					return err
				}
			}
			_, _ = fmt.Fprintf(s.Stdout, "tty=%v", s.TTY)
			if s.Stderr != nil {
				_, _ = io.WriteString(s.Stderr, "oops")
				return &kruntime.ExitError{Code: 3}
			}
			return nil
		})
	}))
	t.Cleanup(server.Close)
	return func(o corev1.PodExecOptions, s client.Streams) error {
		u, err := url.Parse(server.URL)
		require.NoError(t, err)
		u.RawQuery = stream.ExecQuery(o, s).Encode()
		return stream.Exec(t.Context(), server.Client(), u, http.Header{"Authorization": {"Bearer secret"}}, s)
	}
}

func TestNodesOfKubernetes(t *testing.T) {
	exec := kubelet(t)
	var out, fail bytes.Buffer
	archive := bytes.Repeat([]byte("0123456789abcdef"), 1<<16)
	require.NoError(t, exec(corev1.PodExecOptions{}, client.Streams{Stdin: bytes.NewReader(archive), Stdout: &out}))
	require.Equal(t, string(archive)+"tty=false", out.String())

	out.Reset()
	var code *client.ExitError
	require.ErrorAs(t, exec(corev1.PodExecOptions{}, client.Streams{Stdout: &out, Stderr: &fail}), &code)
	require.Equal(t, 3, code.Code)
	require.Equal(t, "tty=false oops", out.String()+" "+fail.String())

	out.Reset()
	require.NoError(t, exec(corev1.PodExecOptions{TTY: true}, client.Streams{Stdin: strings.NewReader("ls "), Stdout: &out, Stderr: &fail}))
	require.Equal(t, "ls tty=true", out.String())

	r, w := io.Pipe()
	require.NoError(t, r.Close())
	require.ErrorIs(t, exec(corev1.PodExecOptions{}, client.Streams{Stdout: w}), io.ErrClosedPipe)
	err := exec(corev1.PodExecOptions{Container: "gone"}, client.Streams{Stdout: &out})
	require.True(t, apierrors.IsNotFound(err), "%v", err)
}

// TestForbidden checks the error for a caller that may not exec, with each protocol.
func TestForbidden(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { http.Error(w, "who are you", http.StatusForbidden) }))
	defer server.Close()
	u, err := url.Parse(server.URL)
	require.NoError(t, err)
	err = stream.Exec(t.Context(), server.Client(), u, nil, client.Streams{Stdout: io.Discard})
	require.True(t, apierrors.IsForbidden(err), "%v", err)
	require.EqualError(t, err, "who are you")
}
