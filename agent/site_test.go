package agent_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/store"
)

const balancerAddress = "198.51.100.1:443"

// site is a fleet whose members are behind a load balancer and whose agents are behind NAT. Packets to private addresses vanish.
type site struct {
	*fleet
	planes  []*controlplane.ControlPlane
	stops   []func() error
	backend atomic.Int32 // the member that the balancer prefers
	epoch   atomic.Int32 // agent connections that were opened in an earlier epoch drop their data
}

func privateAddress(i int) string { return fmt.Sprintf("192.0.2.%d:6443", i+1) }

func dropPackets(ctx context.Context, _, _ string) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func newSite(t *testing.T, members int, adjust func(s *site, i int, cfg *controlplane.Config)) *site {
	s := &site{fleet: newFleet(t)}
	for i := range members {
		cfg := s.config(privateAddress(i))
		cfg.Agents[0].Subresources, cfg.Agents[0].Dial = []string{"log", "exec"}, dropPackets
		if adjust != nil {
			adjust(s, i, &cfg)
		}
		cp, err := controlplane.New(cfg)
		require.NoError(t, err)
		s.planes, s.stops = append(s.planes, cp), append(s.stops, background(t, cp.Run))
	}
	for _, s.cp = range s.planes {
		require.NoError(t, s.cp.Ready(t.Context()))
	}
	s.invite()
	pass(10 * time.Second)
	return s
}

func (s *site) byMemberConfig(i int, cfg *controlplane.Config) {
	peers := []store.Peer{{Name: "x", Addr: "x"}, {Name: "y", Addr: "y"}, {Name: "z", Addr: "z"}}
	name := peers[i].Name
	cfg.Member = &controlplane.MemberConfig{
		Name: name, Peers: peers, Listener: s.listen(name), Disk: &store.MemoryDisk{},
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return s.dialer(name+">"+addr)(ctx, "", addr)
		},
	}
}

func (s *site) byToken(i int, cfg *controlplane.Config) {
	cfg.DataDir, cfg.Join.Dial = s.t.TempDir(), s.dialer("members")
	if i == 0 {
		return
	}
	ctx := s.t.Context()
	require.NoError(s.t, s.planes[i-1].Ready(ctx))
	hash, err := s.planes[0].CAHash(ctx)
	require.NoError(s.t, err)
	token, err := s.planes[0].MemberToken(ctx, time.Hour)
	require.NoError(s.t, err)
	cfg.Join.Servers, cfg.Join.CAHash, cfg.Join.Token = []string{"https://" + privateAddress(0)}, hash, token
}

func (s *site) dialFromNAT(ctx context.Context, network, address string) (net.Conn, error) {
	if address != balancerAddress {
		return dropPackets(ctx, network, address)
	}
	for i := int(s.backend.Load()); i < len(s.planes); i++ {
		if conn, err := s.dialer("balancer")(ctx, network, privateAddress(i)); err == nil {
			return &natConn{Conn: conn, site: s, epoch: s.epoch.Load()}, nil
		}
	}
	return nil, errors.New("connection refused")
}

// natConn is a connection that NAT can forget, without telling either end.
type natConn struct {
	net.Conn
	site  *site
	epoch int32
}

func (c *natConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if err != nil || c.epoch == c.site.epoch.Load() {
			return n, err
		}
	}
}

func (c *natConn) Write(p []byte) (int, error) {
	if c.epoch != c.site.epoch.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// joinFromNAT starts an agent, and binds a VM of the same name to it. A nil handler means the fleet's.
func (s *site) joinFromNAT(name string, handler http.Handler) *member {
	cfg := s.agentConfig(name, s.t.TempDir(), s.token)
	cfg.Servers, cfg.Dial = []string{"https://" + balancerAddress}, s.dialFromNAT
	if handler != nil {
		cfg.Handler = handler
	}
	m := s.run(cfg)
	s.addVM(name, name)
	return m
}

// remote returns a user's HTTPS client of the last member.
func (s *site) remote(user authn.User) *https.Client {
	k, err := s.cp.KubeconfigFor(s.t.Context(), user)
	require.NoError(s.t, err)
	c, err := https.New(https.Config{
		Server: "https://" + privateAddress(len(s.planes)-1), ServerName: trust.ServerName,
		CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData, Dial: s.dialer("user"),
	})
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// requireLog reads the log of an agent's VM through some members.
func (s *site) requireLog(name string, through ...int) {
	s.t.Helper()
	for _, i := range through {
		text, err := (&fleet{t: s.t, cp: s.planes[i]}).log(name)
		require.NoError(s.t, err, "member %d", i)
		require.Equal(s.t, name+": GET /log/default/"+name+" ", text)
	}
}

// auditLines collects an audit log.
type auditLines struct {
	mu    sync.Mutex
	lines []string
}

func (a *auditLines) Write(line []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lines = append(a.lines, string(line))
	return len(line), nil
}

func (a *auditLines) String() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return strings.Join(a.lines, "")
}
