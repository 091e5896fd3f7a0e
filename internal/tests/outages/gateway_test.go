package outages

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

func (s *scene) startSingle(lifetime time.Duration) {
	cfg := platformConfig()
	cfg.CertificateLifetime = lifetime
	s.fleet = agenttest.New(s.t, cfg)
}

// gatewayStates returns what the command status lists.
func (s *scene) gatewayStates() map[string]string {
	var status adminapi.Status
	s.get(authn.System("admin"), adminapi.StatusPath, &status)
	states := map[string]string{}
	for _, g := range status.Gateways {
		states[g.Name] = g.State
	}
	return states
}

func (s *scene) edgeRecordVersion() string {
	lease, err := client.For(s.client(), kind.Lease).Get(s.t.Context(), "kube-system", "gateway.edge")
	s.must(err)
	return lease.ResourceVersion
}

func (s *scene) requireNoProblemEver() {
	s.t.Helper()
	list := s.list()
	require.True(s.t, list.Healthy(), describe(list.Current))
	require.Empty(s.t, describe(list.Ended))
}

// readMembers is a request that the group of gateways may make.
func readMembers(ctx context.Context, c client.Client) error {
	_, err := client.For(c, kind.Endpoints).Get(ctx, "default", "kubernetes")
	return client.IgnoreNotFound(err)
}

func TestAGatewayRenewsAndLeavesInOrder(t *testing.T) {
	inScene(t, func(s *scene) {
		t := s.t
		s.startSingle(shortLifetime)
		cfg := s.gatewayConfig("edge")
		g := s.runGateway(cfg)
		version := s.edgeRecordVersion()
		time.Sleep(2 * shortLifetime)
		require.NoError(t, readMembers(t.Context(), g))
		require.Equal(t, map[string]string{"edge": "Running"}, s.gatewayStates())
		require.Equal(t, version, s.edgeRecordVersion(), "a report writes nothing")
		_, err := gateway.Join(t.Context(), cfg)
		require.ErrorContains(t, err, "in use by a running gateway")

		require.NoError(t, g.stop())
		require.Equal(t, map[string]string{"edge": "Stopped"}, s.gatewayStates())
		s.fleet.StopControlPlane()
		cfg.Token = ""
		g = s.runGateway(cfg)
		s.fleet.RestartControlPlane()
		time.Sleep(2 * gatewayapi.ReportInterval)
		require.Equal(t, map[string]string{"edge": "Running"}, s.gatewayStates())

		require.NoError(t, g.stop())
		time.Sleep(shortLifetime - time.Second)
		require.Equal(t, map[string]string{"edge": "Stopped"}, s.gatewayStates())
		time.Sleep(2 * gatewayapi.ReportInterval)
		require.Empty(t, s.gatewayStates())
		s.requireNoProblemEver()
	})
}

func TestWhoCanJoinAndReportAsAGateway(t *testing.T) {
	inScene(t, func(s *scene) {
		t, ctx := s.t, s.t.Context()
		s.startSingle(0)
		cfg := s.gatewayConfig("edge")
		machine := platformAgent("a")
		machine.Servers, machine.CAHash, machine.Token, machine.Dial = cfg.Servers, cfg.CAHash, cfg.Token, cfg.Dial
		machine.DataDir = t.TempDir()
		_, err := agent.Join(ctx, machine)
		require.ErrorContains(t, err, "an agent or a node needs a token of its own")
		wrong := cfg
		wrong.Token, err = s.plane().AgentToken(ctx, machines.Kind(), time.Hour)
		require.NoError(t, err)
		_, err = gateway.Join(ctx, wrong)
		require.ErrorContains(t, err, "the token is not for gateways")

		g := s.runGateway(cfg)
		_, err = gateway.Join(ctx, s.gatewayConfig("edge"))
		require.ErrorContains(t, err, "has a gateway edge, which is running")

		stop := &gatewayapi.Report{Presence: gatewayapi.Presence{Process: "p", Stopped: true}}
		require.True(t, apierrors.IsForbidden(gatewayapi.Send(ctx, s.plane().ClientFor(authn.User{Name: "system:gateway:edge"}), stop)))
		require.NoError(t, gatewayapi.Send(ctx, s.plane().ClientFor(gatewayUser), stop))
		require.NoError(t, gatewayapi.Send(ctx, s.client(), stop))
		require.Equal(t, map[string]string{"edge": "Running"}, s.gatewayStates())

		require.NoError(t, s.plane().Revoke(ctx, "system:gateway:edge"))
		s.awaitProblem(problems.GatewayLost)
		require.True(t, apierrors.IsUnauthorized(readMembers(ctx, g)))
		require.ErrorIs(t, g.stop(), gateway.ErrRevoked)
		_, err = gateway.Join(ctx, cfg)
		require.ErrorContains(t, err, "a token that was created after that")
		cfg.Token = s.gatewayConfig("edge").Token
		require.NoError(t, readMembers(ctx, s.runGateway(cfg)))
		require.Equal(t, map[string]string{"edge": "Running"}, s.gatewayStates())
	})
}

// kubeconfigGateway returns the client of a gateway that has a kubeconfig, and a function that replaces that.
func (s *scene) kubeconfigGateway(valid time.Duration) (_ client.Client, renew func()) {
	path := filepath.Join(s.t.TempDir(), "kubeconfig")
	renew = func() {
		kubeconfig, err := s.plane().KubeconfigValidFor(s.t.Context(), gatewayUser, valid)
		s.must(err)
		data, err := kubeconfig.Encode()
		s.must(err)
		s.must(os.WriteFile(path, data, 0o600))
		time.Sleep(3 * time.Second)
	}
	renew()
	cfg, err := https.LoadKubeconfig(path)
	s.must(err)
	cfg.Dial, private.Of(&cfg).Kubeconfig = s.fleet.Dial, path
	c, err := https.New(cfg)
	s.must(err)
	s.t.Cleanup(func() { s.must(c.Close()) })
	s.must(readMembers(s.t.Context(), c))
	return c, renew
}

func TestTheExpiryOfAGatewaysKubeconfigIsAProblem(t *testing.T) {
	inScene(t, func(s *scene) {
		t := s.t
		s.startSingle(0)
		c, renew := s.kubeconfigGateway(shortLifetime)
		time.Sleep(time.Minute)
		s.requireNoProblemEver()
		require.Equal(t, map[string]string{"gateway": ""}, s.gatewayStates())
		require.Contains(t, s.awaitProblem(problems.GatewayExpiring).Remedy, "replace its kubeconfig")
		time.Sleep(shortLifetime / 3)
		require.True(t, apierrors.IsUnauthorized(readMembers(t.Context(), c)))
		require.Contains(t, s.awaitProblem(problems.GatewayExpired).Remedy, `"certificate revoke gateway"`)
		renew()
		require.NoError(t, readMembers(t.Context(), c))
		s.await(15*time.Second, func(l adminapi.ProblemList) bool { return l.Healthy() })
		time.Sleep(shortLifetime / 2)
		s.awaitProblem(problems.GatewayExpiring)
		require.NoError(t, s.plane().Revoke(t.Context(), "gateway"))
		s.await(15*time.Second, func(l adminapi.ProblemList) bool { return l.Healthy() })
	})
}

func TestRetiringACAWaitsForGateways(t *testing.T) {
	inScene(t, func(s *scene) {
		t, ctx := s.t, s.t.Context()
		s.startSingle(0)
		cfg := s.gatewayConfig("edge")
		running := s.runGateway(cfg)
		require.NoError(t, s.runGateway(s.gatewayConfig("off")).stop())
		released, renew := s.kubeconfigGateway(time.Hour)
		rotate := func(step string) error { return s.plane().RotateCA(ctx, controlplane.CARotation{Step: step}) }
		require.NoError(t, rotate("trust"))
		require.NoError(t, rotate("issue"))
		time.Sleep(time.Minute)
		require.ErrorContains(t, rotate("retire"), "(gateway, system:gateway:off)")
		require.ErrorContains(t, rotate("retire"), "client.Typed.Delete (lease gateway.NAME, namespace kube-system)")
		s.deleteGateway("off")
		renew()
		require.NoError(t, readMembers(ctx, released))
		require.NoError(t, rotate("retire"))
		s.fleet.RestartControlPlane()
		require.NoError(t, readMembers(ctx, released))
		require.NoError(t, readMembers(ctx, running))
		require.NoError(t, running.stop())
		cfg.Token = ""
		require.NoError(t, readMembers(ctx, s.runGateway(cfg)), "the hash of the retired CA still works")
	})
}

func TestAGatewayIsNotLostWithAMember(t *testing.T) {
	testenv.Long(t)
	inScene(t, func(s *scene) {
		leader, others := s.startSite(platformConfig())
		s.runGateway(s.gatewayConfig("edge"))
		version := s.edgeRecordVersion()
		for _, fault := range []func(){
			func() { s.site.Freeze(others[0].Name) },
			func() { s.site.Isolate(others[1].Name) },
			func() { s.site.Freeze(leader.Name) },
			func() { s.site.Freeze("x", "y", "z") },
		} {
			fault()
			time.Sleep(2 * gatewayapi.Timeout)
			s.heal()
			time.Sleep(2 * gatewayapi.Timeout)
			require.Equal(s.t, version, s.edgeRecordVersion())
		}
	})
}

// reportCounter counts the reports of a gateway. It responds to them with err, unless that is nil.
type reportCounter struct {
	client.Client
	err            error
	sent, accepted atomic.Int32
}

func (c *reportCounter) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if !gatewayapi.IsReport(req) {
		return c.Client.Do(ctx, req)
	}
	if c.sent.Add(1); c.err != nil {
		return nil, c.err
	}
	response, err := c.Client.Do(ctx, req)
	if err == nil {
		c.accepted.Add(1)
	}
	return response, err
}

func TestOnlyRequestsMakeAGatewayReport(t *testing.T) {
	inScene(t, func(s *scene) {
		t := s.t
		s.startSingle(0)
		s.fleet.AddAgent(platformAgent("a"))
		p := &platform{monitor: &monitor{t: t}, client: s.client()}
		p.apply("web", func(*setSpec) {})
		time.Sleep(10 * time.Second)
		route := func(*http.Request) (gateway.Target, error) {
			return gateway.Target{Namespace: "default", Set: "web", Port: "http"}, nil
		}
		current := &reportCounter{Client: s.client()}
		released := &reportCounter{Client: s.client(), err: apierrors.NewNotFound(apps.Kind().GroupResource(), "self")}
		for _, c := range []*reportCounter{current, released} {
			core, logged := observer.New(zap.InfoLevel)
			g, err := gateway.New(c, apps.Kind(), route, gateway.Config{Logger: zap.New(core)})
			require.NoError(t, err)
			for range 10 {
				response := httptest.NewRecorder()
				g.ServeHTTP(response, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
				require.Equal(t, http.StatusOK, response.Code)
				time.Sleep(3 * time.Second)
			}
			time.Sleep(2 * time.Minute) // the gateway is never closed
			require.Empty(t, logged.All())
		}
		require.Equal(t, []int32{5, 5, 1}, []int32{current.sent.Load(), current.accepted.Load(), released.sent.Load()})
	})
}
