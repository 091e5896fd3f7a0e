package gateway_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/gateway"
)

// scrape returns Keelson's series at the server's /metrics, without what they have in common.
func (s *service) scrape() string {
	s.Advance(time.Millisecond)
	response := httptest.NewRecorder()
	s.ControlPlane().HandlerFor(authn.System("admin")).ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	var lines strings.Builder
	for line := range strings.Lines(response.Body.String()) {
		if rest, ok := strings.CutPrefix(line, "keelson_"); ok {
			lines.WriteString(rest)
		}
	}
	common := strings.NewReplacer(`resource="apps.example.com",`, "", `namespace="default",`, "", `,tenant="default"`, "", `"`, "")
	return common.Replace(lines.String())
}

func (s *service) requireSeries(lines ...string) {
	s.t.Helper()
	text := s.scrape()
	for _, line := range lines {
		require.Contains(s.t, text, line+"\n")
	}
}

func TestMetricsOfTwoGateways(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		spec := serving(10 * time.Second)
		spec.StartsIn = 2 * time.Second
		s.startSet(1, spec)
		s.start("web", spec)
		s.Advance(30 * time.Second)
		one, two := s.front(gateway.Config{Metrics: s.self.Metrics()}), s.front(gateway.Config{Metrics: s.ControlPlane().Metrics()})
		toSet, toUnit := one.getMany(3, "pool"), two.getMany(4, "web")
		s.requireSeries("requests_in_flight{set=pool} 3", "requests_in_flight{set=} 4")
		s.requireSeries("set_down{resource=appsets.example.com,set=pool} 0") // although its only unit is still waking
		requireAll(t, 3, toSet, "200")
		requireAll(t, 4, toUnit, "200")
		require.Contains(t, two.get("pool"), "200")
		require.Contains(t, two.get("pool?port=none"), "404")
		s.Advance(time.Millisecond) // the requests can finish before the dial that has woken their unit
		s.RestartControlPlane()
		s.requireSeries(
			"requests_total{code=2xx,set=pool,source=unit} 4", "requests_total{code=404,set=pool,source=gateway} 1",
			"requests_total{code=502,set=pool,source=gateway} 0", "requests_in_flight{set=pool} 0",
			"request_duration_seconds_bucket{set=pool,le=1} 2", "request_duration_seconds_bucket{set=pool,le=5} 5",
			"wakeups_total{set=pool} 1", "wakeups_total{set=} 1",
			"wakeup_duration_seconds_bucket{le=1} 0", "wakeup_duration_seconds_bucket{le=5} 2")
	})
}

func TestLabelsAreBoundedAndExpire(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(777) }
		s.startSet(1, serving(0))
		f := s.frontWith(s.Client(), func(r *http.Request) (gateway.Target, error) {
			if r.Host == "private" {
				return gateway.Target{}, &gateway.Error{Code: http.StatusUnauthorized}
			}
			return gateway.Target{Namespace: "default", Set: r.Host, Port: "http", Tenant: r.FormValue("tenant")}, nil
		}, gateway.Config{Sets: appSets.Kind(), Metrics: s.self.Metrics()})
		accounts := func() int { return strings.Count(s.scrape(), "requests_in_flight") }
		require.Contains(t, f.get("invented"), "404")
		require.Contains(t, f.get("private"), "401")
		require.Equal(t, 1, accounts())
		for i := range 510 {
			require.Contains(t, f.get(fmt.Sprintf("pool?tenant=%%ff%d", i)), "777")
		}
		require.Equal(t, 501, accounts())
		s.machine.Stop() // which makes the hour cheap
		s.StopControlPlane()
		s.Advance(61 * time.Minute)
		s.RestartControlPlane()
		require.Equal(t, 1, accounts())
		s.requireSeries(
			"requests_total{code=5xx,namespace=,set=,source=unit,tenant=} 10",
			"requests_total{code=4xx,namespace=,set=,source=route,tenant=} 1")
	})
}

func TestAFailedRequestCanBeTraced(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/hangs":
				<-r.Context().Done()
			case "/begins":
				_ = http.NewResponseController(w).Flush()
				time.Sleep(time.Second)
			}
			panic(http.ErrAbortHandler)
		}
		s.start("web", serving(0))
		core, logs := observer.New(zap.WarnLevel)
		f := s.front(gateway.Config{Logger: zap.New(core), Metrics: s.self.Metrics()})
		for given, want := range map[string]string{"": `^\w{26}$`, "of-the-balancer": "^of-the-balancer$"} {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://web/cart?key=secret", nil)
			require.NoError(t, err)
			r.Header.Set("X-Request-Id", given)
			response, err := f.Do(r)
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			id, fields := response.Header.Get("X-Request-Id"), logs.TakeAll()[0].ContextMap()
			require.Regexp(t, want, id)
			require.Equal(t, id, fields["requestID"])
			require.Subset(t, fields, map[string]any{"code": int64(502), "path": "/cart", "unit": "default/web", "agent": "a"})
			require.NotContains(t, fmt.Sprint(fields), "secret")
		}
		require.Contains(t, f.get("web/begins"), "EOF")
		f.Timeout = time.Second
		require.Regexp(t, "deadline exceeded|canceled", f.get("web/hangs"))
		s.requireSeries(
			"requests_total{code=502,set=,source=gateway} 2", "requests_total{code=499,set=,source=gateway} 1",
			"broken_responses_total{set=} 1", "requests_in_flight{set=} 0")
		require.Equal(t, 1, logs.Len())
		require.Contains(t, logs.All()[0].ContextMap()["error"], "broke off")
	})
}

func TestTheApplicationLearnsWhichUnitHasResponded(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.startSet(3, serving(0))
		f := s.frontWith(s.Client(), func(r *http.Request) (gateway.Target, error) {
			target, err := s.route(r)
			target.OnResponse = func(unit kind.Instance, response *http.Response) { response.Header.Set("Served-By", unit.GetName()) }
			return target, err
		}, gateway.Config{})
		for range 10 {
			response, err := f.Get("http://pool")
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			require.Equal(t, http.StatusOK, response.StatusCode)
			require.Equal(t, response.Header.Get("Unit"), response.Header.Get("Served-By"))
		}
	})
}
