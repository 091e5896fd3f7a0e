package agents

import (
	"cmp"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/agents/fleet"
	"github.com/keelson-dev/keelson/internal/cluster/unitstate"
)

// metrics counts agents and units when it is scraped, on the member that runs the controllers.
type metrics struct {
	pools                  *Pools
	agents, units, longest *prometheus.Desc
	closed, offline        *prometheus.Desc
	wait                   *prometheus.HistogramVec
}

func newMetrics(p *Pools) *metrics {
	return &metrics{
		pools:   p,
		agents:  prometheus.NewDesc("keelson_agents", "Agents by state.", []string{"resource", "state"}, nil),
		units:   prometheus.NewDesc("keelson_units", "Declared units by phase.", []string{"resource", "phase"}, nil),
		longest: prometheus.NewDesc("keelson_unit_longest_wait_seconds", "Longest wait of a unit in the queue.", []string{"resource"}, nil),
		closed: prometheus.NewDesc("keelson_agents_closed", "Agents that are closed to a namespace because its units fail there.",
			[]string{"resource", "namespace"}, nil),
		offline: prometheus.NewDesc("keelson_agent_offline_since_seconds", "Unix time since which a lost agent is offline.",
			[]string{"resource", "name"}, nil),
		wait: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "keelson_unit_wait_seconds", Help: "Time that units waited for an agent.", Buckets: prometheus.ExponentialBuckets(1, 2, 17),
		}, []string{"resource"}),
	}
}

// Metrics returns the collector of the pools' metrics.
func (p *Pools) Metrics() prometheus.Collector { return p.metrics }

// Describe implements prometheus.Collector.
func (m *metrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.agents
	out <- m.closed
	out <- m.offline
	out <- m.units
	out <- m.longest
	m.wait.Describe(out)
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(out chan<- prometheus.Metric) {
	m.wait.Collect(out)
	for _, p := range m.pools.all {
		if r := p.running.Load(); r != nil {
			m.collectAgents(r, out)
			for _, c := range r.unitControllers {
				m.collectUnits(c, out)
			}
		}
	}
}

func (m *metrics) collectAgents(r *lifecycle, out chan<- prometheus.Metric) {
	counts := map[string]float64{"ready": 0, "draining": 0, "unhealthy": 0, "stopped": 0, "lost": 0}
	closed := map[string]float64{}
	for _, obj := range r.Agents.List() {
		lease, _ := r.Leases.Get(agentapi.LeaseNamespace, r.view.LeaseName(obj.GetName()))
		for namespace := range agentapi.Closures(obj.GetAnnotations()[agentapi.ClosedAnnotation]) {
			closed[namespace]++
		}
		switch {
		case agent.Ready(obj) && obj.GetAnnotations()[agentapi.ProblemAnnotation] != "":
			counts["unhealthy"]++
		case agent.Ready(obj) && fleet.Draining(obj):
			counts["draining"]++
		case agent.Ready(obj):
			counts["ready"]++
		case lease == nil || fleet.Held(lease) || agentapi.StateOf(lease).Left:
			counts["stopped"]++
		default:
			counts["lost"]++
			if since, err := time.Parse(time.RFC3339, obj.GetAnnotations()[agentapi.OfflineSinceAnnotation]); err == nil {
				out <- prometheus.MustNewConstMetric(m.offline, prometheus.GaugeValue, float64(since.Unix()), r.resource, obj.GetName())
			}
		}
	}
	for namespace, n := range closed {
		out <- prometheus.MustNewConstMetric(m.closed, prometheus.GaugeValue, n, r.resource, namespace)
	}
	for state, n := range counts {
		out <- prometheus.MustNewConstMetric(m.agents, prometheus.GaugeValue, n, r.resource, state)
	}
}

func (m *metrics) collectUnits(c *unitController, out chan<- prometheus.Metric) {
	counts := map[agent.Phase]float64{}
	var longest time.Duration
	for _, unit := range c.units.List() {
		phase := cmp.Or(c.status(unit).Phase, agent.Waiting)
		if phase == agent.Waiting {
			if needs, _ := c.needs(unit); needs.Suspended || c.data.AwaitsUncordon(unit) {
				phase = "Suspended" // so that it asks no autoscaler for agents
			} else if c.status(unit).Asleep() {
				phase = agentapi.Asleep // likewise
			} else if unitstate.AwaitsRetry(c.status(unit)) {
				phase = "Retrying" // likewise
			} else {
				longest = max(longest, c.waited(unit))
			}
		}
		counts[phase]++
	}
	for _, phase := range []agent.Phase{
		"Suspended", agent.Waiting, agent.Bound, agent.Running, agent.Stopping, agent.Stopped, agent.Succeeded, agent.Failed, agent.Canceled,
		"Retrying", agentapi.Asleep,
	} {
		out <- prometheus.MustNewConstMetric(m.units, prometheus.GaugeValue, counts[phase], c.Units.String(), string(phase))
	}
	out <- prometheus.MustNewConstMetric(m.longest, prometheus.GaugeValue, longest.Seconds(), c.Units.String())
}
