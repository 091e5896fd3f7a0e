package nodeproxy_test

import (
	"context"
	"errors"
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

	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
)

// TestPortForwardInAWebSocket uses an agent that, like the Kubernetes kubelet, forwards ports only over SPDY. It responds with uppercase
// text instead of real SPDY, since the proxy only relays the bytes.
func TestPortForwardInAWebSocket(t *testing.T) {
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "SPDY/3.1" || r.Header.Get("X-Stream-Protocol-Version") != "portforward.k8s.io" || r.Header.Get("Authorization") != "" {
			http.Error(w, `query parameter "port" is required`, http.StatusBadRequest)
			return
		}
		if r.URL.Path != "/portForward/x/p" {
			http.Error(w, "no such pod", http.StatusNotFound)
			return
		}
		w.Header().Set("Connection", "Upgrade")
		w.Header().Set("Upgrade", "SPDY/3.1")
		w.WriteHeader(http.StatusSwitchingProtocols)
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer func() { _ = conn.Close() }()
		got := make([]byte, 5)
		if _, err := io.ReadFull(buffered, got); err == nil {
			_, _ = io.WriteString(conn, strings.ToUpper(string(got)))
		}
	}))
	defer agent.Close()
	p, err := nodeproxy.New(cluster(), nodeproxy.Config{Dial: func(ctx context.Context, _ *corev1.Node) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", agent.Listener.Addr().String())
	}})
	require.NoError(t, err)
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var status apierrors.APIStatus
		if err := p.ServeHTTP(w, r, "x", strings.TrimPrefix(r.URL.Path, "/"), "portforward"); errors.As(err, &status) {
			http.Error(w, status.Status().Message, int(status.Status().Code))
		}
	}))
	defer front.Close()
	options := &websocket.DialOptions{
		Subprotocols: []string{"SPDY/3.1+portforward.k8s.io"}, HTTPHeader: http.Header{"Authorization": {"Bearer secret"}},
	}
	socket, _, err := websocket.Dial(t.Context(), front.URL+"/p", options) //nolint:bodyclose // the connection has it
	require.NoError(t, err)
	require.Equal(t, "SPDY/3.1+portforward.k8s.io", socket.Subprotocol())
	conn := websocket.NetConn(t.Context(), socket, websocket.MessageBinary)
	_, err = io.WriteString(conn, "hello")
	require.NoError(t, err)
	all, err := io.ReadAll(conn)
	require.NoError(t, err, "the agent's end is the client's")
	require.Equal(t, "HELLO", string(all))

	_, resp, err := websocket.Dial(t.Context(), front.URL+"/two", options) //nolint:bodyclose // websocket has read it
	require.Error(t, err)
	require.Equal(t, http.StatusNotFound, resp.StatusCode, "an agent that refuses is heard before the connection changes")
}
