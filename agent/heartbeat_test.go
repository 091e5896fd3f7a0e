package agent_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

type countedConn struct {
	net.Conn
	closed func()
}

func (c countedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

// wrapConnections passes each of an agent's connections through wrap.
func wrapConnections(wrap func(net.Conn) net.Conn) func(*agent.Config) {
	return func(cfg *agent.Config) {
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return wrap(conn), nil
		}
	}
}

// countConnections keeps the number of an agent's connections in open.
func countConnections(open *atomic.Int32) func(*agent.Config) {
	return wrapConnections(func(conn net.Conn) net.Conn {
		open.Add(1)
		return countedConn{conn, sync.OnceFunc(func() { open.Add(-1) })}
	})
}

func TestAnIdleAgentHasOneConnectionAndSendsNoRequests(t *testing.T) {
	testenv.Long(t)
	var requests, open atomic.Int32
	count := authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
		if strings.HasPrefix(a.User.Name, "system:agent:") && a.Verb != "watch" {
			requests.Add(1)
		}
		return authz.Decision{}, nil
	})
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", countConnections(&open))
		f.submit("j", exclusive())
		require.NotZero(t, requests.Swap(0))
		pass(5 * time.Minute)
		require.Zero(t, requests.Load())
		require.EqualValues(t, 1, open.Load())

		for range 2 {
			start := time.Now()
			require.Equal(t, "begin\n", f.output(nil))
			require.Zero(t, time.Since(start), "the request does not wait for a heartbeat")
			require.EqualValues(t, 2, open.Load())
			pass(76 * time.Second)
			require.EqualValues(t, 1, open.Load())
		}
		pass(time.Hour) // by then the dialog has been replaced
		f.expect("+j@a")
	}, func(cfg *controlplane.Config) { cfg.Authorizers = []authz.Authorizer{count} })
}

func TestAQuietStreamKeepsItsTunnel(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 3, (*site).byMemberConfig)
		s.joinFromNAT("a", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = http.NewResponseController(w).Flush()
			<-time.After(3 * time.Minute)
			_, _ = io.WriteString(w, "at last")
		}))
		s.backend.Store(1) // so the request, the heartbeats and the tunnel are on three members
		text, err := s.log("a")
		require.NoError(t, err)
		require.Equal(t, "at last", text)
	})
}

func TestAnAgentOutlastsADroppedConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 1, nil)
		s.joinFromNAT("a", nil)
		before := s.machine("a").ResourceVersion
		for i := range 10 {
			s.epoch.Add(1)
			pass(time.Minute + time.Duration(i)*time.Second)
			s.requireLog("a", 0)
			require.Equal(t, before, s.machine("a").ResourceVersion, i)
		}
	})
}

// joinFleet starts agents that run no units, and returns their names.
func joinFleet(t *testing.T, f *fleet, size int) []string {
	t.Helper()
	var names []string
	for i := range size {
		m := machines.New()
		m.Name = fmt.Sprint("m", i)
		names = append(names, m.Name)
		cfg := agent.Config{
			Servers: []string{"https://" + apiAddress}, CAHash: f.hash, Token: f.token, DataDir: t.TempDir(), Dial: f.dialer(m.Name),
			Kind: machines.Kind(), Object: m,
		}
		background(t, func(ctx context.Context) error {
			a, err := agent.Join(ctx, cfg)
			if err != nil {
				return err
			}
			defer func() { _ = a.Close() }()
			return a.Run(ctx)
		})
		pass(3 * time.Millisecond)
	}
	pass(2 * time.Second)
	return names
}

// slowConn delays what it has received.
type slowConn struct {
	net.Conn
	delay *atomic.Int64 // of the next read
}

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	<-time.After(time.Duration(c.delay.Swap(0)))
	return n, err
}

func TestALargeFleetWaitsLongerForSlowHeartbeats(t *testing.T) {
	testenv.Long(t)
	var dialogs, delay atomic.Int64
	count := authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
		if a.Name == "slow" && a.Subresource == agentapi.HeartbeatSubresource {
			dialogs.Add(1)
		}
		return authz.Decision{}, nil
	})
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("slow", wrapConnections(func(conn net.Conn) net.Conn { return slowConn{conn, &delay} }))
		repetitions := func() int64 {
			pass(6 * time.Second)
			dialogs.Store(0)
			delay.Store(int64(5250 * time.Millisecond))
			pass(14 * time.Second)
			require.Zero(t, delay.Load())
			return dialogs.Load()
		}
		require.NotZero(t, repetitions())
		joinFleet(t, f.fleet, 250) // these agents wait for 5.5 s instead of 5 s
		require.Zero(t, repetitions())
		f.submit("j", exclusive())
		require.NotZero(t, repetitions())
		f.expect("+j@slow")
	}, func(cfg *controlplane.Config) {
		cfg.DataDir = ""
		cfg.Agents[0].Timeout = 20 * time.Second
		cfg.Authorizers = []authz.Authorizer{count}
	})
}

func TestALargeFleetKeepsTimeToTryAnotherMember(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 3, func(s *site, i int, cfg *controlplane.Config) {
			s.byMemberConfig(i, cfg)
			cfg.Agents[0].Timeout = 10 * time.Second
		})
		var connections, delay atomic.Int64
		cfg := s.agentConfig("slow", t.TempDir(), s.token)
		wrapConnections(func(conn net.Conn) net.Conn {
			connections.Add(1)
			return slowConn{conn, &delay}
		})(&cfg)
		s.run(cfg)
		joinFleet(t, s.fleet, 250) // these agents would wait for 5.5 s if there were only one member
		pass(3 * time.Second)
		before := s.machine("slow").ResourceVersion

		connections.Store(0)
		delay.Store(int64(5250 * time.Millisecond))
		pass(14 * time.Second)
		require.NotZero(t, connections.Load(), "the agent has moved to another member")
		require.Equal(t, before, s.machine("slow").ResourceVersion, "it was never lost")
	})
}

func TestASlowlyReturningFleetLosesOnlyItsAbsentAgents(t *testing.T) {
	testenv.Long(t)
	const size, short = 700, 8 * time.Second
	inFarm(t, func(t *testing.T, f *farm) {
		names := joinFleet(t, f.fleet, size)
		ready := func() (n int) {
			page, err := client.For(f.cp.Client(), machines).List(t.Context())
			require.NoError(t, err)
			for _, m := range page.Items {
				if agent.Ready(m) {
					n++
				}
			}
			return n
		}
		require.Equal(t, size, ready())

		f.setCut(true, names...)
		for _, name := range names[1:] { // this takes longer than the timeout
			f.setCut(false, name)
			pass(14 * time.Millisecond)
		}
		require.Equal(t, size, ready())
		pass(2 * short)
		require.Equal(t, size-1, ready())
	}, func(cfg *controlplane.Config) { cfg.DataDir, cfg.Agents[0].Timeout = "", short })
}
