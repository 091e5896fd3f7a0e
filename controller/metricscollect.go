package controller

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// managerCollector collects the metrics of a manager's informers and election. Each controller has its own collector.
type managerCollector struct{ manager *Manager }

var _ prometheus.Collector = (*managerCollector)(nil)

func leaderDesc() *prometheus.Desc {
	return prometheus.NewDesc("leader_election_master_status", "1 if this process leads, by the name of the lease.", []string{"name"}, nil)
}

// informerMetric is read from the informers of a resource: those of several selections count together.
type informerMetric struct {
	desc  *prometheus.Desc
	value func([]informerState) float64
}

type informerState struct {
	objects, untold int
	late            time.Duration // since there is no stream
}

func informerMetrics() []informerMetric {
	of := func(name, help string, value func([]informerState) float64) informerMetric {
		return informerMetric{prometheus.NewDesc(informerNames+name, help, []string{"resource"}, nil), value}
	}
	sum := func(value func(informerState) int) func([]informerState) float64 {
		return func(all []informerState) (n float64) {
			for _, s := range all {
				n += float64(value(s))
			}
			return n
		}
	}
	return []informerMetric{
		of("objects", "Objects that informers have.", sum(func(s informerState) int { return s.objects })),
		of("untold_changes", "Changes that informers have and handlers have not been told.", sum(func(s informerState) int { return s.untold })),
		of("disconnected_seconds", "Time since an informer lost its watch: its objects may be that old. 0 while it has one.", func(all []informerState) float64 {
			late := slices.MaxFunc(all, func(a, b informerState) int { return int(a.late - b.late) })
			return late.late.Seconds()
		}),
	}
}

// Describe implements prometheus.Collector.
func (c *managerCollector) Describe(ch chan<- *prometheus.Desc) {
	c.manager.metrics.telling.Describe(ch)
	for _, m := range informerMetrics() {
		ch <- m.desc
	}
	ch <- leaderDesc()
}

// Collect implements prometheus.Collector.
func (c *managerCollector) Collect(ch chan<- prometheus.Metric) {
	m := c.manager
	m.metrics.telling.Collect(ch)
	informers := map[string][]informerState{}
	for _, i := range m.known() {
		informers[i.resource()] = append(informers[i.resource()], i.state())
	}
	for resource, all := range informers {
		for _, each := range informerMetrics() {
			ch <- prometheus.MustNewConstMetric(each.desc, prometheus.GaugeValue, each.value(all), resource)
		}
	}
	if m.election != nil {
		leads := 0.0
		if m.leads.Load() {
			leads = 1
		}
		ch <- prometheus.MustNewConstMetric(leaderDesc(), prometheus.GaugeValue, leads, m.cfg.LeaderElection.Name)
	}
}
