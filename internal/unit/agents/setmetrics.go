package agents

import (
	"cmp"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// maxSetSeries is how many sets of a kind have series, since tenants can create any number.
const maxSetSeries = 2000

// setGauges describe the sets in one scrape.
type setGauges struct {
	desired, available, sleeping, spare, missing, down, stalled, omitted *prometheus.GaugeVec
}

func newSetGauges() setGauges {
	ofSet := func(name, help string) *prometheus.GaugeVec { return newGauge(name, help, "namespace", "set") }
	return setGauges{
		desired:   ofSet("keelson_set_desired_units", "Units that the set should have."),
		available: ofSet("keelson_set_available_units", "Units that have been ready for minReadySeconds."),
		sleeping:  ofSet("keelson_set_sleeping_units", "Units that a connection would wake."),
		spare:     ofSet("keelson_set_spare_units", "Units of a set with spec.spare that serve, and are neither claimed nor busy."),
		missing:   ofSet("keelson_set_missing_units", "Desired units that are not ready, asleep, waking or suspended."),
		down:      ofSet("keelson_set_down", "1 if the set was rolled out, misses units, and has none that is ready, asleep or waking."),
		stalled:   ofSet("keelson_set_stalled", "1 if the rollout has exceeded its deadline, or the API rejects the set's units."),
		omitted:   newGauge("keelson_sets_omitted", "Sets that have no series, because there are too many. The healthiest are omitted."),
	}
}

func (g setGauges) all() []prometheus.Collector {
	return []prometheus.Collector{g.desired, g.available, g.sleeping, g.spare, g.missing, g.down, g.stalled, g.omitted}
}

func (g setGauges) add(resource string, sets []unitset.Health) {
	omitted := max(0, len(sets)-maxSetSeries)
	g.omitted.WithLabelValues(resource).Set(float64(omitted))
	if omitted > 0 {
		severity := func(h unitset.Health) int32 {
			return 2*oneIf(h.Down) + oneIf(h.Stalled || h.Missing > 0 || (h.IsPool && h.Spare == 0))
		}
		slices.SortStableFunc(sets, func(a, b unitset.Health) int { return cmp.Compare(severity(b), severity(a)) })
	}
	for _, h := range sets[:len(sets)-omitted] {
		set := func(gauge *prometheus.GaugeVec, n int32) {
			gauge.WithLabelValues(resource, h.Namespace, h.Name).Set(float64(n))
		}
		set(g.desired, h.Desired)
		set(g.available, h.Available)
		set(g.sleeping, h.Sleeping)
		set(g.missing, h.Missing)
		set(g.down, oneIf(h.Down))
		set(g.stalled, oneIf(h.Stalled))
		if h.IsPool {
			set(g.spare, h.Spare)
		}
	}
}

func oneIf(b bool) int32 {
	if b {
		return 1
	}
	return 0
}
