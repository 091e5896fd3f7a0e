package dns

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestResolvConfIsReloaded(t *testing.T) {
	file := filepath.Join(t.TempDir(), "resolv.conf")
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{ResolvConf: file, Addr: "127.0.0.9:53"}
		require.NoError(t, cfg.complete())
		u := newUpstreams(&cfg)
		require.False(t, u.any())
		for content, want := range map[string][]string{
			"nameserver 127.0.0.2\nnameserver 127.0.0.9\n": {"127.0.0.2:53"},
			"nameserver 127.0.0.3\nnameserver 127.0.0.2\n": {"127.0.0.3:53", "127.0.0.2:53"},
			"": nil,
		} {
			require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
			time.Sleep(reloadPeriod)
			require.Equal(t, want, u.order())
		}
	})
	require.ErrorContains(t, (&Config{ResolvConf: file, Upstreams: []string{"127.0.0.2:53"}}).complete(), "at most one")
}

func TestDeadUpstreamIsProbed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const a, b = "127.0.0.2:53", "127.0.0.3:53"
		cfg := Config{Upstreams: []string{a, b}}
		require.NoError(t, cfg.complete())
		u := newUpstreams(&cfg)
		u.report(a, errors.New("timeout"))
		require.Equal(t, []string{b, a}, u.order())
		time.Sleep(probePeriod)
		require.Equal(t, []string{a, b}, u.order())
		require.Equal(t, []string{b, a}, u.order(), "one query probes")
		u.report(a, nil)
		require.Equal(t, []string{a, b}, u.order())
	})
}
