package main

import (
	"net/netip"
	"testing"

	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

func TestForwarder(t *testing.T) {
	loopback := func(int) netip.Addr { return netip.MustParseAddr("127.0.0.1") }
	proxytest.Run(t, proxytest.Harness{
		New: func(*testing.T) proxy.Dataplane { return newForwarder() },
		VIP: loopback, Backend: loopback,
		NoUDP: true, NoAffinity: true, NoExternal: true, Normalizes: true,
	})
}
