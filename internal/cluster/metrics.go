package cluster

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
	c.Metrics = c.cfg.Metrics
	if c.cfg.Listen == "" && c.cfg.Listener == nil {
		return
	}
	registry := prometheus.NewRegistry()
	c.gatherer, c.Metrics = registry, registry
	if c.cfg.Metrics != nil {
		c.Metrics = bothRegisterers{registry, c.cfg.Metrics}
	}
}
