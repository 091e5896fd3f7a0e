package controlplane

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-dev/keelson/internal/plane"
)

// Metrics returns a registry for the application's own metrics, such as those of a gateway. The control plane serves them at /metrics.
// They do not reach Config.Metrics.
func (s *Self) Metrics() prometheus.Registerer { return (*plane.Self)(s).Metrics() }

// Metrics is like [Self.Metrics], for an existing control plane. It needs no Config.Self.
func (c *ControlPlane) Metrics() prometheus.Registerer { return coreOf(c).ApplicationMetrics }
