package outages

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// meter is the link of an agent. It counts TLS records in both directions.
type meter struct {
	bytes, records atomic.Int64
	drops          atomic.Int64 // each silences the present connections permanently, as a NAT does that restarts
}

type meteredConn struct {
	net.Conn
	meter          *meter
	drops          int64
	sent, received []byte // of incomplete records
}

func (c *meteredConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || c.drops == c.meter.drops.Load() {
			c.received = c.meter.count(append(c.received, p[:n]...))
			return n, err
		}
	}
}

func (c *meteredConn) Write(p []byte) (int, error) {
	if c.drops != c.meter.drops.Load() {
		return len(p), nil
	}
	c.sent = c.meter.count(append(c.sent, p...))
	return c.Conn.Write(p)
}

func (m *meter) count(data []byte) (rest []byte) {
	const header = 5
	for len(data) >= header {
		size := header + int(data[3])<<8 + int(data[4])
		if size > len(data) {
			break
		}
		m.records.Add(1)
		m.bytes.Add(int64(size))
		data = data[size:]
	}
	return data
}

func configWithTimeout(timeout time.Duration) controlplane.Config {
	units := agent.Units[*app]{Kind: apps, Needs: func(a *app) agent.Needs { return a.Spec }}
	return controlplane.Config{
		Kinds:  []*kind.Kind{apps.Kind(), machines.Kind()},
		Agents: []controlplane.Agents{{Kind: machines.Kind(), Runs: []agent.AnyUnits{units}, Timeout: timeout}},
	}
}

// newSingleSite starts a site whose only member is x.
func newSingleSite(t *testing.T, cfg controlplane.Config, wrap func(net.Listener) net.Listener) *Site {
	s := &Site{network: newNetwork(), t: t, X: &Member{Address: "192.0.2.1:6443"}}
	cfg.Listener = wrap(s.listen("x", s.X.Address))
	var err error
	s.X.ControlPlane, err = controlplane.New(cfg)
	require.NoError(t, err)
	s.background(s.X.Run)
	return s
}

// onMeteredLink is inService with a timeout and an interval of pings.
func onMeteredLink(t *testing.T, timeout, ping time.Duration, test func(*testing.T, *service, *meter)) {
	testenv.Long(t)
	t.Run(timeout.String()+","+ping.String(), func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &service{Site: NewSite(t, configWithTimeout(timeout))}
			test(t, s, s.addMeteredAgent(ping))
		})
	})
}

// addMeteredAgent adds the agent a, with the Exclusive unit web.
func (s *service) addMeteredAgent(ping time.Duration) *meter {
	link, machine := new(meter), machines.New()
	machine.Name = "a"
	s.AddAgent(agent.Config{
		Kind: machines.Kind(), Object: machine, Runners: []agent.AnyRunner{agent.Runner[*app]{Kind: apps, Run: serveEchoes}},
		Servers: []string{"https://" + s.X.Address}, PingInterval: ping,
		Dial: func(ctx context.Context, _, address string) (net.Conn, error) {
			conn, err := s.dial(ctx, "a", address)
			if err != nil {
				return nil, err
			}
			return &meteredConn{Conn: conn, meter: link, drops: link.drops.Load()}, nil
		},
	})
	time.Sleep(time.Second)
	s.run("web", agent.Needs{Policy: agent.Policy{OnLost: agent.Exclusive}})
	return link
}

func TestAnIdleAgentIsQuiet(t *testing.T) {
	for _, c := range []struct {
		timeout, ping, while time.Duration
		records, bytes       float64 // a minute
	}{
		{0, 0, time.Minute, 90, 6500},
		{10 * time.Minute, 0, 150 * time.Second, 16, 800},
		{10 * time.Minute, 3 * time.Minute, 9 * time.Minute, 1.5, 250},
	} {
		onMeteredLink(t, c.timeout, c.ping, func(t *testing.T, s *service, link *meter) {
			if c.ping > 0 {
				time.Sleep(100 * time.Second) // for the first connection to close
			}
			link.records.Store(0)
			link.bytes.Store(0)
			time.Sleep(c.while)
			records, bytes := float64(link.records.Load())/c.while.Minutes(), float64(link.bytes.Load())/c.while.Minutes()
			t.Logf("%.1f records and %.0f bytes a minute", records, bytes)
			require.LessOrEqual(t, records, c.records)
			require.LessOrEqual(t, bytes, c.bytes)
			require.Greater(t, records, c.records/2, "NATs and the detection of faults need these")
			require.Equal(t, 1, s.Connections("a"))

			s.run("next", agent.Needs{})
			s.connect(s.Z.Client(), "next").Reset()
		})
	}
}

// With a single member, only a ping makes the agent give up a connection.
func TestADroppedConnectionIsReplacedWithinTheTimeout(t *testing.T) {
	testenv.Long(t)
	for _, timeout := range []time.Duration{12 * time.Second, 20 * time.Second, 40 * time.Second, time.Minute} {
		t.Run(timeout.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &service{Site: newSingleSite(t, configWithTimeout(timeout), func(l net.Listener) net.Listener { return l })}
				link := s.addMeteredAgent(time.Hour)
				for i := range time.Duration(8) { // at different times between two heartbeats
					link.drops.Add(1)
					time.Sleep(2*timeout + i*timeout/32)
				}
				s.requireFirstRun("web")
			})
		})
	}
}

func TestADroppedConnectionIsReplacedWhileTheOtherMembersAreSilent(t *testing.T) {
	for _, timeout := range []time.Duration{40 * time.Second, time.Minute} {
		onMeteredLink(t, timeout, time.Hour, func(_ *testing.T, s *service, link *meter) {
			s.Silence(func(a, b string) bool { return a == "a" && b != "x" })
			link.drops.Add(1)
			time.Sleep(timeout + 5*time.Second)
			s.requireFirstRun("web")
		})
	}
}

// requireFirstRun checks that a unit runs, and has never been restarted.
func (s *service) requireFirstRun(name string) {
	s.t.Helper()
	unit, err := client.For(s.X.Client(), apps).Get(s.t.Context(), "default", name)
	require.NoError(s.t, err)
	require.Equal(s.t, agent.Running, unit.Status.Phase)
	require.EqualValues(s.t, 1, unit.Status.Starts)
}

func TestAQuietAgentLearnsAtOnceThatItsMemberIsCutOff(t *testing.T) {
	onMeteredLink(t, time.Hour, time.Hour, func(_ *testing.T, s *service, _ *meter) {
		s.Isolate("x")
		s.requireServed(s.Z.Client(), 10*time.Second, 5*time.Second)
	})
}

func TestAQuietAgentFollowsARotation(t *testing.T) {
	onMeteredLink(t, time.Hour, time.Hour, func(t *testing.T, s *service, _ *meter) {
		rotate := func(step string) error { return s.Y.RotateCA(t.Context(), controlplane.CARotation{Step: step}) }
		require.NoError(t, rotate("trust"))
		require.NoError(t, rotate("issue"))
		require.ErrorContains(t, rotate("retire"), "still depend on the old CA")
		s.connect(s.Y.Client(), "web").Reset()
		time.Sleep(30 * time.Second)
		require.NoError(t, rotate("retire"))
		time.Sleep(10 * time.Second)
		s.run("next", agent.Needs{})
		s.connect(s.Z.Client(), "next").Reset()
	})
}

// probedListener records the period of keep-alives that is set on its connections.
type probedListener struct {
	net.Listener
	period atomic.Int64
}

type probedConn struct {
	net.Conn
	listener *probedListener
}

func (l *probedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &probedConn{conn, l}, nil
}

func (c *probedConn) SetKeepAlivePeriod(d time.Duration) error {
	c.listener.period.Store(int64(d))
	return nil
}

func TestAMemberSendsNoKeepAlivesBetweenHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 10 * time.Minute
		l := new(probedListener)
		s := &service{Site: newSingleSite(t, configWithTimeout(timeout), func(inner net.Listener) net.Listener {
			l.Listener = inner
			return l
		})}
		s.addAgent(direct)
		require.Greater(t, time.Duration(l.period.Load()), timeout/4)
	})
}
