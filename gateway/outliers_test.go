package gateway

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// conduct is the outcome of one request in a model of a set.
type conduct struct {
	upload, wait, stream time.Duration
	code                 int
}

// model sends requests to units at a fixed rate, with its own clock.
type model struct {
	replicas
	demand   demand
	inFlight *limit
	now      time.Time
	events   []modelEvent // by time
	findings []string
}

type modelEvent struct {
	at time.Time
	do func()
}

func newModel(units, concurrency int) *model {
	m := &model{now: time.Unix(1, 0), inFlight: newLimit("", 1, 1, 10_000)}
	m.intN = rand.New(rand.NewPCG(3, 4)).IntN // the rule is statistical, so any result has some chance
	m.demand = demand{concurrency: cmp.Or(concurrency, 128), fills: concurrency > 0}
	for i := range units {
		unit := kind.Pod.New()
		unit.Name, unit.UID = fmt.Sprint(i), types.UID(fmt.Sprint(i))
		m.ready = append(m.ready, &replica{unit: unit})
	}
	return m
}

func (m *model) after(d time.Duration, do func()) {
	at := m.now.Add(d)
	i, _ := slices.BinarySearchFunc(m.events, at, func(e modelEvent, at time.Time) int { return cmp.Or(e.at.Compare(at), -1) })
	m.events = slices.Insert(m.events, i, modelEvent{at: at, do: do})
}

// run returns how many requests each unit has got.
func (m *model) run(requests int, gap time.Duration, behave func(unit int) conduct) []int {
	got := make([]int, len(m.ready))
	for range requests {
		for _, f := range m.outliers.arrive(m.ready, m.now) {
			m.findings = append(m.findings, f.unit.GetName()+": "+string(f.symptom))
		}
		r := m.pickTrial(&m.demand, m.inFlight, m.now)
		s := &sample{trial: r != nil}
		if r == nil {
			r, _ = m.pick(&m.demand, m.inFlight, m.now)
		}
		unit := slices.Index(m.ready, r)
		got[unit]++
		m.send(r, s, behave(unit))
		next := m.now.Add(gap)
		for len(m.events) > 0 && !m.events[0].at.After(next) {
			e := m.events[0]
			m.now, m.events = e.at, m.events[1:]
			e.do()
		}
		m.now = next
	}
	return got
}

func (m *model) send(r *replica, s *sample, c conduct) {
	o, result := &m.outliers, outcome{source: fromUnit, code: cmp.Or(c.code, http.StatusOK)}
	_ = m.inFlight.units.take(r.unit.GetUID())
	o.assign(&r.health, s, m.now)
	m.after(c.upload, func() { o.sent(&r.health, s, m.now) })
	if c.code == statusAbandoned {
		result.source = fromGateway
	} else {
		m.after(c.upload+c.wait, func() { o.answered(&r.health, s, m.now) })
	}
	m.after(c.upload+c.wait+c.stream, func() {
		o.ended(&r.health, s, result, true, m.now)
		m.inFlight.units.release(r.unit.GetUID())
	})
}

const quick = 20 * time.Millisecond

func always(c conduct) func(int) conduct { return func(int) conduct { return c } }

func sometimes(percent int, c conduct) func(int) conduct {
	r := rand.New(rand.NewPCG(1, 2))
	return func(int) conduct {
		if r.IntN(100) < percent {
			return c
		}
		return conduct{wait: quick}
	}
}

// inBursts is c for the first requests of each 200.
func inBursts(length int, c conduct) func(int) conduct {
	n := 0
	return func(int) conduct {
		if n++; n%200 < length {
			return c
		}
		return conduct{wait: quick}
	}
}

// forEachLoad starts with a set that has served quick requests.
func forEachLoad(t *testing.T, name string, units int, test func(t *testing.T, m *model, gap time.Duration)) {
	for _, concurrency := range []int{0, 10} {
		for _, gap := range []time.Duration{5 * time.Millisecond, 100 * time.Millisecond, time.Second} {
			t.Run(fmt.Sprintf("%s, %d units, concurrency %d, every %s", name, units, concurrency, gap), func(t *testing.T) {
				m := newModel(units, concurrency)
				m.run(100, gap, always(conduct{wait: quick}))
				test(t, m, gap)
			})
		}
	}
}

func TestASickUnitIsAvoidedNamedAndTakenBack(t *testing.T) {
	failure := conduct{code: http.StatusInternalServerError}
	for name, c := range map[string]struct {
		behave     func(int) conduct
		want       symptom
		maxPercent int // of the requests
	}{
		"hangs":                {behave: always(conduct{wait: 5 * time.Second, code: statusAbandoned}), want: hangs, maxPercent: 1},
		"hangs, hasty clients": {behave: always(conduct{wait: 300 * time.Millisecond, code: statusAbandoned}), maxPercent: 1},
		"fails":                {behave: always(failure), want: fails, maxPercent: 1},
		"fails late":           {behave: always(conduct{stream: 500 * time.Millisecond, code: failure.code}), want: fails, maxPercent: 1},
		"fails half":           {behave: sometimes(50, failure), want: fails, maxPercent: 5},
		"is slow":              {behave: always(conduct{wait: 10 * quick}), want: isSlow, maxPercent: 1},
	} {
		forEachLoad(t, name, 3, func(t *testing.T, m *model, gap time.Duration) {
			behave := func(unit int) conduct {
				if unit == 0 {
					return c.behave(unit)
				}
				return conduct{wait: quick}
			}
			m.run(max(60, int(10*time.Second/gap)), gap, behave)
			require.LessOrEqual(t, m.run(2000, gap, behave)[0], 20*c.maxPercent)
			require.Len(t, m.findings, 1)
			require.Contains(t, m.findings[0], "0: "+string(c.want))

			m.run(max(250, int(15*time.Second/gap)), gap, always(conduct{wait: quick}))
			require.Equal(t, []string{"0: "}, m.findings[1:])
			require.Greater(t, m.run(300, gap, always(conduct{wait: quick}))[0], 60)
		})
	}
}

func TestRequestsThatAreBadAtEveryUnitNameNone(t *testing.T) {
	failure, longPoll := conduct{code: http.StatusInternalServerError}, conduct{wait: 30 * time.Second}
	abandoned := conduct{wait: 5 * time.Second, code: statusAbandoned}
	for name, behave := range map[string]func(int) conduct{
		"long polls": always(longPoll), "many long polls": sometimes(50, longPoll), "few long polls": sometimes(5, longPoll),
		"bursts of long polls": inBursts(12, longPoll), "streams": always(conduct{wait: quick, stream: time.Minute}),
		"uploads": sometimes(80, conduct{upload: time.Minute, wait: quick}), "all slow": always(conduct{wait: 10 * quick}),
		"all hang": always(abandoned), "a client provokes hangs": sometimes(20, abandoned), "all fail": always(failure),
		"a client provokes many errors": sometimes(60, failure), "a client provokes few errors": sometimes(5, failure),
		"bursts of errors": inBursts(15, failure),
	} {
		for _, units := range []int{1, 3} {
			forEachLoad(t, name, units, func(t *testing.T, m *model, gap time.Duration) {
				got := m.run(2000, gap, behave)
				require.Empty(t, m.findings)
				if !m.demand.fills {
					require.Greater(t, slices.Min(got), 200, "requests by unit: %v", got)
				}
			})
		}
	}
}

func TestTheFirstGoodUnitAmongSlowOnesGetsTheRequests(t *testing.T) {
	const gap = 200 * time.Millisecond
	r := rand.New(rand.NewPCG(1, 2))
	slow := func(int) conduct {
		return []conduct{{wait: 3 * time.Second}, {wait: 20 * time.Second}, {wait: 4 * time.Second, code: statusAbandoned}}[r.IntN(3)]
	}
	m := newModel(5, 0)
	m.run(500, gap, slow)
	m.ready[0] = &replica{unit: m.ready[0].unit}
	got := m.run(100, gap, func(unit int) conduct {
		if unit == 0 {
			return conduct{wait: quick}
		}
		return slow(unit)
	})
	require.Greater(t, got[0], 80)
}
