package outages

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

type app = kind.Object[agent.Needs, agent.UnitStatus]

var (
	apps     = kind.Must(kind.Define[agent.Needs, agent.UnitStatus]("example.com/v1", "App"))
	machines = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Machine")).ClusterScoped()

	gatewayUser = authn.User{Name: "gateway", Groups: []string{agentapi.GatewayGroup}}
	plainUser   = authn.User{Name: "bob"}
)

// topology is how the agent and the members reach each other.
type topology string

const (
	direct    topology = "direct"
	listening topology = "listening" // members dial the agent's address
	balanced  topology = "balanced"  // the agent reaches only a load balancer, which uses the members in turn and checks none
	sticky    topology = "sticky"    // likewise, but it uses only service.backend
)

// service is a site with the agent a, which begins at x. It runs the Stay unit web, which echoes.
type service struct {
	*Site
	backend atomic.Int32
}

func inService(t *testing.T, top topology, test func(*testing.T, *service), adjust ...func(*controlplane.Agents)) {
	testenv.Long(t)
	t.Run(string(top), func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &service{}
			units := agent.Units[*app]{Kind: apps, Needs: func(a *app) agent.Needs { return a.Spec }}
			agents := controlplane.Agents{Kind: machines.Kind(), Runs: []agent.AnyUnits{units}}
			if top == listening {
				agents.Dial = func(ctx context.Context, _, address string) (net.Conn, error) { return s.dial(ctx, "members", address) }
			}
			for _, change := range adjust {
				change(&agents)
			}
			s.Site = NewSite(t, controlplane.Config{
				Kinds: []*kind.Kind{apps.Kind(), machines.Kind()}, Agents: []controlplane.Agents{agents},
				Authorizers: []authz.Authorizer{authz.Func(allowDials)},
			})
			s.addAgent(top)
			s.run("web", agent.Needs{Policy: agent.Policy{OnLost: agent.Stay}})
			test(t, s)
		})
	})
}

func allowDials(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	known := a.User.Name == gatewayUser.Name || a.User.Name == plainUser.Name
	return authz.Decision{Allowed: known && a.Subresource == duplex.DialSubresource}, nil
}

func (s *service) addAgent(top topology) {
	const balancer = "198.51.100.1:443"
	m := machines.New()
	m.Name = "a"
	cfg := agent.Config{Kind: machines.Kind(), Object: m, Runners: []agent.AnyRunner{agent.Runner[*app]{Kind: apps, Run: serveEchoes}}}
	var rotating atomic.Bool
	switch top {
	case listening:
		cfg.Handler, cfg.Listener = http.NotFoundHandler(), s.listen("a", "192.0.2.9:1000")
	case balanced, sticky:
		cfg.Servers = []string{"https://" + balancer}
		cfg.Dial = func(ctx context.Context, _, address string) (net.Conn, error) {
			if address != balancer {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			backend := s.backend.Load()
			if rotating.Load() {
				backend = s.backend.Add(1)
			}
			return s.dial(ctx, "a", s.members()[backend%3].Address)
		}
	}
	s.AddAgent(cfg)
	time.Sleep(time.Second)
	rotating.Store(top == balanced)
}

func serveEchoes(_ context.Context, t *agent.Task[*app]) error {
	l, err := t.Listen("echo")
	for err == nil {
		var conn net.Conn
		if conn, err = l.Accept(); err == nil {
			go func() {
				_, _ = io.Copy(conn, conn)
				_ = conn.Close()
			}()
		}
	}
	return err
}

func (s *service) members() []*Member { return []*Member{s.X, s.Y, s.Z} }

func (s *service) run(name string, needs agent.Needs) {
	a := &app{Spec: needs}
	a.Namespace, a.Name, a.Spec.Ports = "default", name, []agent.Port{{Name: "echo"}}
	_, err := client.For(s.X.Client(), apps).Create(s.t.Context(), a)
	require.NoError(s.t, err)
	time.Sleep(2 * time.Second)
}

// remote returns a user's HTTPS client of one member.
func (s *service) remote(m *Member, user authn.User) client.Client {
	k, err := m.KubeconfigFor(s.t.Context(), user)
	require.NoError(s.t, err)
	c, err := https.New(https.Config{
		Server: "https://" + m.Address, ServerName: trust.ServerName, Dial: s.Dialer(user.Name),
		CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData,
	})
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// tryDial dials a unit once, for a set if one is given.
func (s *service) tryDial(c client.Client, unit string, set ...string) (*duplex.Conn, error) {
	query := url.Values{"port": {"echo"}}
	if len(set) > 0 {
		query[agentapi.DialSetParameter] = set
	}
	return s.dialWith(duplex.Dialer{}, c, unit, query)
}

func (s *service) dialWith(dialer duplex.Dialer, c client.Client, unit string, query url.Values) (*duplex.Conn, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	conn, err := dialer.Dial(ctx, unit, func(ctx context.Context, input io.Reader) (io.ReadCloser, error) {
		response, err := c.Do(ctx, &client.Request{
			Verb: client.Create, Kind: apps.Kind(), Namespace: "default", Name: unit, Subresource: duplex.DialSubresource,
			Call: &kind.Call{Query: query, Input: input},
		})
		if err != nil {
			return nil, err
		}
		return response.Body, nil
	})
	if err == nil {
		s.t.Cleanup(conn.Reset)
	}
	return conn, err
}

func (s *service) connect(c client.Client, unit string, set ...string) *duplex.Conn {
	s.t.Helper()
	conn, err := s.tryDial(c, unit, set...)
	require.NoError(s.t, err)
	require.NoError(s.t, echo(conn))
	return conn
}

func echo(conn net.Conn) error {
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	_, writeErr := io.WriteString(conn, "ping")
	_, err := io.ReadFull(conn, make([]byte, 4))
	return errors.Join(writeErr, err)
}

// requireServed dials web every second for a while. No dial may fail or take longer than limit.
func (s *service) requireServed(c client.Client, while, limit time.Duration) {
	s.t.Helper()
	var longest time.Duration
	for end := time.Now().Add(while); time.Now().Before(end); time.Sleep(time.Second) {
		began := time.Now()
		s.connect(c, "web").Reset()
		longest = max(longest, time.Since(began))
	}
	s.t.Logf("the longest dial took %s", longest)
	require.LessOrEqual(s.t, longest, limit)
}

func (s *service) requireNoQuorum(c client.Client, unit, message string) {
	s.t.Helper()
	_, err := s.tryDial(c, unit)
	require.ErrorContains(s.t, err, message)
	require.True(s.t, apierrors.IsServiceUnavailable(err) && apierrors.HasStatusCause(err, agentapi.NoQuorumCause), "%#v", err)
}
