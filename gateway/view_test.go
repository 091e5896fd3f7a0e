package gateway_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// observedClient counts a gateway's requests, and can fail them.
type observedClient struct {
	client.Client
	mayNotWatch bool
	noQuorum    bool // watches fail
	oldMember   bool // it does not pass on that a dial is a set's

	failure           atomic.Pointer[apierrors.StatusError]
	requests, watches atomic.Int32 // all so far, and the open ones
}

func (c *observedClient) Do(ctx context.Context, r *client.Request) (*client.Response, error) {
	if !gatewayapi.IsReport(r) { // no request waits for one
		c.requests.Add(1)
	}
	if err := c.failure.Load(); err != nil {
		return nil, err
	}
	if r.Call != nil && c.oldMember {
		r.Call.Query.Del(agentapi.DialSetParameter)
	}
	return c.Client.Do(ctx, r)
}

func (c *observedClient) Watch(ctx context.Context, r *client.Request) (client.Watcher, error) {
	c.requests.Add(1)
	if c.mayNotWatch {
		return nil, apierrors.NewForbidden(r.Kind.GroupResource(), "", errors.New("it may not watch"))
	}
	if c.noQuorum {
		return nil, apierrors.NewServiceUnavailable("alone")
	}
	c.watches.Add(1)
	context.AfterFunc(ctx, func() { c.watches.Add(-1) })
	return c.Client.Watch(ctx, r)
}

func TestWatchesEndWithOrWithoutClose(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.startSet(1, serving(0))
		c := &observedClient{Client: s.self.Client()}
		g, err := gateway.New(c, apps.Kind(), s.route, gateway.Config{})
		require.NoError(t, err)
		for _, end := range []func(){func() { s.Advance(time.Minute) }, func() { _ = g.Close() }, s.StopControlPlane} {
			w := httptest.NewRecorder()
			g.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://pool", nil))
			require.Equal(t, http.StatusOK, w.Code)
			s.Advance(5 * time.Second)
			require.EqualValues(t, 1, c.watches.Load())
			end()
			s.Advance(time.Millisecond)
			require.Zero(t, c.watches.Load())
		}
	})
}

func TestErrorsOfTheAPINameTheirCause(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.startSet(1, serving(10*time.Second))
		s.start("web", serving(10*time.Second))
		s.Advance(time.Minute)
		c := &observedClient{Client: s.self.Client()}
		f := s.frontWith(c, s.route, gateway.Config{Sets: appSets.Kind(), WaitTimeout: 3 * time.Second})
		noQuorum := apierrors.NewServiceUnavailable("alone")
		noQuorum.ErrStatus.Details = &metav1.StatusDetails{Causes: []metav1.StatusCause{{Type: agentapi.NoQuorumCause}}}

		c.failure.Store(apierrors.NewNotFound(apps.Kind().GroupResource(), ""))
		require.Equal(t, "503 the gateway cannot reach the control plane", f.get("pool"), "without a view")
		c.failure.Store(nil)
		require.Contains(t, f.get("pool"), "200")
		s.Advance(30 * time.Second)
		for _, host := range []string{"pool", "web"} {
			c.failure.Store(noQuorum)
			require.Equal(t, "503 the control plane has no quorum", f.get(host))
			c.failure.Store(apierrors.NewServiceUnavailable("stopping"))
			require.Equal(t, "503 the gateway cannot reach the control plane", f.get(host))
		}
		eve := s.frontWith(s.self.ClientFor(authn.User{Name: "eve"}), s.route, gateway.Config{})
		require.Equal(t, "500 the gateway is misconfigured: see its log", eve.get("pool"))
	})
}

func TestAnUnguardedConnectionGetsNoRequestAfterAClaim(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.startSet(2, serving(0))
		f := s.frontWith(&observedClient{Client: s.self.Client(), mayNotWatch: true, oldMember: true}, s.route, gateway.Config{})
		for range 30 {
			require.Contains(t, f.get("pool"), "200")
		}
		claimed, err := agent.Claim(t.Context(), s.Client(), appUnits, agent.ClaimRequest{Namespace: "default", Set: "pool"}, nil)
		require.NoError(t, err)
		for range 30 {
			response := f.post("pool", "body")
			require.Contains(t, response, "200")
			require.NotContains(t, response, claimed.Name)
		}
	})
}

func TestWaitingRequestsShareTheirDials(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.start("web", serving(0))
		c := &observedClient{Client: s.self.Client()}
		c.failure.Store(apierrors.NewServiceUnavailable("away"))
		results := s.frontWith(c, s.route, gateway.Config{}).getMany(20, "web")
		s.Advance(5 * time.Second)
		c.requests.Store(0)
		s.Advance(10 * time.Second)
		require.EqualValues(t, 10, c.requests.Load())
		c.failure.Store(nil)
		requireAll(t, 20, results, "200 web")
	})
}

func TestAWatchThatCannotOpenIsRarelyRepeated(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.startSet(1, serving(0))
		c := &observedClient{Client: s.self.Client(), noQuorum: true}
		f := s.frontWith(c, s.route, gateway.Config{})
		require.Contains(t, f.get("pool"), "200")
		s.Advance(time.Second)
		c.requests.Store(0)
		for range 20 {
			require.Contains(t, f.get("pool"), "200")
			s.Advance(time.Second)
		}
		require.EqualValues(t, 22, c.requests.Load(), "20 listings and 2 watches")
	})
}

func TestABusyGatewayNoticesThatItHasLostItsPermissions(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.startSet(1, serving(0))
		c := &observedClient{Client: s.self.Client()}
		f := s.frontWith(c, s.route, gateway.Config{})
		require.Contains(t, f.get("pool"), "200")
		c.failure.Store(apierrors.NewForbidden(apps.Kind().GroupResource(), "", errors.New("its role is gone")))
		for range 33 {
			f.get("pool") // keeps the connection
			s.Advance(2 * time.Second)
		}
		require.Equal(t, "500 the gateway is misconfigured: see its log", f.get("pool"))
	})
}

// If the failure at one port erased that at the other, each request would wake the unit again at once, and time would never pass.
func TestRequestsForTwoPortsPauseAfterAFailedWakeUp(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		spec := serving(10 * time.Second)
		spec.Needs.Ports = append(spec.Needs.Ports, agent.Port{Name: "admin"})
		s.startSet(1, spec)
		c := &observedClient{Client: s.self.Client()}
		f := s.frontWith(c, s.route, gateway.Config{WaitTimeout: 5 * time.Second})
		require.Contains(t, f.get("pool"), "200 ")
		s.Advance(30 * time.Second)
		require.Zero(t, s.awake())

		c.failure.Store(apierrors.NewServiceUnavailable("cut off"))
		first, second := f.getMany(1, "pool"), f.getMany(1, "pool?port=admin")
		require.Contains(t, <-first, "503 ")
		require.Contains(t, <-second, "503 ")
		c.failure.Store(nil)
		require.Contains(t, f.get("pool"), "200 ")
	})
}

func TestAGatewayWithoutAnyViewRespondsAtOnce(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.startSet(1, serving(0))
		c := &observedClient{Client: s.self.Client()}
		f := s.frontWith(c, s.route, gateway.Config{})
		c.failure.Store(apierrors.NewServiceUnavailable("away"))
		for range 3 {
			results := f.getMany(2, "pool")
			s.Advance(time.Second)
			require.Len(t, results, 2)
			requireAll(t, 2, results, "503 the gateway cannot reach the control plane")
		}
		c.failure.Store(nil)
		require.Contains(t, f.get("pool"), "200")

		s.Advance(2 * time.Minute) // from now on, a request waits while the control plane restarts, even if its set's view has expired
		c.failure.Store(apierrors.NewServiceUnavailable("away"))
		results := f.getMany(1, "pool")
		s.Advance(10 * time.Second)
		c.failure.Store(nil)
		requireAll(t, 1, results, "200")
	})
}

func TestAGatewayThatStartsWithoutAControlPlaneRespondsAtOnce(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		f := s.frontWith(s.remote(gatewayAdmin), s.route, gateway.Config{})
		s.StopControlPlane()
		results := f.getMany(1, "pool")
		s.Advance(time.Second)
		require.Len(t, results, 1)
		requireAll(t, 1, results, "503 the gateway cannot reach the control plane")
	})
}
