package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

// TestControlPlanesAreLearned checks that a node configured with one control plane discovers the others, keeps running when that one stops,
// and restarts.
func TestControlPlanesAreLearned(t *testing.T) {
	proxytest.InNamespace(t, func(t *testing.T) { // so that control planes can have non-loopback addresses
		lo, err := netlink.LinkByName("lo")
		require.NoError(t, err)
		addresses := map[string]string{"a": "10.99.0.1", "b": "10.99.0.2", "c": "10.99.0.3"}
		for _, ip := range addresses {
			a, err := netlink.ParseAddr(ip + "/32")
			require.NoError(t, err)
			require.NoError(t, netlink.AddrAdd(lo, a))
		}
		clusters, stops := startMembers(t, func(name string) keelson.Config { return keelson.Config{Listen: addresses[name] + ":6443"} })
		defer func() {
			for _, stop := range stops {
				stop()
			}
		}()
		for _, c := range clusters {
			require.NoError(t, c.Ready(t.Context()))
		}
		cfg := joinable(t, clusters["a"], "rack-1")
		require.Equal(t, []string{"https://10.99.0.1:6443", "https://10.99.0.2:6443", "https://10.99.0.3:6443"}, cfg.Servers)
		cfg.Servers = cfg.Servers[:1]
		stop := joined(t, cfg)
		require.Eventually(t, func() bool {
			learned, err := os.ReadFile(filepath.Join(cfg.DataDir, "nodes", "rack-1", "pki", "servers"))
			return err == nil && len(strings.Fields(string(learned))) == 3
		}, time.Minute, 10*time.Millisecond)
		stops["a"]()
		delete(stops, "a")
		runsPod(t, clusters["b"], "rack-1", "first")
		stop()
		cfg.Token = ""
		stop = joined(t, cfg)
		runsPod(t, clusters["c"], "rack-1", "second")
		stop()
	})
}
