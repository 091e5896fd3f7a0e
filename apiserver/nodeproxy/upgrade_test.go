package nodeproxy_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/stream"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
)

// proxyTo starts a kubelet whose node declares features, and a server that serves /SUBRESOURCE for a pod on it.
func proxyTo(t *testing.T, kubelet http.HandlerFunc, features ...string) (*nodeproxy.Proxy, *httptest.Server) {
	back := httptest.NewServer(kubelet)
	t.Cleanup(back.Close)
	c := cluster()
	c["Node n1"].(*corev1.Node).Status.DeclaredFeatures = features
	p, err := nodeproxy.New(c, nodeproxy.Config{Dial: func(ctx context.Context, _ *corev1.Node) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", back.Listener.Addr().String())
	}})
	require.NoError(t, err)
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var status apierrors.APIStatus
		if err := p.ServeHTTP(w, r, "x", "p", r.URL.Path[1:]); errors.As(err, &status) {
			w.WriteHeader(int(status.Status().Code))
			_, _ = io.WriteString(w, status.Status().Message)
		}
	}))
	t.Cleanup(front.Close)
	return p, front
}

// fetch returns the status code and body of a response, and its header. Headers are given as names and values.
func fetch(t *testing.T, front *httptest.Server, path string, headers ...string) (string, http.Header) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, front.URL+path, nil)
	require.NoError(t, err)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := front.Client().Transport.RoundTrip(req)
	require.NoError(t, err)
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return fmt.Sprintf("%d %s", resp.StatusCode, body), resp.Header
}

func dial(t *testing.T, front *httptest.Server, path string, protocols ...string) *websocket.Conn {
	socket, _, err := websocket.Dial(t.Context(), front.URL+path, &websocket.DialOptions{HTTPClient: front.Client(), Subprotocols: protocols}) //nolint:bodyclose // the connection has it
	require.NoError(t, err)
	t.Cleanup(func() { _ = socket.CloseNow() })
	return socket
}

func next(t *testing.T, socket *websocket.Conn) string {
	_, message, err := socket.Read(t.Context())
	require.NoError(t, err)
	return string(message)
}

func TestKubeletRedirectsAreErrors(t *testing.T) {
	p, front := proxyTo(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/other" {
			t.Error("the redirect was followed")
			return
		}
		http.Redirect(w, r, "/other", http.StatusFound)
	})
	got, _ := fetch(t, front, "/log")
	require.Equal(t, `500 Get "/other": redirects forbidden`, got)
	for _, path := range []string{"/exec?command=ls&stdout=1", "/attach?stdout=1", "/portforward"} {
		for _, upgrade := range []string{"SPDY/3.1", "websocket " + stream.Protocol, "websocket SPDY/3.1+portforward.k8s.io"} {
			upgrade, protocol, _ := strings.Cut(upgrade, " ")
			got, _ := fetch(t, front, path, "Connection", "Upgrade", "Upgrade", upgrade, "Sec-WebSocket-Protocol", protocol)
			require.Equal(t, "500 invalid upgrade response: status code 302", got, "%s %s %s", path, upgrade, protocol)
		}
	}
	_, err := p.Logs(t.Context(), "x", "p", corev1.PodLogOptions{})
	require.ErrorContains(t, err, "redirects forbidden")
	require.ErrorContains(t, p.Exec(t.Context(), "x", "p", corev1.PodExecOptions{Command: []string{"ls"}}, client.Streams{}), "redirects forbidden")
}

func TestUpgradeParameters(t *testing.T) {
	_, front := proxyTo(t, func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, r.RequestURI+r.Header.Get("Authorization"))
	})
	for path, want := range map[string]string{
		"/attach?stdout=yes&stdin=False&tty=0": "404 /attach/x/p/c?output=1",
		"/portforward?ports=80&ports=81":       "404 /portForward/x/p?port=80&port=81",
	} {
		got, _ := fetch(t, front, path, "Connection", "Upgrade", "Upgrade", "SPDY/3.1", "Authorization", "Bearer secret")
		require.Equal(t, want, got)
	}
}
