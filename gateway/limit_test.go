package gateway_test

import (
	"net/http"
	"runtime/debug"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
	"github.com/keelson-dev/keelson/internal/conn/streammemory"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestATenantHasAShare(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(http.ResponseWriter, *http.Request) { time.Sleep(time.Second) }
		slow := serving(time.Minute)
		slow.StartsIn = 2 * time.Second
		s.start("web", slow)
		s.startSet(1, slow)
		route := func(r *http.Request) (gateway.Target, error) {
			target, err := s.route(r)
			target.Tenant = r.URL.RawQuery
			return target, err
		}
		f := s.frontWith(s.self.Client(), route, gateway.Config{MaxRequests: 8, MaxRequestsPerTenant: 4, MaxWaiting: 4})
		for _, host := range []string{"web", "pool"} {
			s.Advance(2 * time.Minute)
			own := f.getMany(2, host)
			require.Equal(t, "429 too many waiting requests for this tenant: the limit is 2", f.get(host))
			requireAll(t, 2, f.getMany(2, host+"?bob"), "200")
			requireAll(t, 2, own, "200")
			s.Advance(time.Second)

			own = f.getMany(4, host)
			require.Equal(t, "429 too many requests for this tenant: the limit is 4", f.get(host+"?default"))
			requireAll(t, 3, f.getMany(3, host+"?bob"), "200")
			requireAll(t, 4, own, "200")
		}
	})
}

func TestAGatewayAtTheMemoryLimitOfItsMember(t *testing.T) {
	testenv.Long(t)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(smallMemory))
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(http.ResponseWriter, *http.Request) { time.Sleep(10 * time.Second) }
		s.start("one", serving(0))
		s.start("two", serving(0))
		f := s.frontWith(s.remote(gatewayAdmin), s.route, gateway.Config{MaxRequests: 1000, MaxRequestsPerUnit: 1000})
		allowed := streammemory.Current().Member * streamlimit.PerGateway / streamlimit.Total
		results := f.getMany(allowed, "one")
		s.Advance(5 * time.Second)
		require.Equal(t, "429 too many connections for the control plane's memory", f.get("two"))
		requireAll(t, allowed, results, "200")
		require.Equal(t, "200 ", f.get("two"), "idle connections give way")
	})
}
