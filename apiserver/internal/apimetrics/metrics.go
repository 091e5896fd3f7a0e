package apimetrics

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/version"

	"github.com/keelson-dev/keelson/internal/kubernetes/featuregates"
)

// Config describes a server.
type Config struct {
	Version version.Info
	Gates   map[string]bool       // the feature gates that differ from their default
	Seats   func() map[string]int // the nominal seats of each priority level; nil without flow control

	Objects func() map[schema.GroupResource]int // the number of stored objects; may be nil
	Extra   prometheus.Gatherer                 // served with the server's own; may be nil
}

// Metrics holds the metrics of one server. It is safe for concurrent use.
type Metrics struct {
	cfg      Config
	requests *requests
	health   *prometheus.GaugeVec
	checks   *prometheus.CounterVec
	expiry   prometheus.Histogram
}

// New returns empty metrics.
func New(cfg Config) *Metrics {
	native, given := cfg.Gates["NativeHistograms"]
	return &Metrics{
		cfg: cfg, requests: newRequests(native || !given),
		expiry: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "apiserver_client_certificate_expiration_seconds", Help: "Remaining lifetime of the certificate that authenticated a request.",
			Buckets: []float64{0, 1800, 3600, 7200, 21600, 43200, 86400, 172800, 345600, 604800, 2592000, 7776000, 15552000, 31104000},
		}),
		health: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "kubernetes_healthcheck", Help: "1 if a health check passed the last time it ran, else 0."},
			[]string{"name", "type"}),
		checks: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "kubernetes_healthchecks_total", Help: "Number of health checks by result."},
			[]string{"name", "type", "status"}),
	}
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range m.ofRequests() {
		c.Describe(ch)
	}
}

// Collect implements prometheus.Collector, with the metrics of requests. Those of the process are the application's to register.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range m.ofRequests() {
		c.Collect(ch)
	}
}

func (m *Metrics) ofRequests() []prometheus.Collector {
	return []prometheus.Collector{m.requests.total, m.requests.duration, m.requests.sli, m.requests.terminated, m.requests.deprecated, m.expiry}
}

// Certificate records the remaining lifetime of a request's client certificate.
func (m *Metrics) Certificate(left time.Duration) { m.expiry.Observe(left.Seconds()) }

// Checked records the result of a health check of an endpoint: healthz, livez or readyz.
func (m *Metrics) Checked(endpoint, name string, passed bool) {
	status := "error"
	if passed {
		status = "success"
	}
	m.health.WithLabelValues(name, endpoint).Set(number(passed))
	m.checks.WithLabelValues(name, endpoint, status).Inc()
}

// ServeSLIs serves /metrics/slis.
func (m *Metrics) ServeSLIs(w http.ResponseWriter, r *http.Request) {
	serve(w, r, nil, m.health, m.checks)
}

// ServeAll serves /metrics.
func (m *Metrics) ServeAll(w http.ResponseWriter, r *http.Request) {
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
	}
	v := m.cfg.Version
	build := gauge("kubernetes_build_info", "Always 1; the labels hold the server's version.",
		"major", "minor", "git_version", "git_commit", "git_tree_state", "build_date", "go_version", "compiler", "platform")
	build.WithLabelValues(v.Major, v.Minor, v.GitVersion, v.GitCommit, v.GitTreeState, v.BuildDate, v.GoVersion, v.Compiler, v.Platform).Set(1)
	features := gauge("kubernetes_feature_enabled", "1 if a Kubernetes feature gate is on, else 0.", "name", "stage")
	for _, g := range featuregates.All() {
		on, given := m.cfg.Gates[g.Name]
		if g.Stage == "GA" {
			g.Stage = ""
		}
		features.WithLabelValues(g.Name, g.Stage).Set(number(on || (!given && g.Default)))
	}
	seats := gauge("apiserver_flowcontrol_nominal_limit_seats", "Nominal number of seats of a priority level.", "priority_level")
	if m.cfg.Seats != nil {
		for level, n := range m.cfg.Seats() {
			seats.WithLabelValues(level).Set(float64(n))
		}
	}
	objects := gauge("apiserver_resource_objects", "Number of stored objects.", "group", "resource")
	if m.cfg.Objects != nil {
		for resource, n := range m.cfg.Objects() {
			objects.WithLabelValues(resource.Group, resource.Resource).Set(float64(n))
		}
	}
	serve(w, r, m.cfg.Extra, m, build, features, seats, objects, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
}

func serve(w http.ResponseWriter, r *http.Request, extra prometheus.Gatherer, all ...prometheus.Collector) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(all...) // the descriptors are constants
	gatherers := prometheus.Gatherers{registry}
	if extra != nil {
		gatherers = append(gatherers, extra)
	}
	promhttp.HandlerFor(gatherers, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}).ServeHTTP(w, r)
}

func number(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
