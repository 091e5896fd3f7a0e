package problems

import (
	"maps"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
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
		counts[classOf(ListOutdated)] = 1
	}
	c.keeper.mu.Unlock()

	series := []class{{cause: SetUnavailable, severity: adminapi.Warning}} // see blame
	for name := range causes {
		series = append(series, classOf(name))
	}
	for _, each := range series {
		out <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, float64(counts[each]), each.cause, string(each.severity))
	}
}
