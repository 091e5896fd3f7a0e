package aggregation

import (
	"maps"

	"github.com/prometheus/client_golang/prometheus"
)

// collector reports the availability of the servers that exist now, with kube-aggregator's names.
type collector struct {
	controller           *Controller
	unavailable, outages *prometheus.Desc
}

func (c *Controller) newCollector() collector {
	return collector{
		controller:  c,
		unavailable: prometheus.NewDesc("aggregator_unavailable_apiservice", "1 if an APIService is unavailable, else 0.", []string{"name"}, nil),
		outages:     prometheus.NewDesc("aggregator_unavailable_apiservice_total", "Number of times that an APIService became unavailable.", []string{"name", "reason"}, nil),
	}
}

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.unavailable
	ch <- c.outages
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	c.controller.mu.Lock()
	servers := maps.Clone(c.controller.servers)
	c.controller.mu.Unlock()
	for name, s := range servers {
		if s.fallback { // it has no APIService
			continue
		}
		s.mu.Lock()
		available, outages := s.available, maps.Clone(s.outages)
		s.mu.Unlock()
		value := 1.0
		if available {
			value = 0
		}
		ch <- prometheus.MustNewConstMetric(c.unavailable, prometheus.GaugeValue, value, name)
		for reason, n := range outages {
			ch <- prometheus.MustNewConstMetric(c.outages, prometheus.CounterValue, float64(n), name, reason)
		}
	}
}

// countOutage counts a failed check of a server that was available. Call it before learn.
func (s *server) countOutage(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil || !s.available {
		return
	}
	if s.outages == nil {
		s.outages = map[string]int{}
	}
	s.outages[conditionOf(err).Reason]++
}
