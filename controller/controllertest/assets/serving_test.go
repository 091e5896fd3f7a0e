package main

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store/etcdapi/transport"
)

func TestFastHTTP2OnlyOnLoopback(t *testing.T) {
	for address, fast := range map[string]bool{
		"127.0.0.1:6443": true, "127.0.0.2:6443": true, "[::1]:6443": true,
		"0.0.0.0:6443": false, "[::]:6443": false, "192.0.2.1:6443": false,
	} {
		l := advertised{at: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address))} // it has no socket
		server := &http.Server{TLSConfig: &tls.Config{}}
		require.NoError(t, new(servingFlags).configureHTTP2(server, l))
		require.Equal(t, fast, server.TLSNextProto[transport.HTTP2] != nil, address)
	}
}
