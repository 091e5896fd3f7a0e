package tunnel

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
)

// survivor is a member whose two peers are frozen, and one of its 500 agents. The agent has no Standby, so it cannot be asked for a tunnel.
type survivor struct {
	hub       *Hub
	opener    *Opener
	hasLeader atomic.Bool
	opened    atomic.Int64 // the agent's connections to this member
}

func newSurvivor(t *testing.T) *survivor {
	s := &survivor{}
	s.hub = NewHub(Members{
		Self: func() string { return "a" }, Others: func() []string { return nil }, HasLeader: s.hasLeader.Load,
		Accept: func(ctx context.Context) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		},
	}, 10)
	s.hub.used <- struct{}{} // so that the periodic checks count from now
	go func() { _ = s.hub.Run(t.Context()) }()

	owner := Owner{Key: "agent", OnDemand: true, Replaced: func(context.Context) bool { return false }}
	api := newListener()
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.hub.Serve(w, r, owner) })}
	go func() { _ = server.Serve(api) }()
	t.Cleanup(func() { require.NoError(t, server.Close()) })

	s.opener = NewOpener(Agent{
		Servers: func() []string { return []string{"https://a", "https://b", "https://c"} },
		Direct:  func(string) bool { return true },
		Current: func() string { return "https://a" },
		Serving: func() bool { return true },
		Spread:  func(d time.Duration) time.Duration { return d / 2 },
		Connect: func(_ context.Context, to *url.URL) (net.Conn, error) {
			near, far := duplex.Pipe()
			if to.Host == "a" {
				s.opened.Add(1)
				api.deliver(far)
			}
			return near, nil
		},
	})
	streams, unit := NewListener(), &http.Server{}
	go s.opener.Run(t.Context(), streams)
	go func() { _ = unit.Serve(streams) }()
	t.Cleanup(func() { require.NoError(t, unit.Close()) })
	s.opener.StandbyWorks(500, time.Second)
	s.opener.StandbyFailed()
	return s
}

// The agents of a large fleet take a while to find a quorum that is back, and have spent their budget for spares during the outage.
func TestIdleTunnelsOutlastTheReturnOfTheQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSurvivor(t)
		time.Sleep(2*idleTimeout + time.Second)
		opened := s.opened.Load()

		s.hasLeader.Store(true)
		for range idleTimeout / time.Second {
			time.Sleep(time.Second)
			require.True(t, s.hub.tunnels.works("agent"))
		}
		conn, err := s.hub.Dial(t.Context(), Route{Key: "agent", ExpectTunnel: true, HasOpener: true})
		require.NoError(t, err)
		require.NoError(t, conn.Close())
		require.Equal(t, opened, s.opened.Load(), "the recovery needs no handshake for a tunnel")

		s.opener.StandbyWorks(0, 0)
		time.Sleep(idleTimeout + 2*ownerInterval)
		require.Empty(t, s.hub.tunnels.all(), "an idle tunnel still closes")
	})
}

// An outage of twice leaderInterval ends the Standby of every agent. The first here falls between two checks for idle tunnels.
func TestIdleTunnelsOutlastAShortOutage(t *testing.T) {
	for _, begins := range []time.Duration{91 * time.Second, 96 * time.Second} {
		t.Run(fmt.Sprint(begins), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSurvivor(t)
				s.hasLeader.Store(true)
				time.Sleep(begins)
				require.True(t, s.hub.tunnels.works("agent"))
				kept := s.hub.tunnels.all()

				s.hasLeader.Store(false)
				time.Sleep(2*leaderInterval + 2*time.Second)
				s.hasLeader.Store(true)
				for since := time.Second; since <= idleTimeout; since += time.Second {
					time.Sleep(time.Second)
					require.True(t, slices.Equal(kept, s.hub.tunnels.all()), "closed %v after the quorum's return", since)
				}
			})
		})
	}
}
