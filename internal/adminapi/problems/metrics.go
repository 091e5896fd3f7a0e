package problems

import (
	"maps"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// collector has a series for each cause.
type collector struct {
	keeper *Keeper
	desc   *prometheus.Desc
}

func newCollector(k *Keeper) *collector {
	const help = "Current problems, on the member that runs the controllers."
	return &collector{keeper: k, desc: prometheus.NewDesc("keelson_problems", help, []string{"cause", "severity"}, nil)}
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(out chan<- *prometheus.Desc) { out <- c.desc }

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	c.keeper.mu.Lock()
	counts := maps.Clone(c.keeper.ledger.counts)
	if _, isOutdated := c.keeper.ledger.outdated(time.Now()); isOutdated && !c.keeper.cfg.OnDemand {
		counts[ListOutdated] = 1
	}
	c.keeper.mu.Unlock()
	for name, each := range causes {
		out <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, float64(counts[name]), name, string(each.severity))
	}
}
