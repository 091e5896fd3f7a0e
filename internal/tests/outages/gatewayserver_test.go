package outages

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	keelsonapp "github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// runGatewayServer runs a server on a network of its own until the test ends.
func runGatewayServer(t *testing.T, c client.Client, cfg gateway.ServerConfig) *memnet.Network {
	network := new(memnet.Network)
	cfg.Listen = func(_ context.Context, address string) (net.Listener, error) { return network.Listen(address) }
	cfg.StopDelay = -1
	route := func(*http.Request, client.Client) (gateway.Target, error) { return gateway.Target{}, errInjected }
	server, err := gateway.NewServer(c, keelsonapp.Parts{gateway.Define(apps, route)}, cfg)
	require.NoError(t, err)
	stopped := make(chan error, 1)
	go func() { stopped <- server.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-stopped) })
	return network
}

// readinessOf runs a gateway. The function returns the response of its /readyz half a minute later.
func (s *scene) readinessOf(c client.Client) func() string {
	network := runGatewayServer(s.t, c, gateway.ServerConfig{MetricsAddress: "127.0.0.1:9000"})
	return func() string {
		time.Sleep(30 * time.Second)
		return s.getReadiness(network)
	}
}

func (s *scene) getReadiness(network *memnet.Network) string {
	balancer := &http.Client{Transport: &http.Transport{DialContext: network.Dial, DisableKeepAlives: true}}
	response, err := balancer.Get("http://127.0.0.1:9000/readyz")
	s.must(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	s.must(err)
	return fmt.Sprint(response.StatusCode, " ", string(body))
}

const rejectedCredentials = "503 the control plane rejects the gateway's credentials"

func TestAGatewayIsNotReadyWithAnExpiredKubeconfig(t *testing.T) {
	inScene(t, func(s *scene) {
		t := s.t
		s.startSingle(0)
		c, renew := s.kubeconfigGateway(shortLifetime)
		readiness := s.readinessOf(c)
		require.Equal(t, "200 ok\n", readiness())
		s.fleet.StopControlPlane()
		require.Equal(t, "200 ok\n", readiness())
		s.fleet.RestartControlPlane()
		time.Sleep(shortLifetime)
		require.Contains(t, readiness(), rejectedCredentials)
		require.Contains(t, s.readinessOf(c)(), rejectedCredentials, "after a restart")
		s.fleet.StopControlPlane()
		require.Contains(t, readiness(), rejectedCredentials)
		s.fleet.RestartControlPlane()
		renew()
		require.Equal(t, "200 ok\n", readiness())
	})
}

func TestAGatewayIsNotReadyWithAnExpiredCertificate(t *testing.T) {
	inScene(t, func(s *scene) {
		var denied atomic.Bool
		denied.Store(true)
		s.fleet = agenttest.New(s.t, denyRenewals(&denied))
		cfg := s.gatewayConfig("edge")
		s.must(s.runGateway(cfg).stop())
		cfg.Token = ""
		readiness := s.readinessOf(s.runGateway(cfg).Client)
		require.Equal(s.t, "200 ok\n", readiness())
		time.Sleep(shortLifetime)
		require.Contains(s.t, readiness(), rejectedCredentials)
	})
}

func TestAGatewayIsNotReadyAfterItHasLostAPermission(t *testing.T) {
	inScene(t, func(s *scene) {
		s.startSingle(0)
		readiness := s.readinessOf(s.runGateway(s.gatewayConfig("edge")).Client)
		require.Equal(s.t, "200 ok\n", readiness(), "it never had it")
		revoke := s.permitGateways()
		require.Equal(s.t, "200 ok\n", readiness())
		revoke()
		require.Contains(s.t, readiness(), "503 the gateway has lost a permission")
		s.permitGateways()
		require.Equal(s.t, "200 ok\n", readiness())
	})
}

func TestAGatewayIsReadyWhileAnyMemberResponds(t *testing.T) {
	testenv.Long(t)
	inScene(t, func(s *scene) {
		s.startSite(platformConfig())
		s.permitGateways()
		readiness := s.readinessOf(s.runGateway(s.gatewayConfig("edge")).Client)
		require.Equal(s.t, "200 ok\n", readiness())
		s.site.Freeze("x", "y")
		for range 3 {
			require.Equal(s.t, "200 ok\n", readiness(), "without a quorum")
		}

		s.site.Freeze("x", "y", "z")
		require.Equal(s.t, "200 ok\n", readiness(), "within WaitTimeout")
		require.Contains(s.t, readiness(), "503 no member has responded for over 30s")
		s.site.Freeze("x", "y")
		require.Equal(s.t, "200 ok\n", readiness())
		s.site.Silence(nil)
	})
}

func TestAGatewayWithAShortWaitTimeoutStaysReadyWhenItsMemberFreezes(t *testing.T) {
	testenv.Long(t)
	inScene(t, func(s *scene) {
		s.startSite(platformConfig())
		s.permitGateways()
		cfg := gateway.ServerConfig{Config: gateway.Config{WaitTimeout: time.Second}, MetricsAddress: "127.0.0.1:9000"}
		network := runGatewayServer(s.t, s.runGateway(s.gatewayConfig("edge")).Client, cfg)
		time.Sleep(30 * time.Second)
		for _, frozen := range [][]string{{s.member.Name}, {"x", "y"}, {"y", "z"}} {
			s.site.Freeze(frozen...)
			for range 30 {
				time.Sleep(time.Second)
				require.Equal(s.t, "200 ok\n", s.getReadiness(network), frozen)
			}
		}
		s.site.Silence(nil)
	})
}

// queueing rejects reads as an overloaded member does: after the longest wait in its queue.
type queueing struct {
	client.Client
	overloaded *atomic.Bool
}

func (q queueing) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if req.Verb != client.Get || !q.overloaded.Load() {
		return q.Client.Do(ctx, req)
	}
	rungroup.Sleep(ctx, 15*time.Second)
	return nil, apierrors.NewTooManyRequests("the queue is full", 1)
}

func TestAGatewayStaysReadyWhileItsMemberIsOverloaded(t *testing.T) {
	inScene(t, func(s *scene) {
		var overloaded atomic.Bool
		cfg := platformConfig()
		cfg.APIServer = func(server *apiserver.Config) {
			server.WrapClient = func(user authn.User, c client.Client) client.Client {
				if !slices.Contains(user.Groups, "keelson:gateways") {
					return c
				}
				return queueing{Client: c, overloaded: &overloaded}
			}
		}
		s.fleet = agenttest.New(s.t, cfg)
		readiness := s.readinessOf(s.runGateway(s.gatewayConfig("edge")).Client)
		require.Equal(s.t, "200 ok\n", readiness())

		overloaded.Store(true)
		for range 4 {
			require.Equal(s.t, "200 ok\n", readiness())
		}
		overloaded.Store(false)
	})
}

func TestAGatewayReportsThatItsNameIsInUse(t *testing.T) {
	inScene(t, func(s *scene) {
		t := s.t
		s.startSingle(0)
		first := s.runGateway(s.gatewayConfig("edge"))
		core, logs := observer.New(zap.WarnLevel)
		cfg := s.gatewayConfig("edge")
		cfg.Logger = zap.New(core)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := gateway.Join(ctx, cfg)
		require.ErrorContains(t, err, "choose another name, or stop that gateway")
		require.NotContains(t, err.Error(), "approve")
		require.Equal(t, 1, logs.FilterMessageSnippet("name is in use").Len())

		time.AfterFunc(time.Minute, func() { _ = first.stop() }) // the join below fails unless it stops
		require.NoError(t, readMembers(t.Context(), s.runGateway(cfg)))
		require.Zero(t, logs.FilterMessageSnippet("approval").Len())
	})
}

// serveHTTPS runs a gateway in a member, with a certificate that expires at a given time.
func (p *platform) serveHTTPS(m *Member, expiry time.Time) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(p.t, err)
	template := &x509.Certificate{NotAfter: expiry}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	require.NoError(p.t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	require.NoError(p.t, err)
	data := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	data = append(data, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	file := filepath.Join(p.t.TempDir(), "tls.pem")
	require.NoError(p.t, os.WriteFile(file, data, 0o600))
	cfg := gateway.ServerConfig{Address: "127.0.0.1:443", CertFile: file, KeyFile: file, Config: gateway.Config{Metrics: m.Metrics()}}
	runGatewayServer(p.t, m.Client(), cfg)
}
