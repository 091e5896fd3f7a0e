package agentapi

import (
	"context"
	"time"
)

const (
	// MetricsSubresource of an agent's object returns that agent's metrics.
	MetricsSubresource = "keelson-metrics"

	// MetricsContentType is the content type of Prometheus' text format.
	MetricsContentType = "text/plain; version=0.0.4; charset=utf-8"
)

// Meter is an Engine that measures its runs.
type Meter interface {
	// Measure returns the current usage by Run.ID.
	Measure(ctx context.Context) (map[string]Measurement, error)
}

// Measurement is the resource usage of a run. A field is nil if the runtime does not measure it.
type Measurement struct {
	CPU                     *time.Duration // never decreases
	MemoryBytes, LayerBytes *uint64
}
