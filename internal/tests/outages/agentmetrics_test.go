package outages

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
)

func TestAgentsJoinTheRegistryOfTheHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
		plane := platformConfig()
		plane.Metrics = registry
		fleet := agenttest.New(t, plane)
		add := func(name, label string) *agenttest.Agent {
			cfg := platformAgent(name)
			cfg.Runners = []agent.AnyRunner{agent.Runner[*app]{Kind: apps, Run: func(ctx context.Context, _ *agent.Task[*app]) error {
				<-ctx.Done()
				return nil
			}}}
			cfg.Metrics = prometheus.WrapRegistererWith(prometheus.Labels{"agent": label}, registry)
			return fleet.AddAgent(cfg)
		}
		byAgent := func(name string) map[string]float64 {
			fleet.Advance(5 * time.Second)
			families, err := registry.Gather()
			require.NoError(t, err)
			values := map[string]float64{}
			for _, family := range families {
				if family.GetName() == name {
					for _, m := range family.GetMetric() {
						values[m.GetLabel()[0].GetValue()] += m.GetGauge().GetValue()
					}
				}
			}
			return values
		}

		a, b := add("a", "a"), add("b", "b")
		unit := apps.New()
		unit.Namespace, unit.Name, unit.Spec.Agent = "default", "web", "b"
		_, err := client.For(fleet.Client(), apps).Create(t.Context(), unit)
		require.NoError(t, err)
		require.Equal(t, map[string]float64{"a": 1, "b": 1}, byAgent("keelson_agent_connected"))
		require.Equal(t, map[string]float64{"b": 1}, byAgent("keelson_agent_running_units"))

		w := httptest.NewRecorder()
		b.Agent().MetricsHandler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		require.Contains(t, w.Body.String(), "\nkeelson_agent_connected 1\n")

		err = add("c", "a").Wait()
		require.ErrorAs(t, err, new(prometheus.AlreadyRegisteredError))
		require.ErrorContains(t, err, "agent: Config.Metrics: ")
		require.Len(t, byAgent("keelson_agent_connected"), 2, "the collision leaves the first agent's metrics alone")

		a.Stop()
		require.Equal(t, map[string]float64{"b": 1}, byAgent("keelson_agent_connected"))
		a.Restart()
		require.Len(t, byAgent("keelson_agent_connected"), 2)
	})
}
