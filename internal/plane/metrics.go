package plane

import "github.com/prometheus/client_golang/prometheus"

// bothRegisterers registers collectors with the registry behind the API server's /metrics and with the application's.
type bothRegisterers struct {
	served, application prometheus.Registerer
}

// Register implements prometheus.Registerer.
func (b bothRegisterers) Register(c prometheus.Collector) error {
	if err := b.served.Register(c); err != nil {
		return err
	}
	err := b.application.Register(c)
	if err != nil {
		b.served.Unregister(c)
	}
	return err
}

// MustRegister implements prometheus.Registerer.
func (b bothRegisterers) MustRegister(all ...prometheus.Collector) {
	b.served.MustRegister(all...)
	b.application.MustRegister(all...)
}

// Unregister implements prometheus.Registerer.
func (b bothRegisterers) Unregister(c prometheus.Collector) bool {
	b.served.Unregister(c)
	return b.application.Unregister(c)
}

// setUpMetrics decides where components register their metrics. A control plane that listens always records them, for /metrics.
func (c *Core) setUpMetrics() {
	c.Metrics, c.ApplicationMetrics = c.cfg.Metrics, prometheus.NewRegistry()
	if c.cfg.Listen == "" && c.cfg.Listener == nil {
		return
	}
	registry := prometheus.NewRegistry()
	c.gatherer, c.Metrics = registry, registry
	if c.cfg.Metrics != nil {
		c.Metrics = bothRegisterers{registry, c.cfg.Metrics}
	}
}

// extraMetrics returns the metrics that /metrics serves in addition to the API server's own metrics.
func (c *Core) extraMetrics() prometheus.Gatherer {
	if c.gatherer == nil {
		return c.ApplicationMetrics
	}
	return prometheus.Gatherers{c.gatherer, c.ApplicationMetrics}
}

// Metrics returns Core.ApplicationMetrics of each control plane that is attached to s.
func (s *Self) Metrics() *prometheus.Registry {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.metrics == nil {
		s.metrics = prometheus.NewRegistry()
	}
	return s.metrics
}
