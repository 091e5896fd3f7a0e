package proxy_test

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

func TestHealthCheckNodePorts(t *testing.T) {
	here := netip.MustParseAddr("127.0.0.1")
	at := proxytest.FreePort(t, here)
	taken, err := net.Listen("tcp", at.String())
	require.NoError(t, err)
	balanced := func(port uint16) *corev1.Service {
		return proxytest.Service("web", "10.96.0.1", []string{"http:80", "https:443"}, externalLocal, func(s *corev1.Service) {
			s.Spec.Type, s.Spec.HealthCheckNodePort = corev1.ServiceTypeLoadBalancer, int32(port)
		})
	}
	c := proxytest.NewCluster()
	reports := make(chan string, 10)
	proxytest.Set(c, kind.Service, balanced(at.Port()))
	p, stop := start(t, c, &proxytest.Updating{}, proxy.Config{
		NodeName: "here", HealthAddress: here, RetryDelay: time.Millisecond,
		Report: func(_ *corev1.Service, _, message string) { reports <- message },
	})
	require.Contains(t, <-reports, "health-check node port: listen tcp "+at.String())
	require.NoError(t, taken.Close())

	ask := func() (code int, weight, body string) {
		resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get("http://" + at.String() + "/healthz")
		require.NoError(t, err)
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return resp.StatusCode, resp.Header.Get("X-Load-Balancing-Endpoint-Weight"), string(text)
	}
	for _, step := range []struct {
		endpoints []string
		code      int
		want      string
	}{
		{[]string{"10.0.0.1 node=here", "10.0.0.2 node=here", "10.0.0.3 node=there", "10.0.0.4 node=here notready"}, http.StatusOK, "2"},
		{[]string{"10.0.0.1 node=here terminating", "10.0.0.3 node=there"}, http.StatusServiceUnavailable, "0"},
	} {
		proxytest.Set(c, kind.EndpointSlice, proxytest.Slice("web", "a", []string{"http:80", "https:443"}, step.endpoints))
		require.NoError(t, p.WaitFor(t.Context(), func(tbl proxy.Table) bool { return len(tbl.Rules[0].Backends) == len(step.endpoints) }))
		require.Eventually(t, func() bool { // the port may not be bound yet
			conn, err := net.Dial("tcp", at.String())
			return err == nil && conn.Close() == nil
		}, 10*time.Second, time.Millisecond)
		code, weight, body := ask()
		require.Equal(t, step.code, code)
		require.Equal(t, step.want, weight)
		require.JSONEq(t, `{"service": {"namespace": "default", "name": "web"}, "localEndpoints": `+step.want+`, "serviceProxyHealthy": true}`, body)
	}

	other := proxytest.FreePort(t, here)
	proxytest.Set(c, kind.Service, balanced(other.Port()))
	require.Eventually(t, func() bool {
		conn, err := net.Dial("tcp", other.String())
		return err == nil && conn.Close() == nil
	}, 10*time.Second, time.Millisecond)
	_, err = net.Dial("tcp", at.String())
	require.Error(t, err, "the old port is given up")
	stop()
	_, err = net.Dial("tcp", other.String())
	require.Error(t, err, "who does not run is not healthy")
}

func TestHealthz(t *testing.T) {
	at := proxytest.FreePort(t, netip.MustParseAddr("127.0.0.1"))
	c, dp := proxytest.NewCluster(), &proxytest.Updating{}
	node := func(taints ...string) *corev1.Node {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "here"}}
		for _, key := range taints {
			n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: key, Effect: corev1.TaintEffectNoSchedule})
		}
		return n
	}
	dp.FailWith(errors.New("busy"))
	proxytest.Set(c, kind.Node, node("other"))
	p, stop := start(t, c, dp, proxy.Config{NodeName: "here", HealthzAddress: at, RetryDelay: time.Millisecond})
	ask := func(path string) (code int, body string) {
		resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get("http://" + at.String() + path)
		if err != nil {
			return 0, err.Error()
		}
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return resp.StatusCode, string(text)
	}
	becomes := func(path string, want int) string {
		t.Helper()
		var body string
		require.Eventually(t, func() bool {
			var code int
			code, body = ask(path)
			return code == want
		}, 10*time.Second, time.Millisecond, "%s %d", path, want)
		return body
	}
	require.Contains(t, becomes("/healthz", http.StatusServiceUnavailable), `"healthy":false`, "the dataplane has no rules yet")
	dp.FailWith(nil)
	<-p.Synced()
	require.Contains(t, becomes("/healthz", http.StatusOK), `"nodeEligible":true`)
	proxytest.Set(c, kind.Node, node("ToBeDeletedByClusterAutoscaler"))
	require.Contains(t, becomes("/healthz", http.StatusServiceUnavailable), `"nodeEligible":false`)
	becomes("/livez", http.StatusOK)
	becomes("/", http.StatusNotFound)

	other, err := proxy.New(c, dp, proxy.Config{HealthzAddress: at})
	require.NoError(t, err)
	require.ErrorContains(t, other.Run(t.Context()), "HealthzAddress: listen tcp "+at.String())
	stop()
	code, _ := ask("/healthz")
	require.Zero(t, code)
}
