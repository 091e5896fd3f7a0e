package gateway_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/gateway"
)

var _ map[gateway.Config]bool // it was released as comparable

func showStarting(t *gateway.Target) {
	t.Starting = replyWith(http.StatusServiceUnavailable, "starting")
}

func TestAPageStandsInForAUnitThatWakes(t *testing.T) {
	for _, host := range []string{"web", "pool"} {
		inService(t, func(t *testing.T, s *service) {
			spec := serving(5 * time.Minute)
			spec.StartsIn = 45 * time.Second // longer than WaitTimeout
			if host == "web" {
				require.NoError(t, s.submit(host, spec))
			} else {
				s.startSet(1, spec)
			}
			s.Advance(20 * time.Minute)
			registry := prometheus.NewRegistry()
			f := s.frontFor(showStarting, gateway.Config{Metrics: registry})
			response, err := f.Get("http://" + host)
			require.Equal(t, "503 starting", summarize(response, err))
			require.Equal(t, "no-store", response.Header.Get("Cache-Control"))
			families, err := registry.Gather()
			require.NoError(t, err)
			for _, family := range families {
				for _, metric := range family.GetMetric() {
					require.Zero(t, metric.GetCounter().GetValue(), "%s: the page is no failure", family.GetName())
				}
			}
			requireAll(t, 20, f.getMany(20, host), "503 starting")
			s.Advance(46 * time.Second)
			require.Contains(t, f.get(host), "200 "+host, "it has started without a request that waits")
			require.EqualValues(t, 1, s.wakes.Load())
			s.Advance(6 * time.Minute)
			require.Equal(t, "503 starting", f.get(host), "nothing has kept it awake")
			s.Advance(time.Minute)
		})
	}
}

func TestThePageHidesNeitherAFastStartNorAFailure(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.start("web", serving(time.Minute))
		s.Advance(2 * time.Minute)
		route := func(r *http.Request) (gateway.Target, error) {
			target, err := s.route(r)
			showStarting(&target)
			return target, err
		}
		denied := s.frontWith(s.self.ClientFor(authn.User{Name: "eve"}), route, gateway.Config{})
		require.Contains(t, denied.get("web"), "500 the gateway is misconfigured")
		f := s.frontFor(showStarting, gateway.Config{})
		require.Contains(t, f.post("web", "a"), "200 web")
		s.edit("web", func(n *agent.Needs) { n.Suspended = true })
		require.Equal(t, "503 the unit is suspended", f.get("web"))
		require.Equal(t, "503 the set has no units, or does not exist", f.get("pool"))
	})
}

func TestTheApplicationWritesErrorPages(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/abort" {
				panic(http.ErrAbortHandler)
			}
			replyWith(http.StatusInternalServerError, "the unit's own")(w, r)
		}
		s.start("web", serving(0))
		route := func(r *http.Request) (gateway.Target, error) {
			if r.Host == "login" {
				return gateway.Target{}, &gateway.Error{Code: http.StatusSeeOther, Header: http.Header{"Location": {"http://web/"}}}
			}
			return s.route(r)
		}
		page := func(w http.ResponseWriter, r *http.Request) {
			e := gateway.ErrorOf(r)
			e.Message = "<p>" + e.Message // which must not change the next response
			e.ServeHTTP(w, r)
		}
		core, logs := observer.New(zap.WarnLevel)
		f := s.frontWith(s.self.Client(), route, gateway.Config{ErrorHandler: http.HandlerFunc(page), Logger: zap.New(core)})
		for range 2 {
			require.Equal(t, "404 <p>Not Found", f.get("missing"))
		}
		require.Contains(t, f.get("web/a/../b"), "400 <p>")
		require.Equal(t, "500 the unit's own", f.get("login"))

		response, err := f.Get("http://pool")
		require.Contains(t, summarize(response, err), "503 <p>the set has no units")
		require.Equal(t, []string{"1"}, response.Header["Retry-After"])
		response, err = f.Get("http://web/abort")
		require.Equal(t, "502 <p>the unit has not sent a valid response", summarize(response, err))
		require.Equal(t, 1, logs.FilterField(zap.String("requestID", response.Header.Get("X-Request-Id"))).Len())
	})
}
