package netsysctl

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// parameters maps names to a value before and a value after.
type parameters map[string][2]int

func (p parameters) check(t *testing.T, change func(Dir) error) {
	t.Helper()
	dir := t.TempDir()
	for name, values := range p {
		path := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, []byte(strconv.Itoa(values[0])+"\n"), 0o644))
	}
	require.NoError(t, change(Dir(dir)))
	for name, values := range p {
		got, err := Dir(dir).get(name)
		require.NoError(t, err)
		require.Equal(t, values[1], got, name)
	}
}

func TestTuneConntrack(t *testing.T) {
	const prefix = "netfilter/nf_conntrack_"
	tune := func(cpus int) func(Dir) error { return func(d Dir) error { return d.TuneConntrack(cpus) } }
	parameters{
		prefix + "max": {8192, 131072}, prefix + "tcp_be_liberal": {0, 1},
		prefix + "tcp_timeout_established": {432000, 86400}, prefix + "tcp_timeout_close_wait": {60, 3600},
	}.check(t, tune(1))
	parameters{prefix + "max": {262144, 524288}}.check(t, tune(16))
	parameters{prefix + "max": {262144, 1048576}}.check(t, tune(256))
	parameters{prefix + "max": {4000000, 4000000}, prefix + "tcp_timeout_close_wait": {10, 10}}.check(t, tune(16))
	parameters{}.check(t, tune(1))
}

func TestEnableForwarding(t *testing.T) {
	parameters{
		"ipv4/ip_forward": {0, 0}, "ipv6/conf/all/forwarding": {0, 1},
		"ipv6/conf/eth0.7/accept_ra": {1, 2}, "ipv6/conf/eth1/accept_ra": {0, 0}, "ipv6/conf/keelson0/accept_ra": {1, 1},
	}.check(t, func(d Dir) error { return d.EnableForwarding(true, []string{"eth0.7", "eth1"}) })
	require.ErrorContains(t, Dir(t.TempDir()).EnableForwarding(false, nil), "run sysctl -w net/ipv4/ip_forward=1")
}
