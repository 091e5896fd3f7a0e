package evidence

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	seeds       = 200
	reportTicks = 5   // a tick is a second
	deadline    = 600 // ticks
)

// request is a request in the model. A row of the table may change its client.
type request struct {
	*rand.Rand
	updated bool
	client  int
	tick    int
}

// conduct returns the result of a request, and after how many ticks the gateway knows it.
type conduct func(q *request) (Result, int)

// model is a rollout of a set with ten clients. Its first unit is ready after a tick, and needs ten more for its proof. Then a quarter of
// the replicas are replaced at each step, unless the answer is NotYetKnown. Gateways draw every request, which gives the rule the most
// chances to err.
type model struct {
	*rand.Rand
	rate                float64 // a second
	replicas, stepTicks int
	firstTick, lastTick int // of the traffic
	period              int // the ticks from one batch to the next, which each take one; 0 for steady traffic
	store               Store
	gateways            []modelGateway
}

type modelGateway struct {
	phase    int
	sequence uint64
	due      map[int]*[2]Counts // by the tick of the report; the second is the new template's
}

func newModel(seed uint64, leastRate int) *model {
	m := &model{Rand: rand.New(rand.NewPCG(seed, 1)), firstTick: -10, lastTick: deadline}
	rates := slices.DeleteFunc([]int{0, 1, 2, 5, 10, 20, 30, 50, 100}, func(rate int) bool { return rate < leastRate })
	m.rate, m.replicas = float64(rates[int(seed)%len(rates)]), 2+m.IntN(19)
	m.stepTicks = []int{1, 1, 11}[m.IntN(3)] // with minReadySeconds, each step has a proof
	for range 1 + m.IntN(4) {
		m.gateways = append(m.gateways, modelGateway{phase: m.IntN(reportTicks), due: map[int]*[2]Counts{}})
	}
	return m
}

func (m *model) steps() int {
	batch := (m.replicas + 3) / 4
	return (m.replicas - 1) / batch
}

// run returns when the rollout was stopped or completed, relative to its time without a judge.
func (m *model) run(behave conduct) (stopped bool, ticks int, relative float64) {
	const proofEnd = 11
	start, key := time.Unix(0, 0), Key{Name: "set"}
	next, left := proofEnd, m.steps()
	for tick := m.firstTick; tick < deadline; tick++ {
		now := start.Add(time.Duration(tick) * time.Second)
		m.report(tick, now)
		if tick >= 0 {
			switch answer := m.store.Judge(key, Rollout{Updated: "new", Stable: "old"}, now).Answer; {
			case answer == Worse:
				return true, tick, 0
			case answer != NotYetKnown && tick >= next:
				next, left = tick+m.stepTicks, left-1
			}
		}
		if left == 0 {
			return false, tick, float64(next) / float64(proofEnd+m.steps()*m.stepTicks)
		}
		m.send(tick, behave)
	}
	return true, deadline, 0
}

func (m *model) send(tick int, behave conduct) {
	if m.period > 0 && (tick-m.firstTick)%m.period != 0 {
		return
	}
	for at := m.ExpFloat64(); at < m.rate && tick <= m.lastTick; at += m.ExpFloat64() {
		q := request{Rand: m.Rand, updated: tick >= 1 && m.IntN(2) == 0, client: m.IntN(10), tick: tick}
		result, delay := behave(&q)
		g := &m.gateways[m.IntN(len(m.gateways))]
		known := tick + delay + 1
		for (known+deadline*reportTicks)%reportTicks != g.phase {
			known++
		}
		if g.due[known] == nil {
			g.due[known] = new([2]Counts)
		}
		side := 0
		if q.updated {
			side = 1
		}
		g.due[known][side].Count(result)
	}
}

func (m *model) report(tick int, now time.Time) {
	for i := range m.gateways {
		g := &m.gateways[i]
		due := g.due[tick]
		if due == nil {
			continue
		}
		g.sequence++
		rows := drawn(due[1], due[0]).Rows
		m.store.Add("user", &Report{Source: fmt.Sprint(i), Sequence: g.sequence, Sets: []SetReport{{Name: "set", Rows: rows}}}, now)
	}
}

func failIf(fails bool) (Result, int) {
	if fails {
		return Failed, 0
	}
	return Served, 0
}

// busy makes the first client send nine requests in ten.
func busy(behave conduct) conduct {
	return func(q *request) (Result, int) {
		if q.IntN(10) > 0 {
			q.client = 0
		}
		return behave(q)
	}
}

// TestRuleInRollouts prints its table with -v.
func TestRuleInRollouts(t *testing.T) {
	failsAll := func(q *request) (Result, int) { return failIf(q.updated) }
	failsFifth := func(q *request) (Result, int) { return failIf(q.updated && q.IntN(5) == 0) }
	provoked := func(q *request) (Result, int) { return failIf(q.client == 0) }
	framed := func(q *request) (Result, int) { return failIf(q.client == 0 && q.updated) }
	for name, c := range map[string]struct {
		behave      conduct
		leastRate   int
		least, most int     // of the seeds are stopped
		median      float64 // of the relative times; 0 for any
	}{
		"fails all":                  {behave: failsAll, leastRate: 1, least: seeds, most: seeds},
		"fails all, one busy client": {behave: busy(failsAll), leastRate: 1, least: seeds, most: seeds},
		"hangs": {leastRate: 1, least: seeds, most: seeds, behave: func(q *request) (Result, int) {
			if q.updated {
				return Hung, 15
			}
			return Served, 0
		}},
		"fails a fifth": {behave: failsFifth, leastRate: 20, least: seeds * 9 / 10, most: seeds},
		// Failures of both templates can hide a partial fault.
		"fails a fifth, provoked": {leastRate: 20, least: seeds * 8 / 10, most: seeds, behave: func(q *request) (Result, int) {
			return failIf(q.client == 0 || (q.updated && q.IntN(5) == 0))
		}},

		"dependency fails half":     {most: seeds / 100, behave: func(q *request) (Result, int) { return failIf(q.IntN(2) == 0) }},
		"dependency recovers":       {most: seeds / 100, behave: func(q *request) (Result, int) { return failIf(q.tick < 8) }},
		"provoked":                  {most: seeds / 100, behave: provoked, median: 1.2},
		"provoked by a busy client": {most: seeds / 100, behave: busy(provoked)},

		// A template that has only failed waits until its deadline, and no rule knows whose requests only the new template fails.
		"dependency fails":         {leastRate: 1, least: seeds, most: seeds, behave: func(*request) (Result, int) { return Failed, 0 }},
		"one client fails the new": {leastRate: 20, least: seeds * 9 / 10, most: seeds, behave: framed},

		"abandoned alike": {most: seeds / 100, behave: func(q *request) (Result, int) {
			if q.IntN(2) == 0 {
				return Abandoned, 0
			}
			return Served, 0
		}},

		"cold start":        {leastRate: 1, behave: func(q *request) (Result, int) { return failIf(q.updated && q.tick < 6) }},
		"good":              {median: 1.2, behave: func(*request) (Result, int) { return Served, 0 }},
		"background errors": {median: 1.2, behave: func(q *request) (Result, int) { return failIf(q.IntN(50) == 0) }},
		"long polls": {most: seeds / 100, median: 1.2, behave: func(q *request) (Result, int) {
			if q.IntN(3) == 0 {
				return Hung, 10
			}
			return Served, 0
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var stops []int
			var times []float64
			for seed := range uint64(seeds) {
				if stopped, ticks, relative := newModel(seed, c.leastRate).run(c.behave); stopped {
					stops = append(stops, ticks)
				} else {
					times = append(times, relative)
				}
			}
			t.Logf("stopped: %d of %d, after seconds %v; relative time of the others %.2f", len(stops), seeds, spread(stops), spread(times))
			require.GreaterOrEqual(t, len(stops), c.least)
			require.LessOrEqual(t, len(stops), c.most)
			if c.median > 0 {
				require.LessOrEqual(t, spread(times)[0], c.median)
			}
		})
	}
}

func TestRuleWithSparseTraffic(t *testing.T) {
	const seeds = 50 // a rollout that is held takes until its deadline
	good := func(*request) (Result, int) { return Served, 0 }
	for name, c := range map[string]struct {
		behave            conduct
		lastTick, stopped int
	}{
		"fails all":         {behave: func(q *request) (Result, int) { return failIf(q.updated) }, lastTick: deadline, stopped: seeds},
		"good":              {behave: good, lastTick: deadline},
		"good, and it ends": {behave: good, lastTick: 5},
	} {
		for _, gap := range []float64{3, 7, 30} {
			var stops int
			for seed := range uint64(seeds) {
				m := newModel(seed, 0)
				m.rate, m.firstTick, m.lastTick = 1/gap, -20*int(gap), c.lastTick
				if stopped, _, _ := m.run(c.behave); stopped {
					stops++
				}
			}
			require.Equal(t, c.stopped, stops, "%s, with a request every %v seconds", name, gap)
		}
	}
}

func TestRuleWithBatches(t *testing.T) {
	leaveIf := func(leaves bool) (Result, int) {
		if leaves {
			return Abandoned, 0
		}
		return Served, 0
	}
	for name, c := range map[string]struct {
		behave      conduct
		least, most int // of the seeds are stopped
	}{
		"fails all":         {least: seeds, most: seeds, behave: func(q *request) (Result, int) { return failIf(q.updated) }},
		"all are abandoned": {least: seeds, most: seeds, behave: func(q *request) (Result, int) { return leaveIf(q.updated) }},
		"fails a fifth": {least: seeds * 8 / 10, most: seeds, behave: func(q *request) (Result, int) {
			return failIf(q.updated && q.IntN(5) == 0)
		}},

		"good":              {behave: func(*request) (Result, int) { return Served, 0 }},
		"cold start":        {most: seeds / 100, behave: func(q *request) (Result, int) { return failIf(q.updated && q.tick < 6) }},
		"background errors": {most: seeds / 100, behave: func(q *request) (Result, int) { return failIf(q.IntN(50) == 0) }},
		"provoked":          {most: seeds / 100, behave: func(q *request) (Result, int) { return failIf(q.client == 0) }},
		"abandoned alike":   {most: seeds / 100, behave: func(q *request) (Result, int) { return leaveIf(q.IntN(2) == 0) }},
	} {
		t.Run(name, func(t *testing.T) {
			var stops []int
			for seed := range uint64(seeds) {
				m := newModel(seed, 20)
				m.period = 35 + m.IntN(86)
				m.firstTick = -1 - m.IntN(m.period)
				if stopped, ticks, _ := m.run(c.behave); stopped {
					stops = append(stops, ticks)
				}
			}
			t.Logf("stopped: %d of %d, after seconds %v", len(stops), seeds, spread(stops))
			require.GreaterOrEqual(t, len(stops), c.least)
			require.LessOrEqual(t, len(stops), c.most)
		})
	}
}

// spread returns the median, the 90th percentile and the maximum.
func spread[T int | float64](values []T) []T {
	if len(values) == 0 {
		return nil
	}
	slices.Sort(values)
	return []T{values[len(values)/2], values[len(values)*9/10], values[len(values)-1]}
}
