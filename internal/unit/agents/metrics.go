package agents

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// metrics counts agents and units when it is scraped, on the member that runs the controllers.
type metrics struct {
	pools                       *Pools
	agents, units, longest      *prometheus.Desc
	closed, offline, unreported *prometheus.Desc
	wait                        *prometheus.HistogramVec
	stops, losses               *prometheus.CounterVec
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
		unreported: prometheus.NewDesc("keelson_agents_unreported", "Agents whose reports of data a restored cluster waits for.",
			[]string{"resource"}, nil),
		stops: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "keelson_unit_stops_total", Help: "Runs of units that have ended while this member led.",
		}, []string{"resource", "cause"}),
		losses: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "keelson_agent_losses_total", Help: "Agents that have timed out while this member led.",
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
	out <- m.unreported
	for _, c := range m.vectors(newUnitGauges(), newSetGauges()) {
		c.Describe(out)
	}
}

func (m *metrics) vectors(units unitGauges, sets setGauges) []prometheus.Collector {
	return slices.Concat([]prometheus.Collector{m.wait, m.stops, m.losses}, units.all(), sets.all())
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(out chan<- prometheus.Metric) {
	m.createCounters()
	unitGauges, setGauges := newUnitGauges(), newSetGauges()
	for _, p := range m.pools.all {
		r := p.running.Load()
		if r == nil {
			continue
		}
		m.collectAgents(r, out)
		offered := offeredResources(r)
		for _, c := range r.unitControllers {
			units := c.units.List()
			m.collectUnits(c, units, out)
			unitGauges.add(c, units, offered)
			if sets := c.view.Sets; sets != nil {
				setGauges.add(sets.Kind().String(), sets.Health(c.sets.List(), units, time.Now()))
			}
		}
	}
	for _, c := range m.vectors(unitGauges, setGauges) {
		c.Collect(out)
	}
}

// createCounters creates all series on every member, since increase() misses the first event of a series.
func (m *metrics) createCounters() {
	for _, p := range m.pools.all {
		m.losses.WithLabelValues(p.resource)
	}
	for _, d := range m.pools.declared {
		for reason := range unitstate.StopReasons() {
			m.stops.WithLabelValues(d.Units.String(), unitstate.StopFor(reason).Metric)
		}
	}
}

func offeredResources(r *lifecycle) map[string]bool {
	names := map[string]bool{}
	for _, obj := range r.Agents.List() {
		offer, _ := r.offer(obj) // the scheduler reports a panic
		for name := range offer.Resources {
			names[name] = true
		}
		for name := range offer.Devices {
			names[name] = true
		}
	}
	return names
}

// countLoss follows the Leases on every member. An agent can be lost and back between two scrapes.
func (r *lifecycle) countLoss(old, now *coordinationv1.Lease) {
	if r.running.Load() != r || !isLoss(old, now) {
		return
	}
	name, own := agentapi.NameOfLease(now.Name, r.resource)
	if obj, exists := r.Agents.Get("", name); !own || (exists && isInMaintenance(obj, now)) {
		return
	}
	r.pools.metrics.losses.WithLabelValues(r.resource).Inc()
}

// isInMaintenance reports whether an agent was drained and has stopped in order. It is not lost then, although its Lease has expired.
func isInMaintenance(obj kind.Instance, lease *coordinationv1.Lease) bool {
	return fleet.Evacuated(obj) && agentapi.StateOf(lease).Stopped
}

// isLoss reports whether a change of a Lease shows that its agent was lost.
func isLoss(old, now *coordinationv1.Lease) bool {
	return now != nil && fleet.Live(old) && !fleet.Held(now) && !agentapi.StateOf(now).Left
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
		case isInMaintenance(obj, lease):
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
	out <- prometheus.MustNewConstMetric(m.unreported, prometheus.GaugeValue, float64(len(r.records.Unreported())), r.resource)
	for state, n := range counts {
		out <- prometheus.MustNewConstMetric(m.agents, prometheus.GaugeValue, n, r.resource, state)
	}
}

func (m *metrics) collectUnits(c *unitController, units []kind.Instance, out chan<- prometheus.Metric) {
	counts := map[agent.Phase]float64{}
	var longest time.Duration
	for _, unit := range units {
		phase := cmp.Or(c.status(unit).Phase, agent.Waiting)
		if phase == agent.Waiting {
			if needs, _ := c.needs(unit); needs.Suspended || c.data.AwaitsUncordon(unit) {
				phase = "Suspended" // so that no autoscaler adds agents for it
			} else if c.status(unit).Asleep() {
				phase = unitstate.ReasonAsleep // likewise
			} else if unitstatus.AwaitsRetry(c.status(unit)) {
				phase = "Retrying" // likewise
			} else {
				longest = max(longest, c.waited(unit))
			}
		}
		counts[phase]++
	}
	for _, phase := range []agent.Phase{
		"Suspended", agent.Waiting, agent.Bound, agent.Running, agent.Stopping, agent.Stopped, agent.Succeeded, agent.Failed, agent.Canceled,
		"Retrying", unitstate.ReasonAsleep,
	} {
		out <- prometheus.MustNewConstMetric(m.units, prometheus.GaugeValue, counts[phase], c.Units.String(), string(phase))
	}
	out <- prometheus.MustNewConstMetric(m.longest, prometheus.GaugeValue, longest.Seconds(), c.Units.String())
}

// serveMetrics serves agentapi.MetricsSubresource. The request is routed like a request for a unit that is bound to the agent.
func (p *pool) serveMetrics(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	name := call.Object.GetName()
	own := &unitKind{pool: p, Units: p.Kind, binding: func(kind.Instance) *string { return &name }}
	return own.forward(ctx, http.MethodGet, agentapi.MetricsSubresource, &call)
}
