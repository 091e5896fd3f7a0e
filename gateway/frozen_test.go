package gateway_test

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/gateway"
)

// freezingConn carries nothing once it is frozen.
type freezingConn struct {
	net.Conn
	frozen *atomic.Bool
}

func (c freezingConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); !c.frozen.Load() || err != nil {
			return n, err
		}
	}
}

func (c freezingConn) Write(p []byte) (int, error) {
	if c.frozen.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (s *service) freezable() (*https.Client, *atomic.Bool) {
	k, err := s.ControlPlane().KubeconfigFor(s.t.Context(), gatewayAdmin)
	require.NoError(s.t, err)
	server, err := url.Parse(k.Server)
	require.NoError(s.t, err)
	frozen := new(atomic.Bool)
	c, err := https.New(https.Config{
		Server: "https://first", Servers: []string{"https://second"}, ServerName: server.Hostname(),
		CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := s.Dial(ctx, network, server.Host)
			if err == nil && strings.HasPrefix(address, "first") {
				conn = freezingConn{conn, frozen}
			}
			return conn, err
		},
	})
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c, frozen
}

func TestARequestForASetPassesOverAFrozenMember(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.startSet(1, serving(0))
		c, frozen := s.freezable()
		f := s.frontWith(c, s.route, gateway.Config{})
		require.Contains(t, f.get("pool"), "200 ")
		s.Advance(20 * time.Second)
		frozen.Store(true)
		began := time.Now()
		require.Contains(t, f.get("pool"), "200 ")
		require.Equal(t, time.Second, time.Since(began).Truncate(time.Second))
	})
}

func TestWaitingRequestsLeaveAFrozenMember(t *testing.T) {
	const startsIn = 15 * time.Second
	for _, target := range []string{"pool", "web"} {
		for name, c := range map[string]struct{ freezeAt, servedBy time.Duration }{
			"before the first read": {0, startsIn + 8*time.Second},
			"early in a wake-up":    {2 * time.Second, startsIn + 2*time.Second},
			"late in a wake-up":     {13 * time.Second, 20 * time.Second},
		} {
			t.Run(target+" "+name, func(t *testing.T) {
				inService(t, func(t *testing.T, s *service) {
					f, remote, frozen := s.sleepingBehindFreezable(startsIn)
					frozen.Store(c.freezeAt == 0)
					time.AfterFunc(c.freezeAt, func() { frozen.Store(true) })
					began := time.Now()
					require.Contains(t, f.post(target, "body"), "200 "+target)
					require.LessOrEqual(t, time.Since(began), c.servedBy)
					require.Equal(t, "https://second", remote.Server())
				})
			})
		}
	}
}

func TestALongWakeUpIsNoReasonToLeaveAMember(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		f, remote, _ := s.sleepingBehindFreezable(25 * time.Second)
		for _, target := range []string{"pool", "web"} {
			require.Contains(t, f.get(target), "200 ")
			require.Equal(t, "https://first", remote.Server())
		}
	})
}

func TestAWatchLeavesAFrozenMember(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		f, remote, frozen := s.sleepingBehindFreezable(0)
		require.Contains(t, f.get("pool"), "200 ")
		frozen.Store(true)
		s.Advance(7 * time.Second)
		require.Equal(t, "https://second", remote.Server())
	})
}

// sleepingBehindFreezable returns a gateway to a set and a unit that sleep. Its client is connected, and its route reads through that.
func (s *service) sleepingBehindFreezable(startsIn time.Duration) (*front, *https.Client, *atomic.Bool) {
	spec := serving(10 * time.Second)
	spec.StartsIn = startsIn
	s.startSet(1, spec)
	s.start("web", spec)
	s.Advance(time.Minute)
	require.Zero(s.t, s.awake())
	remote, frozen := s.freezable()
	units := client.For(remote, apps)
	_, err := units.List(s.t.Context())
	require.NoError(s.t, err)
	route := func(r *http.Request) (gateway.Target, error) {
		target, err := s.route(r)
		if err == nil && target.Unit != nil {
			target.Unit, err = units.Get(r.Context(), target.Unit.GetNamespace(), target.Unit.GetName(), client.Cached())
		}
		return target, err
	}
	wrapped := struct{ client.Client }{remote}
	return s.frontWith(wrapped, route, gateway.Config{}), remote, frozen
}

func TestRequestsOnKeptConnectionsLeaveAFrozenMember(t *testing.T) {
	for _, target := range []string{"pool", "pool?h2", "web"} {
		inService(t, func(t *testing.T, s *service) {
			s.handler = func(http.ResponseWriter, *http.Request) { time.Sleep(time.Millisecond) }
			s.startSet(1, serving(0))
			s.start("web", serving(0))
			c, frozen := s.freezable()
			f := s.frontWith(c, s.route, gateway.Config{WaitTimeout: 3 * time.Second})
			requireAll(t, 6, f.getMany(6, target), "200")
			frozen.Store(true)
			results := f.getMany(5, target)
			posted := make(chan string, 1)
			go func() { posted <- f.post(target, "") }()
			s.Advance(8 * time.Second)
			require.Len(t, results, 5, target)
			requireAll(t, 5, results, "200")
			require.Len(t, posted, 1, target)
			require.Equal(t, "502 the connection to the unit's machine has broken", <-posted)
		})
	}
}
