package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/tests/outages"
)

func serveName(_ context.Context, t *agent.Task[*Sandbox]) error {
	listener, err := t.Listen("http")
	if err != nil {
		return err
	}
	return http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, t.Unit.Name) }))
}

// startupProbe makes a sandbox ready only once its run has begun, as in describe. Without one, it is ready when its start is stored,
// and a member that freezes before it has confirmed that write leaves a claimed sandbox that does not run.
func startupProbe(*agent.Task[*Sandbox]) agent.Probes {
	return agent.Probes{Startup: agent.Probe{Check: func(context.Context) error { return nil }}}
}

func TestSandboxesAreServedWithoutAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := outages.NewSite(t, controlplane.Config{Parts: parts})
		m, runner := machines.New(), agent.Runner[*Sandbox]{Kind: sandboxes, Run: serveName, Probes: startupProbe}
		m.Name, m.Status.Slots = "a", 1
		site.AddAgent(agent.Config{Kind: machines.Kind(), Object: m, Runners: []agent.AnyRunner{runner}})
		c := site.Z.Client()
		for _, tenant := range []string{"alice", "bob"} {
			secret := kind.Secret.New()
			secret.Namespace, secret.Name, secret.Labels = namespace, secretOf(tenant), map[string]string{tenantLabel: tenant}
			_, err := client.For(c, kind.Secret).Create(t.Context(), secret)
			require.NoError(t, err)
		}
		pool := pools.New()
		pool.Namespace, pool.Name, pool.Spec.Spare = namespace, "warm", &agent.Spare{Units: intstr.FromInt32(1), Max: 1}
		pool.Spec.Template.Spec = SandboxSpec{Script: "unused", IdleSeconds: 10}
		_, err := client.For(c, pools).Create(t.Context(), pool)
		require.NoError(t, err)
		asGateway := site.Z.ClientFor(authn.User{Name: "gateway", Groups: []string{"keelson:gateways"}})
		handler, err := gateway.NewServer(asGateway, parts, gateway.ServerConfig{Domain: "example.com"})
		require.NoError(t, err)
		go func() { _ = handler.Run(t.Context()) }() // it has no address that could fail
		send := func(method, url, token string, code int) string {
			t.Helper()
			request, response, began := httptest.NewRequestWithContext(t.Context(), method, url, nil), httptest.NewRecorder(), time.Now()
			request.Header.Set("Authorization", "Bearer "+token)
			handler.ServeHTTP(response, request)
			require.Equal(t, code, response.Code, response.Body.String())
			require.LessOrEqual(t, time.Since(began), 5*time.Second)
			return strings.TrimSpace(response.Body.String())
		}
		url := send(http.MethodPut, "http://example.com/pools/warm/claims/1", "alice", http.StatusOK)

		site.Freeze("x", "y")
		for _, pause := range []time.Duration{0, 10 * time.Second, 2 * time.Minute} {
			time.Sleep(pause)
			require.Equal(t, url, "http://"+send(http.MethodGet, url, "alice", http.StatusOK)+".example.com/")
		}
		send(http.MethodGet, url, "wrong", http.StatusUnauthorized)
		require.Contains(t, send(http.MethodGet, url, "bob", http.StatusServiceUnavailable), "no quorum")
	})
}
