package nodebootstrap

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
)

// The proxy of this test responds itself, so nothing connects to the server.
func TestHTTPSProxy(t *testing.T) {
	const server = "cluster.invalid:6443"
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Host != server || r.Header.Get("Proxy-Authorization") != "Basic bWU6c2VjcmV0" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			defer func() { _ = conn.Close() }()
			_, _ = io.WriteString(conn, "HTTP/1.1 200 Connection established\r\n\r\n")
			_, _ = io.CopyN(conn, conn, 4)
		}
	}))
	defer proxy.Close()
	t.Setenv("NO_PROXY", "10.0.0.0/8")
	t.Setenv("HTTPS_PROXY", "http://me:secret@"+proxy.Listener.Addr().String())
	t.Setenv("no_proxy", "")
	t.Setenv("https_proxy", "")
	cfg := Config{Dir: t.TempDir(), Joiner: Node(&corev1.Node{}), Servers: []string{"https://" + server}, Token: "any", Logger: zap.NewNop()}
	cfg.direct = func(context.Context) (net.Conn, error) { return nil, errors.New("no route") }

	conn, err := (&Identity{cfg: cfg}).Dial(t.Context(), "tcp", server)
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	_, err = io.WriteString(conn, "ping")
	require.NoError(t, err)
	echo, err := io.ReadAll(conn)
	require.NoError(t, err)
	require.Equal(t, "ping", string(echo))

	via, err := proxyFor("10.1.2.3:6443")
	require.NoError(t, err)
	require.Nil(t, via)

	t.Setenv("HTTPS_PROXY", "http://me:mistyped@"+proxy.Listener.Addr().String())
	_, err = Open(t.Context(), cfg)
	require.ErrorContains(t, err, "407 Proxy Authentication Required", "CA discovery uses it")
	require.NotContains(t, err.Error(), "mistyped")

	t.Setenv("HTTPS_PROXY", "ftp://"+proxy.Listener.Addr().String())
	_, err = Open(t.Context(), cfg)
	require.ErrorContains(t, err, "want http, https or socks5")

	want := &net.TCPConn{}
	cfg.direct = func(context.Context) (net.Conn, error) { return want, nil }
	got, err := (&Identity{cfg: cfg}).Dial(t.Context(), "tcp", server)
	require.NoError(t, err)
	require.Same(t, want, got, "a proxy that fails is bypassed")
}

func TestConfiguredServersComeFirst(t *testing.T) {
	for _, name := range []string{"a", "b", "c", "d"} {
		id := &Identity{cfg: Config{Joiner: Joiner{Name: name}, Servers: []string{"one", "two"}}}
		all := id.ordered([]string{"x", "y", "z"})
		require.ElementsMatch(t, id.cfg.Servers, all[:2])
		require.ElementsMatch(t, []string{"x", "y", "z"}, all[2:])
	}
}
