package gateway_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/gateway"
)

func TestASetServesUnitsThatTheGatewayCannotDecode(t *testing.T) {
	type narrowSpec struct {
		StartsIn int8 `json:"startsIn,omitempty"`
	}
	narrowApps := kind.Must(kind.Define[narrowSpec, agent.UnitStatus]("example.com/v1", "App"))
	inService(t, func(t *testing.T, s *service) {
		s.startSet(1, serving(0))
		route := func(*http.Request) (gateway.Target, error) {
			return gateway.Target{Namespace: "default", Set: "pool", Port: "http"}, nil
		}
		g, err := gateway.New(s.remote(gatewayAdmin), narrowApps.Kind(), route, gateway.Config{})
		require.NoError(t, err)
		defer g.Close()
		for i := range 30 { // through the watch, and then through new lists
			if i == 1 {
				s.editSet(func(spec *agent.SetSpec[appSpec]) { spec.Template.Spec.StartsIn = time.Millisecond })
			}
			s.Advance(5 * time.Second)
			response := httptest.NewRecorder()
			g.ServeHTTP(response, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
			require.Equal(t, http.StatusOK, response.Code, "request %d: %s", i, response.Body)
		}
	})
}
