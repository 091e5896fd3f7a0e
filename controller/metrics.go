package controller

import (
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics registers the collectors of a manager and its controllers while the manager runs. It is nil without
// ManagerConfig.Metrics.
type metrics struct {
	registry prometheus.Registerer
	telling  *prometheus.HistogramVec // by resource

	mu         sync.Mutex
	pending    []prometheus.Collector
	registered []prometheus.Collector // not empty while the manager runs
}

const informerNames = "keelson_informer_"

func newMetrics(m *Manager) *metrics {
	lag := prometheus.HistogramOpts{
		Name:    informerNames + "lag_seconds",
		Help:    "Time from an informer's learning of a change until all handlers had been told.",
		Buckets: prometheus.ExponentialBuckets(10e-6, 4, 12), // 10 µs to 42 s
	}
	return &metrics{
		registry: m.cfg.Metrics,
		telling:  prometheus.NewHistogramVec(lag, []string{"resource"}),
		pending:  []prometheus.Collector{&managerCollector{m}},
	}
}

// told counts that handlers know what an informer learned at since.
func (m *metrics) told(resource string, since time.Time) {
	if m != nil {
		m.telling.WithLabelValues(resource).Observe(time.Since(since).Seconds())
	}
}

// add registers a controller's collector, at once if the manager is running.
func (m *metrics) add(c prometheus.Collector) error {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.registered) == 0 {
		m.pending = append(m.pending, c)
		return nil
	}
	if err := m.registry.Register(c); err != nil {
		return fmt.Errorf("register its metrics: %w", err)
	}
	m.registered = append(m.registered, c)
	return nil
}

func (m *metrics) register() error {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.pending {
		if err := m.registry.Register(c); err != nil {
			return err
		}
		m.registered = append(m.registered, c)
	}
	m.pending = nil
	return nil
}

func (m *metrics) unregister() {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.registered {
		m.registry.Unregister(c)
	}
	m.registered = nil
}
