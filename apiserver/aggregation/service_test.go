package aggregation_test

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/aggregation"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/store"
)

const farService = `
{apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1.far.example.com},
  spec: {group: far.example.com, version: v1, groupPriorityMinimum: 1, versionPriority: 1, insecureSkipTLSVerify: true,
    service: {namespace: default, name: far}}}
---
{apiVersion: v1, kind: Service, metadata: {namespace: default, name: far}, spec: {clusterIP: None, ports: [{name: https, port: 443}]}}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {namespace: default, name: far, labels: {kubernetes.io/service-name: far}},
  addressType: IPv4, ports: [{name: https, port: 8443}], endpoints: [{addresses: [192.0.2.7]}]}`

func TestAvailabilityFollowsTheService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st, err := store.Open(t.Context(), store.Config{})
		require.NoError(t, err)
		defer func() { require.NoError(t, st.Close()) }()
		s, err := apiserver.New(st, apiserver.Config{Kinds: append(builtin.Kinds(), aggregation.Type().Kind())})
		require.NoError(t, err)
		ca, err := pki.NewCA("other", time.Hour)
		require.NoError(t, err)
		anyone := authn.Func(func(*http.Request) (authn.User, bool, error) { return authn.User{Name: "ann"}, true, nil })
		serving := &tls.Config{Certificates: []tls.Certificate{issue(t, ca, pki.Request{Hosts: []string{"far"}})}}
		remote, _ := listen(t, "remote", another(t, "far.example.com", anyone), serving)
		admin := s.Client(authn.System("admin"))
		var faults controllertest.Faults
		c, err := aggregation.New(faults.Wrap(admin), aggregation.Config{
			Versions: s.Versions, Publish: s.SetDelegates,
			Dial: func(ctx context.Context, _, address string) (net.Conn, error) {
				time.Sleep(100 * time.Millisecond)
				return remote.DialContext(ctx, "mem", address)
			},
		})
		require.NoError(t, err)
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		running.Go(func() { require.NoError(t, s.Run(ctx)) })
		running.Go(func() { require.NoError(t, c.Run(ctx)) })

		expect := func(reason string) {
			t.Helper()
			time.Sleep(2 * time.Second)
			a, err := client.For(admin, aggregation.Type()).Get(ctx, "", "v1.far.example.com")
			require.NoError(t, err)
			require.Equal(t, reason, a.Status.Conditions[0].Reason)
		}
		restore := func() {
			_, err = client.Apply(ctx, admin, s.Kinds(), []byte(farService))
			require.NoError(t, err)
			expect("Passed")
		}
		restore()
		_, err = client.Apply(ctx, admin, s.Kinds(), []byte(strings.Replace(farService, "versionPriority: 1", "versionPriority: 400", 1)))
		require.NoError(t, err)
		synctest.Wait()
		w := httptest.NewRecorder()
		s.HandlerFor(authn.System("admin")).ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/apis/far.example.com/v1", nil))
		require.Equal(t, http.StatusOK, w.Code, "a change of the priority has interrupted the API: %s", w.Body)

		require.NoError(t, client.For(admin, kind.Service).Delete(ctx, "default", "far"))
		expect("ServiceNotFound")

		restore()
		require.NoError(t, client.For(admin, kind.EndpointSlice).Delete(ctx, "default", "far"))
		expect("EndpointsNotFound")

		restore()
		require.Positive(t, faults.EndWatches(context.DeadlineExceeded))
		synctest.Wait()
		require.NoError(t, client.For(admin, kind.Service).Delete(ctx, "default", "far"))
		expect("ServiceNotFound")
	})
}
