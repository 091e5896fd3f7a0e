package store_test

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/store"
)

// claimedListener is in memory, but claims a TCP address.
type claimedListener struct {
	net.Listener
	ip net.IP
}

func listenerAt(ip net.IP) net.Listener { return claimedListener{Listener: memnet.Listen("a"), ip: ip} }

func (l claimedListener) Addr() net.Addr { return &net.TCPAddr{IP: l.ip, Port: 2380} }

func TestMembersOnANetworkNeedTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		noRoute := func(context.Context, string) (net.Conn, error) { return nil, errors.New("no route") }
		self, loopback := store.Peer{Name: "a", Addr: "127.0.0.1:2380"}, net.IPv4(127, 0, 0, 1)
		for name, cfg := range map[string]store.Config{
			"listener":    {Peers: []store.Peer{self}, Listener: listenerAt(net.IPv4zero), Dial: noRoute},
			"own address": {Peers: []store.Peer{{Name: "a", Addr: "192.0.2.1:2380"}}},
			"wildcard":    {Peers: []store.Peer{{Name: "a", Addr: ":0"}}},
			"peer":        {Peers: []store.Peer{self, {Name: "b", Addr: "192.0.2.2:2380"}}, Listener: listenerAt(loopback)},
			"hint":        {Peers: []store.Peer{self}, Hints: []string{"b.example:2380"}, Listener: listenerAt(loopback)},
		} {
			cfg.Name, cfg.Dir = "a", filepath.Join(os.DevNull, "store") // cannot be opened, so nothing listens or dials
			_, err := store.Open(t.Context(), cfg)
			require.ErrorIs(t, err, store.ErrConfig, name)
			require.ErrorContains(t, err, "AllowPlaintext", name)
		}

		lone := openDir(t, store.Config{Dir: t.TempDir()})
		defer lone.Close()
		require.ErrorIs(t, lone.Found(t.Context(), self.Addr, listenerAt(net.IPv4zero), noRoute, nil), store.ErrConfig)

		for _, cfg := range []store.Config{{Listener: listenerAt(loopback)}, {Listener: listenerAt(net.IPv4zero), AllowPlaintext: true}} {
			cfg.Name, cfg.Peers, cfg.Dial, cfg.Dir = "a", []store.Peer{self}, noRoute, t.TempDir()
			require.NoError(t, openDir(t, cfg).Close())
		}
	})
}
