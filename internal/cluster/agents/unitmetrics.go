package agents

import (
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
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
		g.states.WithLabelValues(resource, namespace, unitstate.Of(s).String(), ready).Inc()
		if s.Ended() {
			continue
		}
		if failing := g.failing.WithLabelValues(resource, namespace); isFailing(s) {
			failing.Inc()
		}
		if data := s.Data(); data != nil && data.Reason != "" && !c.data.AwaitsUncordon(unit) {
			g.stranded.WithLabelValues(resource, namespace, data.Reason).Inc()
		}
		if !unitstate.Holds(s) {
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

// isFailing also looks at the present reason, because a preparation that keeps failing in the same way is recorded only once.
func isFailing(s *agent.UnitStatus) bool {
	stop := s.LastStop()
	recent := stop != nil && agentapi.IsFailure(stop.Reason) && time.Since(stop.At.Time) < failingFor
	return recent || unitstate.Is(s, unitstate.Bound) && unitstate.Failure(s) != ""
}

// The values of the label cause. Agents and clients can write any reason.
var (
	evictionCauses = []string{"Evicted", "Preempted", "Evacuated", "KeepsFailing", unitstate.ReasonGangRestarts, agentapi.Restored}
	stopCauses     = append([]string{
		unitstate.ReasonCompleted, "Deleted", "Canceled", "SpecChanged", "Restarted", agentapi.Suspended, agentapi.Asleep,
		agentapi.GangFailed,
		"Error", agentapi.TimedOut, agentapi.OOMKilled, agentapi.ProbeFailed, agentapi.StartError, agentapi.PrepareFailed,
		unitstate.ReasonLost, "AgentRestarted", "AgentStopped", "AgentLeft", "SessionExpired", "ContainerLost", "Other",
	}, evictionCauses...)
)

// countStop counts the end of a run, if a change of a unit shows one. Only the leader calls it.
func (m *metrics) countStop(d *declared, old, unit kind.Instance) {
	var cause string
	switch {
	case old == nil:
	case unit != nil && unit.GetUID() == old.GetUID():
		cause = stopCause(d.status(old), d.status(unit))
	case unitstate.MayRun(d.status(old)): // it was deleted without a grace period
		cause = "Deleted"
	}
	if cause != "" {
		m.stops.WithLabelValues(d.Units.String(), cause).Inc()
	}
}

// stopCause returns one of stopCauses, or "" if a change shows no new stop.
func stopCause(was, now *agent.UnitStatus) string {
	before, stop := was.LastStop(), now.LastStop()
	isNew := stop != nil && (before == nil || before.Start != stop.Start || unitstate.FailsToPrepare(was, now))
	switch {
	case now.Phase == agent.Succeeded && !was.Ended(): // which keeps the stop before
		return unitstate.ReasonCompleted
	case !isNew:
		return ""
	case unitstate.CauseOf(was) == unitstate.CauseEvicted && stop.Reason == was.Reason && !slices.Contains(evictionCauses, stop.Reason):
		return string(unitstate.CauseEvicted) // or a tenant's eviction could pass for a lost agent
	case slices.Contains(stopCauses, stop.Reason):
		return stop.Reason
	}
	return "Other"
}
