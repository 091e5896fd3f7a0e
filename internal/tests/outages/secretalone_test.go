package outages

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/membership"
)

// Each replica lists only a name that resolves to all of them in turn, and first to itself.
func TestSecretRejectsASharedAddress(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		roundRobin := func(hosts ...string) func(*controlplane.JoinConfig) {
			var turn atomic.Int32
			return func(j *controlplane.JoinConfig) {
				j.Servers = urls("all")
				j.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
					return d.dial(ctx, hosts[0], hosts[int(turn.Add(1)-1)%len(hosts)]+":6443")
				}
			}
		}
		require.NoError(t, d.start("x", roundRobin("x", "y", "z")).ready())
		require.Zero(t, d.logs.FilterMessage("cannot start yet").Len())

		const want = "all:6443 also leads to another control plane"
		require.ErrorContains(t, d.start("y", roundRobin("y", "z", "x")).ready(), want)
		withAddress := func(j *controlplane.JoinConfig) { j.Address = "all:6443" }
		require.ErrorContains(t, d.start("z", roundRobin("z", "x", "y"), withAddress).ready(), want)
	})
}

func TestSecretReportsAMemberThatListsOnlyItself(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.hosts = []string{"x", "y"}
		require.NoError(t, d.start("x", listing("x")).ready())
		d.up("y")

		s, err := d.running["y"].Store(t.Context())
		require.NoError(t, err)
		require.Equal(t, []string{d.requireOneCluster()["x"]}, membership.Founders(t.Context(), s))
	})
}
