package agent

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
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

func (e *exporter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	select {
	case <-e.turn:
	case <-r.Context().Done():
		http.Error(w, "the agent does not run yet, or another scrape is slow", http.StatusServiceUnavailable)
		return
	}
	families, err := e.measure(r.Context()).Gather()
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

func (e *exporter) measure(ctx context.Context) prometheus.Gatherer {
	defer rungroup.Notify(e.turn)
	a, s := e.agent, scrape{prometheus.NewRegistry()}
	s.MustRegister(prometheus.NewProcessCollector(prometheus.ProcessCollectorOpts{})) //nolint:staticcheck // collectors links database/sql
	session := a.session.Load()
	s.flag("keelson_agent_connected", "1 while heartbeats are acknowledged in time.", session != nil && session.remaining(session.id) > 0)
	problem := cmp.Or(a.disk.problem(), a.engine.currentProblem())
	s.flag("keelson_agent_healthy", "1 unless the disk or the runtime keeps new units off.", problem == "")
	if space := a.disk.measure(a.cfg.DataDir); space.bytes > 0 {
		s.gauge("keelson_agent_disk_size_bytes", "Size of the file system of DataDir.").WithLabelValues().Set(float64(space.bytes))
		s.gauge("keelson_agent_disk_free_bytes", "Free space in DataDir.").WithLabelValues().Set(float64(space.freeBytes))
	}
	s.counter("keelson_agent_oom_kills_total", "Processes of units that the kernel has killed for lack of memory.").
		WithLabelValues().Add(float64(a.oomKills.Load()))
	if len(a.supervisors) > 0 {
		a.sizes.addMetrics(ctx, s)
	}
	e.addUnits(s, e.measureRuns(ctx, s))
	return s
}

func (e *exporter) measureRuns(ctx context.Context, s scrape) map[string]agentapi.Measurement {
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
	s.flag("keelson_container_scrape_error", "1 if the runtime has not reported the usage of its containers.", err != nil)
	return byRun
}

func (e *exporter) addUnits(s scrape, byRun map[string]agentapi.Measurement) {
	running := s.gauge("keelson_agent_running_units", "Units that the agent runs.", "resource", "namespace", "tenant")
	names := []string{"resource", "namespace", "tenant", "set", "unit"}
	cpu := s.counter("keelson_container_cpu_seconds_total", "CPU time.", names...)
	oom := s.counter("keelson_container_oom_events_total", "Processes that the kernel has killed for lack of memory.", names...)
	memory := s.gauge("keelson_container_memory_bytes", "Working set, or resident memory of processes.", names...)
	layer := s.gauge("keelson_container_writable_layer_bytes", "Size of what the container has written outside of its mounts.", names...)
	for w := range e.agent.workers {
		run, kills := w.running.Load(), w.oomKills.Load()
		if run == nil && kills == 0 {
			continue
		}
		unit := w.unit()
		tenant := cmp.Or(unit.GetLabels()[e.agent.cfg.TenantLabel], unit.GetNamespace())
		labels := []string{w.kind.String(), unit.GetNamespace(), tenant, unit.GetLabels()[SetLabel], unit.GetName()}
		if kills > 0 { // also while it waits to restart
			oom.WithLabelValues(labels...).Add(float64(kills))
		}
		if run == nil {
			continue
		}
		running.WithLabelValues(w.kind.String(), unit.GetNamespace(), tenant).Inc()
		used, measured := byRun[run.id]
		if measured {
			oom.WithLabelValues(labels...) // increase() needs the 0
		}
		if used.CPU != nil {
			cpu.WithLabelValues(labels...).Add(used.CPU.Seconds())
		}
		if used.MemoryBytes != nil {
			memory.WithLabelValues(labels...).Add(float64(*used.MemoryBytes))
		}
		if used.LayerBytes != nil {
			layer.WithLabelValues(labels...).Add(float64(*used.LayerBytes))
		}
	}
}

// scrape has the metrics of one request.
type scrape struct{ *prometheus.Registry }

func (s scrape) gauge(name, help string, labels ...string) *prometheus.GaugeVec {
	return promauto.With(s).NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
}

func (s scrape) counter(name, help string, labels ...string) *prometheus.CounterVec {
	return promauto.With(s).NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
}

func (s scrape) flag(name, help string, value bool) {
	if gauge := s.gauge(name, help).WithLabelValues(); value {
		gauge.Set(1)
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
