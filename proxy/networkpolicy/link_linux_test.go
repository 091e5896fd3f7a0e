package networkpolicy

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

// listen opens a UDP socket in a host. Zones are interface indexes, since package net caches names across namespaces.
func listen(t *testing.T, h host, address string) (conn *net.UDPConn) {
	network, local := "udp6", netip.MustParseAddrPort(address)
	if local.Addr().Is4() {
		network = "udp4"
	}
	require.NoError(t, h.enter(func() (err error) {
		conn, err = net.ListenUDP(network, net.UDPAddrFromAddrPort(local))
		return err
	}))
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	return conn
}

func zoneOf(t *testing.T, h host, name string) (zone string) {
	require.NoError(t, h.enter(func() error {
		i, err := net.InterfaceByName(name)
		if err == nil {
			zone = fmt.Sprint("%", i.Index)
		}
		return err
	}))
	return zone
}

// arrives reports whether a datagram gets through, one way. Only a denial is inferred from silence, so load causes no failure.
func arrives(from, to *net.UDPConn, address netip.AddrPort, expected bool) (bool, error) {
	tries := 3
	if expected {
		tries = 200
	}
	for range tries {
		if _, err := from.WriteToUDPAddrPort([]byte("ping"), address); err != nil {
			return false, err
		}
		if err := to.SetReadDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
			return false, err
		}
		if _, err := to.Read(make([]byte, 16)); !os.IsTimeout(err) {
			return err == nil, err
		}
	}
	return false, nil
}

// TestLinkDoesNotBypassPolicies sends to a server that listens on all addresses, by every path that avoids the addresses in the status.
func TestLinkDoesNotBypassPolicies(t *testing.T) {
	proxytest.InNamespace(t, func(t *testing.T) {
		e, node := newNode(t)
		web, db := attach(t, node, 0, 2), attach(t, node, 0, 3)
		node.run(t, "ip address add fe80::1/64 dev br0 nodad")
		web.run(t, "ip address add fe80::2/64 dev eth0 nodad")
		db.run(t, "ip address add fe80::3/64 dev eth0 nodad")
		onWeb, onDB, onNode := zoneOf(t, web, "eth0"), zoneOf(t, db, "eth0"), zoneOf(t, node, "br0")
		cp := controllertest.New(t)
		addPod(cp, "default", "web", "web", "one", 80, "10.0.0.2", "fd00::2")
		pod := addPod(cp, "default", "db", "db", "one", 80, "10.0.0.3", "fd00::3")
		run(t, e, cp.Client)

		port := 2000
		for _, isolation := range []struct{ app, types string }{{"none", "Ingress"}, {"db", "Ingress"}, {"web", "Egress"}} {
			cp.Apply(`{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny},
				spec: {podSelector: {matchLabels: {app: ` + isolation.app + `}}, policyTypes: [` + isolation.types + `]}}`)
			require.NoError(t, e.admit(t.Context(), pod))
			var probing sync.WaitGroup
			for _, path := range []struct {
				from, to            host
				source, destination string
			}{
				{web, db, "[fe80::2" + onWeb + "]", "[fe80::3" + onWeb + "]"},
				{web, db, "[fd00::2]", "[fe80::3" + onWeb + "]"},
				{web, db, "[fe80::2" + onWeb + "]", "[fd00::3]"},
				{web, db, "[fe80::2" + onWeb + "]", "[ff02::1" + onWeb + "]"},
				{web, db, "[fd00::2]", "[ff02::1" + onWeb + "]"},
				{web, db, "10.0.0.2", "10.0.0.255"},
				{web, db, "10.0.0.2", "255.255.255.255"},
				{web, db, "10.0.0.2", "224.0.0.1"},
				{node, db, "[fe80::1" + onNode + "]", "[fe80::3" + onNode + "]"},
				{node, db, "10.0.0.1", "10.0.0.255"},
				{db, node, "[fe80::3" + onDB + "]", "[fe80::1" + onDB + "]"},
			} {
				port++
				want := isolation.app == "none" || path.from.pid != web.pid
				address, all := netip.MustParseAddrPort(fmt.Sprint(path.destination, ":", port)), "[::]:"
				if address.Addr().Is4() {
					all = "0.0.0.0:"
				}
				from, to := listen(t, path.from, path.source+":0"), listen(t, path.to, fmt.Sprint(all, port))
				probing.Go(func() {
					if got, err := arrives(from, to, address, want); got != want || err != nil {
						t.Errorf("isolated: %v; %s to %s: arrived is %t, want %t; error: %v", isolation, path.source, address, got, want, err)
					}
				})
			}
			probing.Wait()
		}
	})
}
