package sets_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// claimMembers are three members and an agent, on a network in memory.
type claimMembers struct {
	planes []*controlplane.ControlPlane
	stops  []func()
}

func startClaimMembers(t *testing.T) *claimMembers {
	m, listeners := &claimMembers{}, map[string]*memnet.Listener{}
	addresses := []string{"a:6443", "b:6443", "c:6443"}
	for _, address := range addresses {
		listeners[address] = memnet.Listen(address)
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		return listeners[address].DialContext(ctx, network, address)
	}
	run := func(run func(context.Context) error) {
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error, 1)
		go func() { done <- run(ctx) }()
		stop := sync.OnceFunc(func() {
			cancel()
			require.NoError(t, <-done)
		})
		m.stops = append(m.stops, stop)
		t.Cleanup(stop)
	}
	join := controlplane.JoinConfig{Dial: dial}
	for _, address := range addresses {
		cfg := config()
		cfg.DataDir, cfg.Listener, cfg.Join = t.TempDir(), listeners[address], join
		plane, err := controlplane.New(cfg)
		require.NoError(t, err)
		run(plane.Run)
		require.NoError(t, plane.Ready(t.Context()))
		m.planes = append(m.planes, plane)
		join.Servers, join.Name = append(join.Servers, plane.URL()), fmt.Sprint("m", len(m.planes))
		join.CAHash, err = plane.CAHash(t.Context())
		require.NoError(t, err)
		join.Token, err = plane.MemberToken(t.Context(), time.Hour)
		require.NoError(t, err)
	}
	token, err := m.planes[0].AgentToken(t.Context(), hosts.Kind(), time.Hour)
	require.NoError(t, err)
	h := hosts.New()
	h.Name, h.Spec.Offer.Resources = "h", agent.Resources{"slots": 100}
	a, err := agent.Join(t.Context(), agent.Config{
		Servers: join.Servers, CAHash: join.CAHash, Token: token, DataDir: t.TempDir(), Dial: dial, Kind: hosts.Kind(), Object: h,
		Runners: []agent.AnyRunner{agent.Runner[*server]{Kind: servers, Run: runServer}},
	})
	require.NoError(t, err)
	run(func(ctx context.Context) error { return errors.Join(a.Run(ctx), a.Close()) })
	return m
}

// There are as many units as claims, and each claim is sent to every member at once, so a claim that got two units would starve another.
func TestClaimsOnThreeMembersAcrossAFailover(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const claims = 24
		m := startClaimMembers(t)
		_, err := client.For(m.planes[0].Client(), sets).Create(t.Context(), newSet(setSpec{Replicas: new(int32(claims))}))
		require.NoError(t, err)
		time.Sleep(10 * time.Second)

		var got [claims][3]string
		var running sync.WaitGroup
		for id := range claims {
			for first := range m.planes {
				running.Go(func() {
					if id == claims/2 && first == 0 {
						m.stops[0]() // the leader
					} else if id > claims*3/4 {
						time.Sleep(time.Duration(id) * 10 * time.Millisecond)
					}
					for try := first; got[id][first] == "" && try < 30; try++ {
						ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
						if unit, err := claimWith(ctx, m.planes[try%3].Client(), fmt.Sprint(id), time.Second, nil); err == nil {
							got[id][first] = unit.Name
						} else {
							time.Sleep(time.Second)
						}
						cancel()
					}
				})
			}
		}
		running.Wait()
		owners := map[string]int{}
		for id, names := range got {
			require.NotEmpty(t, names[0], id)
			require.Equal(t, [3]string{names[0], names[0], names[0]}, names)
			owners[names[0]] = id
		}
		require.Len(t, owners, claims)
	})
}
