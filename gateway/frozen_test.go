package gateway_test

import (
	"context"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/gateway"
)

// freezingConn carries nothing once it is frozen.
type freezingConn struct {
	net.Conn
	frozen *atomic.Bool
}

func (c freezingConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); !c.frozen.Load() || err != nil {
			return n, err
		}
	}
}

func (c freezingConn) Write(p []byte) (int, error) {
	if c.frozen.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (s *service) freezable() (*https.Client, *atomic.Bool) {
	k, err := s.ControlPlane().KubeconfigFor(s.t.Context(), gatewayAdmin)
	require.NoError(s.t, err)
	server, err := url.Parse(k.Server)
	require.NoError(s.t, err)
	frozen := new(atomic.Bool)
	c, err := https.New(https.Config{
		Server: "https://first", Servers: []string{"https://second"}, ServerName: server.Hostname(),
		CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := s.Dial(ctx, network, server.Host)
			if err == nil && strings.HasPrefix(address, "first") {
				conn = freezingConn{conn, frozen}
			}
			return conn, err
		},
	})
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	require.NoError(s.t, c.SetServers("https://first"))
	require.NoError(s.t, c.SetServers("https://first", "https://second"))
	return c, frozen
}

func TestARequestForASetPassesOverAFrozenMember(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.startSet(1, serving(0))
		c, frozen := s.freezable()
		f := s.frontWith(c, s.route, gateway.Config{})
		require.Contains(t, f.get("pool"), "200 ")
		s.Advance(20 * time.Second)
		frozen.Store(true)
		began := time.Now()
		require.Contains(t, f.get("pool"), "200 ")
		require.Equal(t, time.Second, time.Since(began).Truncate(time.Second))
	})
}
