package agents

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// failingFor is how long a unit counts as failing after a failure. It spans the longest pause between restarts.
const failingFor = 2 * time.Minute

// unitGauges add up the units of each namespace. Each scrape has its own, so no series outlasts its units.
type unitGauges struct {
	states, failing, stranded, requests *prometheus.GaugeVec
}

func newGauge(name, help string, labels ...string) *prometheus.GaugeVec {
	return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, append([]string{"resource"}, labels...))
}

func newUnitGauges() unitGauges {
	return unitGauges{
		states:   newGauge("keelson_unit_states", "Units by state. Readiness is unknown on a lost agent.", "namespace", "state", "ready"),
		failing:  newGauge("keelson_units_failing", "Units that have failed lately, and are tried again.", "namespace"),
		stranded: newGauge("keelson_units_stranded", "Units whose lasting data is unlikely to be back soon.", "namespace", "reason"),
		requests: newGauge("keelson_unit_resources_held", "What units hold of the resources that agents offer.", "namespace", "name"),
	}
}

func (g unitGauges) all() []prometheus.Collector {
	return []prometheus.Collector{g.states, g.failing, g.stranded, g.requests}
}

// add counts the units of a kind. Tenants can request any resource, so only the offered ones get a series.
func (g unitGauges) add(c *unitController, units []kind.Instance, offered map[string]bool) {
	resource := c.Units.String()
	for _, unit := range units {
		s, namespace := c.status(unit), unit.GetNamespace()
		ready := strconv.FormatBool(s.Available())
		if s.AgentLost {
			ready = "unknown"
		}
		state := unitstatus.Of(s)
		if state.In(unitstate.Started) { // queries for running units must find all of them
			state = unitstate.Running
		}
		g.states.WithLabelValues(resource, namespace, state.String(), ready).Inc()
		if s.Ended() {
			continue
		}
		if failing := g.failing.WithLabelValues(resource, namespace); isFailing(s) {
			failing.Inc()
		}
		data := s.Data()
		unavailable := data != nil && data.Reason != ""
		if unavailable && !c.data.AwaitsUncordon(unit) && !unitstatus.Moving(s) {
			g.stranded.WithLabelValues(resource, namespace, data.Reason).Inc()
		}
		if !unitstatus.Holds(s) {
			continue
		}
		needs, _ := c.needs(unit) // the scheduler reports a panic
		for name, amount := range needs.Resources {
			if offered[name] {
				g.requests.WithLabelValues(resource, namespace, name).Add(float64(amount))
			}
		}
	}
}

// isFailing also looks at the current reason, because a preparation that keeps failing in the same way is recorded only once.
func isFailing(s *agent.UnitStatus) bool {
	stop := s.LastStop()
	recent := stop != nil && unitstate.IsFailure(stop.Reason) && time.Since(stop.At.Time) < failingFor
	return recent || (unitstatus.Is(s, unitstate.Bound) && unitstatus.Failure(s) != "")
}

// countStop counts the end of a run, if a change of a unit shows one. Only the leader calls it.
func (m *metrics) countStop(d *declared, old, unit kind.Instance) {
	var cause string
	switch {
	case old == nil:
	case unit != nil && unit.GetUID() == old.GetUID():
		cause = stopCause(d.status(old), d.status(unit))
	case unitstatus.MayRun(d.status(old)): // it was deleted without a grace period
		cause = unitstate.ReasonDeleted
	}
	if cause != "" {
		m.stops.WithLabelValues(d.Units.String(), cause).Inc()
	}
}

// stopCause returns the value of the cause label, or "" if a change shows no new stop.
func stopCause(was, now *agent.UnitStatus) string {
	before, stop := was.LastStop(), now.LastStop()
	isNew := stop != nil && (before == nil || before.Start != stop.Start || unitstatus.FailsToPrepare(was, now))
	switch {
	case now.Phase == agent.Succeeded && !was.Ended(): // a success keeps the previous stop
		return unitstate.ReasonCompleted
	case !isNew:
		return ""
	case unitstatus.CauseOf(was) == unitstate.CauseEvicted && stop.Reason == was.Reason && !unitstate.StopFor(stop.Reason).Eviction:
		return unitstate.ReasonEvicted
	}
	return unitstate.StopFor(stop.Reason).Metric
}
