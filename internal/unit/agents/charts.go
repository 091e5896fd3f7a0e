package agents

import (
	"slices"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/telemetry/lasthour"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// unitCharts returns the charts without values. To add a series, name it here and record it in lifecycle.history.
func unitCharts() []adminapi.Chart {
	return []adminapi.Chart{
		{Title: "Units by state", Series: []adminapi.Series{
			{Name: adminapi.ReadySeries}, {Name: adminapi.NotReadySeries}, {Name: adminapi.LostSeries},
			{Name: adminapi.WaitingSeries}, {Name: adminapi.IdleSeries},
		}},
		{Title: "Failed runs", Counter: true, Series: []adminapi.Series{{Name: adminapi.FailedSeries}}},
		{Title: "Queue", Series: []adminapi.Series{{Name: adminapi.QueuedSeries}}},
	}
}

// Charts adds up the units of some resources, in one namespace or in all. It has no items unless this member runs the controllers.
func (p *Pools) Charts(resources []string, namespace string) adminapi.Charts {
	all := adminapi.Charts{Now: time.Now()}
	all.Step.Duration = lasthour.Step
	for _, pool := range p.all {
		r := pool.running.Load()
		for _, u := range pool.kinds {
			if r == nil || u.declared == nil || !slices.Contains(resources, u.Units.String()) {
				continue
			}
			if all.Items == nil {
				all.Items = unitCharts()
			}
			for _, chart := range all.Items {
				addValues(chart, &r.history, lasthour.Key{Resource: u.Units.String(), Namespace: namespace}, all.Now)
			}
			if since := r.history.Since(); since.After(all.Since) {
				all.Since = since
			}
		}
	}
	return all
}

// addValues adds a recorder's values for the resource and namespace of key to each series of a chart.
func addValues(chart adminapi.Chart, history *lasthour.Recorder, key lasthour.Key, now time.Time) {
	read := history.Gauge
	if chart.Counter {
		read = history.Counter
	}
	for i := range chart.Series {
		series := &chart.Series[i]
		if series.Values == nil {
			series.Values = make([]int, lasthour.Steps)
		}
		key.Name = series.Name
		for step, value := range read(key, now) {
			series.Values[step] += value
		}
	}
}

// chart records a change of a unit. It follows the informer on every member, so that the gauges are right when a term begins.
func (r *unitController) chart(old, unit kind.Instance) {
	history, now := &r.lifecycle.history, time.Now()
	key := func(obj kind.Instance, series string) lasthour.Key {
		return lasthour.Key{Resource: r.Units.String(), Namespace: obj.GetNamespace(), Name: series}
	}
	before, after := r.gaugesOf(old), r.gaugesOf(unit)
	for i := range before {
		if before[i] == after[i] {
			continue
		}
		if before[i] != "" {
			history.Add(key(old, before[i]), -1, now)
		}
		if after[i] != "" {
			history.Add(key(unit, after[i]), 1, now)
		}
	}
	same := old != nil && unit != nil && old.GetUID() == unit.GetUID()
	if same && unitstate.IsFailure(stopCause(r.status(old), r.status(unit))) {
		history.Count(key(unit, adminapi.FailedSeries), 1, now)
	}
}

// gaugesOf returns the series in which a unit counts: at most one by its state, and one for the queue. unit may be nil.
func (r *unitController) gaugesOf(unit kind.Instance) [2]string {
	if unit == nil {
		return [2]string{}
	}
	s := r.status(unit)
	switch state := unitstatus.Of(s); {
	case state.In(unitstate.Ended):
		return [2]string{}
	case state.In(unitstate.Suspended | unitstate.Asleep):
		return [2]string{adminapi.IdleSeries}
	case state.In(unitstate.Queued | unitstate.Waking): // other units do not wait for the scheduler
		return [2]string{adminapi.WaitingSeries, adminapi.QueuedSeries}
	case state.In(unitstate.Waiting):
		return [2]string{adminapi.WaitingSeries}
	case s.AgentLost:
		return [2]string{adminapi.LostSeries}
	case s.Available():
		return [2]string{adminapi.ReadySeries}
	}
	return [2]string{adminapi.NotReadySeries}
}
