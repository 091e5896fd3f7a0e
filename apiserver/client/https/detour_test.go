package https_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestErrorNamesTheServerThatResponded(t *testing.T) {
	balancer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "no quorum", http.StatusServiceUnavailable)
	}))
	defer balancer.Close()
	address := balancer.Listener.Addr().String()
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	c, err := https.New(https.Config{Server: "http://127.0.0.2:1", Servers: []string{"http://127.0.0.3:1"}, Dial: dial})
	require.NoError(t, err)
	defer c.Close()
	_, err = client.For(c, kind.Namespace).Get(t.Context(), "", "default")
	require.ErrorContains(t, err, address+" (dialed in place of 127.0.0.3:1): ")
}
