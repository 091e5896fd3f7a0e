package controlplane_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	cachedSecrets = "/api/v1/secrets?resourceVersion=0"
	cachedUnits   = "/apis/outage.example.com/v1/workers?resourceVersion=0"
)

// outageSite has the members first and b. Stopping b takes the quorum from first, which gets the requests. A user's name is its token.
type outageSite struct {
	*fleet
	self    controlplane.Self
	streams chan context.Context // of each request for the subresource tail
}

func newOutageSite(t *testing.T, agents *controlplane.Agents) *outageSite {
	type worker = kind.Object[agent.Needs, agent.UnitStatus]
	s := &outageSite{fleet: newFleet(t), streams: make(chan context.Context, 1)}
	workers := kind.Must(kind.Define[agent.Needs, agent.UnitStatus]("outage.example.com/v1", "Worker"))
	hosts := kind.Must(kind.Define[struct{}, struct{}]("outage.example.com/v1", "Host")).ClusterScoped()
	feeds := *kind.Must(kind.Define[struct{}, struct{}]("outage.example.com/v1", "Feed")).ClusterScoped().Kind()
	feeds.Subresources = append(feeds.Subresources, "tail")
	feeds.Handlers = map[string]kind.Handler{"tail": {Get: func(ctx context.Context, _ kind.Call) (io.ReadCloser, error) {
		s.streams <- ctx
		silent, _ := io.Pipe()
		return silent, nil
	}}}
	s.adjust = func(host string, cfg *controlplane.Config) {
		cfg.Kinds = []*kind.Kind{workers.Kind(), hosts.Kind(), &feeds}
		cfg.Manifest = `{apiVersion: outage.example.com/v1, kind: Feed, metadata: {name: news}}`
		cfg.Tokens = map[string]authn.User{
			"ann": {Name: "ann"}, "root": {Name: "root", Groups: []string{authn.GroupMasters}},
			"gateway": {Name: "gateway", Groups: []string{agentapi.GatewayGroup}},
		}
		cfg.Authorizers = []authz.Authorizer{authz.AllowAll()}
		if host == first {
			cfg.Self = &s.self
		}
		if agents != nil {
			agents.Kind = hosts.Kind()
			agents.Runs = []agent.AnyUnits{agent.Units[*worker]{Kind: workers, Needs: func(w *worker) agent.Needs { return w.Spec }}}
			cfg.Agents = []controlplane.Agents{*agents}
		}
	}
	s.start(first, controlplane.JoinConfig{})
	require.NoError(t, s.start("b", s.invitation(first, "b")).ready())
	return s
}

// outage stops b, and waits.
func (s *outageSite) outage(d time.Duration) {
	require.NoError(s.t, s.planes["b"].stop())
	time.Sleep(d)
}

func (s *outageSite) restoreQuorum() {
	require.NoError(s.t, s.start("b", controlplane.JoinConfig{}).ready())
	time.Sleep(10 * time.Second)
}

func (s *outageSite) request(user, path string) *http.Request {
	r := httptest.NewRequestWithContext(s.t.Context(), http.MethodGet, path, nil)
	r.Header.Set("Authorization", "Bearer "+user)
	return r
}

func (s *outageSite) requireCode(code int, h http.Handler, r *http.Request) string {
	s.t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	require.Equal(s.t, code, w.Code, "%s %s: %.300s", r.Header.Get("Authorization"), r.URL, w.Body)
	return w.Body.String()
}

func (s *outageSite) requireGet(code int, user, path string) string {
	s.t.Helper()
	return s.requireCode(code, s.planes[first], s.request(user, path))
}

// tail opens a stream, and returns the context of its handler.
func (s *outageSite) tail(user string) context.Context {
	go func() {
		defer func() { _ = recover() }() // a response that has begun is aborted with a panic
		s.planes[first].ServeHTTP(httptest.NewRecorder(), s.request(user, "/apis/outage.example.com/v1/feeds/news/tail"))
	}()
	return <-s.streams
}

func (s *outageSite) authenticate() error {
	_, _, err := s.self.Authenticate(s.request("ann", "/"))
	return err
}

func TestOnlyGatewaysReadAfterATimeoutWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newOutageSite(t, &controlplane.Agents{})
		stream, adminStream := s.tail("ann"), s.tail("root")
		s.outage(38 * time.Second)
		s.requireGet(200, "ann", cachedSecrets)
		require.NoError(t, stream.Err())

		time.Sleep(5 * time.Second)
		for _, path := range []string{
			cachedSecrets, "/api/v1/namespaces/default/secrets/a?resourceVersion=0", "/api/v1/watch/secrets?resourceVersion=0",
			"/api/v1/namespaces/default/secrets/a/history?resourceVersion=0",
			"/apis/outage.example.com/v1/feeds/news/tail?resourceVersion=0",
		} {
			require.Contains(t, s.requireGet(503, "ann", path), "may have missed revocations")
			s.requireGet(503, "root", path)
		}
		require.Error(t, stream.Err())
		require.Error(t, adminStream.Err())
		s.requireGet(503, "ann", cachedUnits)
		disguised := s.request("root", cachedSecrets)
		disguised.Header.Set("Impersonate-User", "gateway")
		disguised.Header.Set("Impersonate-Group", agentapi.GatewayGroup)
		s.requireCode(503, s.planes[first], disguised)
		mounted := s.planes[first].HandlerFor(authn.User{Name: "ann"})
		remote := s.request("ann", cachedSecrets)
		s.requireCode(503, mounted, remote.WithContext(context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{})))

		time.Sleep(3 * time.Minute)
		s.requireGet(200, "gateway", cachedSecrets)
		s.requireGet(200, "root", cachedUnits) // a gateway may have an administrator's credentials
		s.requireCode(200, mounted, s.request("ann", cachedSecrets))
		require.NoError(t, s.authenticate())
		_, err := client.For(s.self.Client(), kind.Secret).List(t.Context(), client.Cached())
		require.NoError(t, err)
		for _, path := range []string{"/livez", "/version", "/metrics", "/apis", "/apis/keelson.dev/v1/members"} {
			s.requireGet(200, "root", path)
		}

		s.restoreQuorum()
		s.requireGet(200, "ann", cachedSecrets)
		require.NoError(t, s.tail("ann").Err())
	})
}

func TestEachOutageHasItsOwnTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newOutageSite(t, &controlplane.Agents{Timeout: time.Minute})
		stream := s.tail("ann")
		s.outage(20 * time.Second)
		s.restoreQuorum()
		s.outage(55 * time.Second)
		s.requireGet(200, "ann", cachedSecrets)
		require.NoError(t, stream.Err())
		time.Sleep(10 * time.Second)
		s.requireGet(503, "ann", cachedSecrets)
		require.Error(t, stream.Err(), "it is older than both outages")
	})
}

func TestServeWithoutQuorumLimitsAllStaleAccess(t *testing.T) {
	for _, limit := range []time.Duration{-1, 20 * time.Second, 2 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			s := newOutageSite(t, &controlplane.Agents{ServeWithoutQuorum: limit})
			s.outage(limit)
			s.requireGet(200, "gateway", cachedSecrets)
			require.NoError(t, s.authenticate())
			if limit > time.Minute {
				s.requireGet(503, "ann", cachedSecrets)
			}
			time.Sleep(8 * time.Second)
			s.requireGet(503, "ann", cachedSecrets)
			s.requireGet(503, "root", cachedUnits)
			require.Contains(t, s.requireGet(503, "gateway", cachedUnits), "Agents.ServeWithoutQuorum")
			require.True(t, apierrors.IsServiceUnavailable(s.authenticate()))
			s.requireGet(200, "root", "/apis/keelson.dev/v1/members")
			s.restoreQuorum()
			require.NoError(t, s.authenticate())
		})
	}
}

func TestStaleAccessWithoutAgents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newOutageSite(t, nil)
		s.outage(38 * time.Second)
		s.requireGet(200, "ann", cachedSecrets)
		require.NoError(t, s.authenticate())
		time.Sleep(5 * time.Second)
		s.requireGet(503, "ann", cachedSecrets)
		s.requireGet(503, "root", cachedUnits)
		require.True(t, apierrors.IsServiceUnavailable(s.authenticate()))
		s.requireGet(200, "root", "/metrics")
	})
}
