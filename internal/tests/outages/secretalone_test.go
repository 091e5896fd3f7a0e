package outages

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controlplane"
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

// z has once been started with an empty directory and only its own address.
func TestSecretServesNoSecondClusterBesideTheFirst(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.mayDisagree = true
		d.up("x", "y", "z")
		d.wipe("z")
		require.NoError(t, d.start("z", listing("z")).ready())
		d.stop("z")
		require.ErrorContains(t, d.start("z").ready(), "another cluster is at x:6443 and y:6443")

		// If the others are down at its start, it finds out later, and agents pass it by.
		d.stop("z", "x", "y")
		d.up("z")
		d.up("x", "y")
		time.Sleep(61 * time.Second)
		require.ErrorContains(t, d.running["z"].Health(), "second cluster: another cluster is at x:6443 and y:6443")
		require.NotContains(t, fmt.Sprint(d.running["x"].Health()), "another cluster")
		d.hosts = []string{"z", "x", "y"}
		d.worker("a", d.credential(d.secret))
		d.awaitWorker("x", "a")
	})
}

func TestSecretThatDiffersAfterARestartFailsHealth(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.mayDisagree = true
		d.up("x", "y", "z")
		d.stop("z")
		z := d.start("z", func(j *controlplane.JoinConfig) { j.Secret = controlplane.NewSecret() })
		require.NoError(t, z.ready())
		time.Sleep(61 * time.Second)
		require.ErrorContains(t, z.Health(), "x:6443 and y:6443 have another secret")
		require.NoError(t, d.running["x"].Health())
	})
}

// A rollout that waits for the probe would otherwise stop the next member while this one has no vote.
func TestSecretHealthFailsUntilAMemberVotes(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.up("x", "y", "z")
		d.wipe("z")
		z := d.start("z")
		require.Eventually(t, func() bool { return z.Health() == nil }, time.Minute, 10*time.Millisecond)
		d.requireOneCluster()
	})
}
