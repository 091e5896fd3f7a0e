package gateway_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// remote returns an HTTPS client. All its servers lead to the one control plane, except those named "silent". A "slow" one takes 4 s.
func (s *service) remote(user authn.User, servers ...string) *https.Client {
	k, err := s.ControlPlane().KubeconfigFor(s.t.Context(), user)
	require.NoError(s.t, err)
	server, err := url.Parse(k.Server)
	require.NoError(s.t, err)
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if strings.HasPrefix(address, "silent") {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		if strings.HasPrefix(address, "slow") && !rungroup.Sleep(ctx, 4*time.Second) {
			return nil, ctx.Err()
		}
		return s.Dial(ctx, network, server.Host)
	}
	c, err := https.New(https.Config{
		Server: k.Server, Servers: servers, ServerName: server.Hostname(),
		CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData, Dial: dial,
	})
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

var gatewayAdmin = authn.User{Name: "admin", Groups: []string{authn.GroupMasters}}

func TestOverHTTPS(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/socket" {
				echoSocket(w, r)
			} else {
				echoLines(w, r)
			}
		}
		spec, deaf := serving(10*time.Second), serving(0)
		spec.StartsIn, deaf.Deaf = 20*time.Second, true
		s.start("web", spec)
		s.start("deaf", deaf)
		user := authn.User{Name: "gateway", Groups: []string{agentapi.GatewayGroup}}
		f := s.frontWith(s.remote(user), s.route, gateway.Config{WaitTimeout: time.Minute})
		for _, query := range []string{"", "?h2"} {
			s.Advance(time.Minute)
			require.True(t, s.status("web").Asleep())
			require.Equal(t, "200 AWAKE", f.post("web"+query, "awake"))
		}
		require.Equal(t, "502 the unit accepts no connection at its port", f.get("deaf"))
		require.Contains(t, s.frontWith(s.remote(authn.User{Name: "eve"}), s.route, gateway.Config{}).get("web"), "500")

		options := &websocket.DialOptions{HTTPClient: f.Client}
		conn, _, err := websocket.Dial(t.Context(), "ws://web/socket", options) //nolint:bodyclose // the library does
		require.NoError(t, err)
		s.Advance(5 * time.Minute)
		require.NoError(t, conn.Write(t.Context(), websocket.MessageText, []byte("late")))
		_, data, err := conn.Read(t.Context())
		require.NoError(t, err)
		require.Equal(t, "late", string(data))
		require.NoError(t, conn.CloseNow())

		t.Log("a request waits across a restart of the control plane")
		s.Advance(time.Minute)
		result := f.getMany(3, "web")
		s.Advance(time.Second)
		s.RestartControlPlane()
		requireAll(t, 3, result, "200")

		s.startSet(2, serving(10*time.Second))
		s.Advance(time.Minute)
		require.Contains(t, s.frontWith(s.remote(gatewayAdmin), s.route, gateway.Config{}).post("pool", "any"), "200 ANY")
	})
}

func TestALongResponseKeepsAUnitAwakeUntilItsClientLeaves(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			for r.URL.Path == "/film" && r.Context().Err() == nil {
				_, _ = io.WriteString(w, "frame")
				_ = http.NewResponseController(w).Flush()
				time.Sleep(20 * time.Second)
			}
		}
		s.start("web", serving(10*time.Second))
		f := s.frontWith(s.remote(gatewayAdmin), s.route, gateway.Config{})
		for _, query := range []string{"", "?h2"} {
			response, err := f.Get("http://web/film" + query)
			require.NoError(t, err)
			_, err = io.CopyN(io.Discard, response.Body, 30)
			require.NoError(t, err, query)
			require.NoError(t, response.Body.Close())
			require.Equal(t, "200 ", f.get("web"+query))
			s.Advance(time.Minute)
			require.True(t, s.status("web").Asleep(), query)
		}
	})
}

func TestAnUnreachableMachineDoesNotMoveTheClientToAnotherMember(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.start("web", serving(0))
		c := s.remote(gatewayAdmin, "https://localhost:6443")
		view, err := client.Open(t.Context(), c, &client.Request{Verb: client.List, Kind: appSets.Kind()})
		require.NoError(t, err)
		defer func() { _ = view.Watcher.Close() }()
		s.machine.Crash()
		_, err = client.For(c, apps).Dial(t.Context(), "default", "web", "http")
		require.True(t, apierrors.IsServiceUnavailable(err), err)
		f := s.frontWith(c, s.route, gateway.Config{WaitTimeout: 20 * time.Second})
		require.Equal(t, "503 the unit's machine cannot be reached", f.get("web"))
		s.startSet(0, serving(0))
		_, err = view.Watcher.Next(t.Context())
		require.NoError(t, err)
	})
}

func TestDialsPassOverASilentMember(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.start("web", serving(0))
		c := s.remote(authn.User{Name: "gateway", Groups: []string{agentapi.GatewayGroup}})
		_, err := client.For(c, kind.Endpoints).Get(t.Context(), "default", "kubernetes")
		require.NoError(t, client.IgnoreNotFound(err), "a gateway may discover the members")
		f, member := s.frontWith(c, s.route, gateway.Config{}), c.Server()
		for _, want := range []time.Duration{time.Second, 0} {
			require.NoError(t, c.SetServers("https://silent")) // as a 503 would move it there
			require.NoError(t, c.SetServers("https://silent", member))
			began := time.Now()
			require.Contains(t, f.post("web", "body"), "200")
			require.Equal(t, want, time.Since(began).Truncate(time.Second))
			s.Advance(10 * time.Second)
			if want > 0 {
				require.Equal(t, member, c.Server(), "the overtaken dial has failed")
			}
		}
	})
}

func TestAClientStaysWithASlowMemberThatADialHasPassedOver(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.start("web", serving(0))
		c := s.remote(gatewayAdmin)
		f, member := s.frontWith(c, s.route, gateway.Config{}), c.Server()
		require.NoError(t, c.SetServers("https://slow"))
		require.NoError(t, c.SetServers("https://slow", member))
		for range 2 { // the test ends during the second slow dial, which Close must cancel
			s.Advance(10 * time.Second)
			require.Equal(t, "https://slow", c.Server())
			began := time.Now()
			require.Contains(t, f.post("web", "body"), "200")
			require.Equal(t, time.Second, time.Since(began).Truncate(time.Second))
		}
		require.NoError(t, c.Close())
		s.Advance(time.Second)
		require.Equal(t, "https://slow", c.Server())
	})
}
