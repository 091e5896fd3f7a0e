package outages

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/store"
)

// Site has the members x, y and z.
type Site struct {
	*network
	X, Y, Z *Member
	t       *testing.T
	cfg     controlplane.Config

	AgentsFull atomic.Bool // the agents' disks are full
}

// Member is one control plane of a Site.
type Member struct {
	*controlplane.ControlPlane
	Name, Address string
	Stop          func()
	disk          store.MemoryDisk
	self          controlplane.Self
	removed       atomic.Bool // it may stop with store.ErrNotMember
}

// NewSite starts three members with the same configuration. They stop with the test.
func NewSite(t *testing.T, cfg controlplane.Config) *Site {
	member := func(name string, i int) *Member {
		return &Member{Name: name, Address: fmt.Sprintf("192.0.2.%d:6443", i)}
	}
	s := &Site{network: newNetwork(), X: member("x", 1), Y: member("y", 2), Z: member("z", 3), t: t, cfg: cfg}
	s.Start(s.X, s.Y, s.Z)
	time.Sleep(10 * time.Second) // for the members to publish their addresses
	return s
}

// Start starts members, and waits until they are ready.
func (s *Site) Start(members ...*Member) {
	for _, m := range members {
		cfg := s.cfg
		cfg.Self = &m.self
		cfg.Listener = s.listen(m.Name, m.Address)
		cfg.Member = &controlplane.MemberConfig{
			Name: m.Name, Peers: []store.Peer{{Name: "x", Addr: "x"}, {Name: "y", Addr: "y"}, {Name: "z", Addr: "z"}},
			Listener: s.listen(m.Name, m.Name), Disk: &m.disk,
			Dial: func(ctx context.Context, address string) (net.Conn, error) { return s.dial(ctx, m.Name, address) },
		}
		cp, err := controlplane.New(cfg)
		require.NoError(s.t, err)
		m.ControlPlane, m.Stop = cp, s.background(func(ctx context.Context) error {
			if err := cp.Run(ctx); !m.removed.Load() || !errors.Is(err, store.ErrNotMember) {
				return err
			}
			return nil
		})
	}
	for _, m := range members {
		require.NoError(s.t, m.Ready(s.t.Context()))
	}
}

// Freeze silences all links of some members, and repairs the others.
func (s *Site) Freeze(members ...string) {
	s.Silence(func(a, _ string) bool { return slices.Contains(members, a) })
}

// Isolate silences the links between a member and the other members, and repairs the others.
func (s *Site) Isolate(member string) {
	s.Silence(func(a, b string) bool { return a == member && (b == "x" || b == "y" || b == "z") })
}

// Dialer returns the dial function of a machine that can reach each member.
func (s *Site) Dialer(machine string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) { return s.dial(ctx, machine, address) }
}

// AddAgent runs an agent. Unless cfg has Servers, it begins at x and discovers the others.
func (s *Site) AddAgent(cfg agent.Config) {
	var err error
	cfg.DataDir = s.t.TempDir()
	cfg.CAHash, err = s.X.CAHash(s.t.Context())
	require.NoError(s.t, err)
	cfg.Token, err = s.X.AgentToken(s.t.Context(), cfg.Kind, time.Hour)
	require.NoError(s.t, err)
	if cfg.Servers == nil {
		cfg.Servers, cfg.Dial = []string{"https://" + s.X.Address}, s.Dialer(cfg.Object.GetName())
	}
	a, err := agent.Join(s.t.Context(), cfg)
	require.NoError(s.t, err)
	s.background(func(ctx context.Context) error {
		ctx = agentapi.WithNetwork(ctx, new(memnet.Network), netip.MustParseAddr("198.18.0.1"))
		return errors.Join(a.Run(agentapi.WithFullDisk(ctx, s.AgentsFull.Load)), a.Close())
	})
}

func (s *Site) background(run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(s.t, <-done)
	})
	s.t.Cleanup(func() {
		s.Silence(nil)
		stop()
	})
	return stop
}
