package nodebootstrap

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
)

func TestProxyThatDeliversNothingIsBypassed(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	for name, reply := range map[string]string{"closes": "", "sends an error page": "<html>unreachable</html>"} {
		t.Run(name, func(t *testing.T) {
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
					defer func() { _ = conn.Close() }()
					_, _ = io.WriteString(conn, "HTTP/1.1 200 Connection established\r\n\r\n")
					_, _ = conn.Read(make([]byte, 4096))
					_, _ = io.WriteString(conn, reply)
				}
			}))
			defer proxy.Close()
			t.Setenv("HTTPS_PROXY", proxy.URL)
			t.Setenv("https_proxy", "")
			t.Setenv("NO_PROXY", "")
			t.Setenv("no_proxy", "")
			_, err := Open(t.Context(), Config{
				Dir: t.TempDir(), Joiner: Node(&corev1.Node{}), Servers: []string{"https://cluster.invalid"}, Token: "any",
				Logger: zap.NewNop(),
				direct: func(context.Context) (net.Conn, error) { return net.Dial("tcp", server.Listener.Addr().String()) },
			})
			require.ErrorContains(t, err, "accepts no joins yet", "the server has responded")
		})
	}
}
