package evidence

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// fixture is a store with a rollout of one set.
type fixture struct {
	Store
	now      time.Time
	sequence uint64
	wakeUps  int
}

var setKey = Key{Kind: "apps", Name: "set"}

func newFixture() *fixture {
	f := &fixture{now: time.Unix(1, 0)}
	f.OnChange("apps", func(Key) { f.wakeUps++ })
	f.verdict("1")
	return f
}

func (f *fixture) verdict(id string) Verdict {
	return f.Judge(setKey, Rollout{ID: id, Updated: "new", Stable: "old"}, f.now)
}

func (f *fixture) send(set SetReport) *Report {
	f.now, f.sequence, set.Name = f.now.Add(5*time.Second), f.sequence+1, setKey.Name
	report := &Report{Source: "gateway", Sequence: f.sequence, Kind: "apps", Sets: []SetReport{set}}
	f.Add("user", report, f.now)
	return report
}

func counts(failed, total int) (c Counts) {
	for i := range total {
		result, _ := failIf(i < failed)
		c.Count(result)
	}
	return c
}

func undrawn(updated, stable Counts) SetReport {
	rows := []Row{{Template: "new", Counts: updated}, {Template: "old", Counts: stable}}
	return SetReport{Rows: slices.DeleteFunc(rows, func(r Row) bool { return r.Total() == 0 })}
}

func drawn(updated, stable Counts) SetReport {
	r := undrawn(updated, stable)
	r.Rows = append(r.Rows, Row{Template: "new", Against: "old", Counts: updated}, Row{Template: "old", Against: "new", Counts: stable})
	return r
}

// open is a report in which both templates serve, and have the given open requests.
func open(updated, stable Row) SetReport {
	r := drawn(counts(0, 9), counts(0, 9))
	r.Rows[0].Streaming, r.Rows[0].Unanswered, r.Rows[1].Unanswered = updated.Streaming, updated.Unanswered, stable.Unanswered
	return r
}

func TestVerdicts(t *testing.T) {
	type reports = []SetReport
	times := func(n int, r SetReport) reports { return slices.Repeat(reports{r}, n) }
	one, oneOfStable := drawn(counts(1, 2), counts(0, 2)), drawn(counts(0, 2), counts(1, 2))
	burst, calm := drawn(counts(500, 1000), counts(0, 1000)), drawn(counts(0, 9), counts(0, 9))
	slow, stuck := Row{Unanswered: longTime - 1}, Row{Unanswered: longTime}
	stream := func(d time.Duration) SetReport { return SetReport{Rows: []Row{{Template: "new", Streaming: d}}} }
	for name, c := range map[string]struct {
		reports    reports // five seconds apart
		now, later Answer  // after ten minutes without requests
	}{
		"one failure":       {reports: times(1, one), now: AsGood, later: AsGood},
		"two failures":      {reports: times(2, one), now: NotYetKnown, later: AsGood},
		"nine failures":     {reports: times(9, one), now: NotYetKnown, later: AsGood},
		"ten failures":      {reports: times(10, one), now: Worse, later: Worse},
		"13 against one":    {reports: append(times(1, oneOfStable), times(13, one)...), now: NotYetKnown, later: AsGood},
		"14 against one":    {reports: append(times(1, oneOfStable), times(14, one)...), now: Worse, later: Worse},
		"two bursts":        {reports: times(2, burst), now: NotYetKnown, later: AsGood},
		"three bursts":      {reports: times(3, burst), now: Worse, later: Worse},
		"a short pause":     {reports: slices.Concat(times(2, burst), times(7, calm), times(1, burst)), now: Worse, later: Worse},
		"a long pause":      {reports: slices.Concat(times(2, burst), times(8, calm), times(2, burst)), now: NotYetKnown, later: AsGood},
		"among successes":   {reports: times(3, drawn(counts(4, 10000), counts(0, 10000))), now: Worse, later: Worse},
		"a quarter more":    {reports: times(9, drawn(counts(125, 500), counts(100, 500))), now: AsGood, later: AsGood},
		"beyond a quarter":  {reports: times(9, drawn(counts(126, 500), counts(100, 500))), now: NotYetKnown, later: AsGood},
		"both fail all":     {reports: times(9, drawn(counts(50, 50), counts(50, 50))), now: NotYetKnown, later: NotYetKnown},
		"the new is better": {reports: times(9, drawn(counts(0, 50), counts(50, 50))), now: AsGood, later: AsGood},
		"nothing was drawn": {reports: times(9, undrawn(counts(50, 100), counts(0, 100))), now: NotYetKnown, later: AsGood},
		"only the old":      {reports: times(1, undrawn(Counts{}, counts(0, 100))), now: NotYetKnown, later: NoEvidence},
		"only a failure":    {reports: times(1, drawn(counts(1, 1), counts(0, 1))), now: NotYetKnown, later: NotYetKnown},

		"open for under a minute": {reports: times(12, open(slow, Row{})), now: NotYetKnown, later: AsGood},
		"open for a minute":       {reports: times(13, open(slow, Row{})), now: AsGood, later: AsGood},
		"the new one is stuck":    {reports: times(13, open(stuck, slow)), now: NotYetKnown, later: AsGood},
		"both are stuck":          {reports: times(13, open(stuck, stuck)), now: AsGood, later: AsGood},
		"only young streams":      {reports: times(13, stream(longTime-1)), now: NotYetKnown, later: NoEvidence},
		"an old stream":           {reports: times(13, stream(longTime)), now: AsGood, later: AsGood},
	} {
		f := newFixture()
		for _, report := range c.reports {
			f.send(report)
		}
		require.Equal(t, c.now, f.verdict("1").Answer, name)
		f.now = f.now.Add(10 * time.Minute)
		require.Equal(t, c.later, f.verdict("1").Answer, name)
	}
}

func TestABurstCountsOnceHoweverManyGatewaysReportIt(t *testing.T) {
	f := newFixture()
	for range 20 {
		f.now = f.now.Add(-4500 * time.Millisecond)
		f.send(drawn(counts(50, 100), counts(0, 100)))
	}
	require.Equal(t, NotYetKnown, f.verdict("1").Answer)
}

func TestHowLongTrafficIsExpected(t *testing.T) {
	for name, c := range map[string]struct {
		served   int
		gap, end time.Duration
	}{
		"dense":               {served: 40, gap: 5 * time.Second, end: 9 * time.Second},
		"every ten seconds":   {served: 1, gap: 10 * time.Second, end: 48 * time.Second},
		"bursts":              {served: 40, gap: 30 * time.Second, end: 208 * time.Second},
		"just within a limit": {served: 1, gap: maxQuiet - time.Second, end: maxQuiet},
		"too rare":            {served: 1, gap: maxQuiet, end: 48 * time.Second},
	} {
		f := newFixture()
		f.Forget(setKey)
		for range 3 {
			f.now = f.now.Add(c.gap - 5*time.Second)
			f.send(undrawn(Counts{}, counts(0, c.served)))
		}
		f.now = f.now.Add(c.end - time.Second)
		require.Empty(t, f.Troubles(f.now), "that also prunes the store")
		require.True(t, f.verdict("1").Blameless, name)
		f.now = f.now.Add(time.Second)
		require.Equal(t, Verdict{}, f.verdict("1"), name)
	}
}

func TestATemplateThatGetsNoRequestsIsBlamelessOnlyByChance(t *testing.T) {
	f := newFixture()
	f.send(undrawn(Counts{}, counts(0, manyServed-1)))
	require.True(t, f.verdict("1").Blameless)
	f.send(undrawn(Counts{}, counts(0, 1)))
	require.False(t, f.verdict("1").Blameless)
	require.True(t, f.verdict("1").Unserved)
}

func TestLateHarmIsNotDiluted(t *testing.T) {
	f := newFixture()
	f.send(drawn(counts(500, 100_000), counts(500, 100_000)))
	f.now = f.now.Add(time.Minute)
	for range 3 {
		f.send(drawn(counts(10, 11), counts(0, 30)))
	}
	const text = "530 of 100033 requests failed, against 500 of 100090"
	require.Equal(t, Verdict{Answer: Worse, Text: text}, f.verdict("1"))
	require.Equal(t, 3, f.wakeUps)
	require.True(t, f.Troubles(f.now)[setKey].Stopped)
	want := []string{"30 of 123 requests failed in the last minute", "the new template is worse: " + text}
	require.Equal(t, want, f.Describe(setKey, f.now))
}

func TestOnlyRequestsOfTheRolloutCountAndOnlyOnce(t *testing.T) {
	f := newFixture()
	report := f.send(drawn(counts(6, 6), counts(0, 6)))
	f.Add("user", report, f.now)
	require.Equal(t, "6 of 6 requests failed, against 0 of 6", f.verdict("1").Text)

	f.verdict("2")
	early := drawn(counts(50, 50), counts(0, 50))
	early.Rows[0].Age, early.Rows[3].Age = 6*time.Second, 6*time.Second
	f.send(early)
	require.Equal(t, "the set has traffic, and this template has yet to serve a request", f.verdict("2").Text)

	f.now = f.now.Add(longTime)
	early.Rows[0].Age = time.Hour // a stream that has just ended
	f.send(early)
	require.Contains(t, f.verdict("2").Text, "50 of 50 requests failed")
}

func TestTroublesBeginAndEnd(t *testing.T) {
	f := newFixture()
	for range leastSlices {
		require.Empty(t, f.Troubles(f.now))
		f.send(undrawn(Counts{}, counts(50, 100)))
	}
	require.True(t, f.Troubles(f.now)[setKey].Failing)
	avoided := []Avoided{{Unit: "set-a", Reason: "it does not respond"}}
	for range recentTime/sliceTime - leastSlices + 1 {
		require.True(t, f.Troubles(f.now)[setKey].Failing)
		f.send(SetReport{Rows: []Row{{Counts: counts(0, 100)}}, Avoided: avoided})
	}
	require.False(t, f.Troubles(f.now)[setKey].Failing)
	require.Equal(t, avoided, f.Troubles(f.now)[setKey].Avoided)
	require.Empty(t, f.Troubles(f.now.Add(avoidedLife)))
}

func TestTheThresholdOfFailingSetsAndGateways(t *testing.T) {
	for name, c := range map[string]struct {
		reports []Counts
		want    bool
	}{
		"five in a hundred": {reports: []Counts{counts(3, 98), counts(1, 1), counts(1, 1)}, want: true},
		"five in 101":       {reports: []Counts{counts(3, 99), counts(1, 1), counts(1, 1)}},
		"four":              {reports: []Counts{counts(2, 2), counts(1, 1), counts(1, 1)}},
		"two periods":       {reports: []Counts{counts(50, 50), counts(0, 1), counts(50, 50)}},
	} {
		f := newFixture()
		for i, each := range c.reports {
			f.send(undrawn(Counts{}, each))
			f.Add("edge", &Report{Source: "edge", Sequence: uint64(i + 1), Own: each}, f.now)
		}
		require.Equal(t, c.want, f.Troubles(f.now)[setKey].Failing, name)
		require.Equal(t, c.want, f.FailingGateways(f.now)["edge"].Total() > 0, name)
		require.Empty(t, f.FailingGateways(f.now.Add(recentTime)), name)
	}
}

func TestTheStoreIsBounded(t *testing.T) {
	f := newFixture()
	for i := range maxSources + 1 {
		sets := []SetReport{{Name: fmt.Sprint("a", i)}, {Name: fmt.Sprint("b", i)}, {Name: fmt.Sprint("c", i)}}
		f.Add("user", &Report{Source: fmt.Sprint(i), Sequence: 1, Sets: sets}, f.now)
	}
	require.Len(t, f.sets, maxSets)
	require.Len(t, f.sources, maxSources)
	f.now = f.now.Add(sourceLife)
	for range 100 {
		f.send(drawn(counts(0, 1), counts(0, 1)))
	}
	require.Len(t, f.sets, 1)
	require.Len(t, f.sources, 1)
	require.Len(t, f.sets[setKey].traffic, int(recentTime/sliceTime))
}

func TestInvalidReports(t *testing.T) {
	for want, set := range map[string]SetReport{
		"33 rows":      {Rows: make([]Row, MaxRows+1)},
		"9 avoided":    {Avoided: make([]Avoided, MaxAvoided+1)},
		"254 bytes":    {Avoided: []Avoided{{Unit: strings.Repeat("a", maxText+1)}}},
		"out of range": {Rows: []Row{{Counts: Counts{Failed: -1}}}},
	} {
		require.ErrorContains(t, (&Report{Source: "gateway", Sequence: 1, Sets: []SetReport{set}}).Validate(), want)
	}
	require.ErrorContains(t, (&Report{Source: "gateway", Sequence: 1, Own: Counts{Failed: -1}}).Validate(), "own counts")
}
