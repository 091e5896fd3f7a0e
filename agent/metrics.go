package agent

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// measureTimeout is half of Prometheus' default timeout, so that a runtime that hangs does not hide the other metrics.
const measureTimeout = 5 * time.Second

// MetricsHandler returns a handler that serves the metrics of the agent and its containers in Prometheus' text format. It authenticates
// no one, and waits until Run has begun. The API serves the same as the subresource keelson-metrics of the agent's object.
// See docs/metrics.md.
func (a *Agent) MetricsHandler() http.Handler { return &a.metrics }

// exporter measures only when it is scraped, and keeps nothing. The sizes of lasting data come from dataSizes.
type exporter struct {
	agent *Agent
	turn  chan struct{} // holds a value once the agent runs, except during a measurement
}

// Describe implements prometheus.Collector.
func (e *exporter) Describe(out chan<- *prometheus.Desc) { newScrape().Describe(out) }

// Collect implements prometheus.Collector. It reports nothing if another scrape takes too long.
func (e *exporter) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*measureTimeout)
	defer cancel()
	if s := e.measure(ctx); s != nil {
		s.Collect(out)
	}
}

func (e *exporter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s := e.measure(r.Context())
	if s == nil {
		http.Error(w, "the agent does not run yet, or another scrape is slow", http.StatusServiceUnavailable)
		return
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(s, prometheus.NewProcessCollector(prometheus.ProcessCollectorOpts{})) //nolint:staticcheck // collectors links SQL
	families, err := registry.Gather()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", agentapi.MetricsContentType)
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(w, family); err != nil {
			return
		}
	}
}

// measure returns nil if ctx is canceled before its turn.
func (e *exporter) measure(ctx context.Context) *scrape {
	if !await(ctx, e.turn) {
		return nil
	}
	defer rungroup.Notify(e.turn)

	a, s := e.agent, newScrape()
	session := a.session.Load()
	setFlag(s.connected, session != nil && session.remaining(session.id) > 0)
	setFlag(s.healthy, cmp.Or(a.disk.problem(), a.engine.currentProblem()) == "")
	if space := a.disk.measure(a.cfg.DataDir); space.bytes > 0 {
		s.diskSize.WithLabelValues().Set(float64(space.bytes))
		s.diskFree.WithLabelValues().Set(float64(space.freeBytes))
	}
	s.oomKills.WithLabelValues().Add(float64(a.oomKills.Load()))
	if len(a.supervisors) > 0 {
		a.sizes.addMetrics(ctx, s)
	}
	e.addUnits(s, e.measureRuns(ctx, s))
	return s
}

func (e *exporter) measureRuns(ctx context.Context, s *scrape) map[string]agentapi.Measurement {
	meter, ok := e.agent.engine.Engine.(agentapi.Meter)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	byRun, err := meter.Measure(ctx)
	if err != nil {
		e.agent.cfg.Logger.Info("cannot measure the containers", zap.Error(err))
	}
	setFlag(s.runtimeError, err != nil)
	return byRun
}

func (e *exporter) addUnits(s *scrape, byRun map[string]agentapi.Measurement) {
	for w := range e.agent.workers {
		run, kills := w.running.Load(), w.oomKills.Load()
		if run == nil && kills == 0 {
			continue
		}
		unit := w.unit()
		tenant := cmp.Or(unit.GetLabels()[e.agent.cfg.TenantLabel], unit.GetNamespace())
		labels := []string{w.kind.String(), unit.GetNamespace(), tenant, unit.GetLabels()[SetLabel], unit.GetName()}
		if kills > 0 { // also while it waits to restart
			s.oomEvents.WithLabelValues(labels...).Add(float64(kills))
		}
		if run == nil {
			continue
		}
		s.running.WithLabelValues(w.kind.String(), unit.GetNamespace(), tenant).Inc()
		used, measured := byRun[run.id]
		if measured {
			s.oomEvents.WithLabelValues(labels...) // increase() needs the 0
		}
		if used.CPU != nil {
			s.cpu.WithLabelValues(labels...).Add(used.CPU.Seconds())
		}
		if used.MemoryBytes != nil {
			s.memory.WithLabelValues(labels...).Add(float64(*used.MemoryBytes))
		}
		if used.LayerBytes != nil {
			s.layer.WithLabelValues(labels...).Add(float64(*used.LayerBytes))
		}
	}
}

// before serves agentapi.MetricsSubresource, and passes the control plane's other requests on.
func (e *exporter) before(next http.Handler) http.Handler {
	path := "/" + agentapi.MetricsSubresource + "/" + e.agent.id.Name
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == path && CallOf(r).Resource == e.agent.id.Resource {
			e.ServeHTTP(w, r)
		} else {
			next.ServeHTTP(w, r)
		}
	})
}
