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
	return SetReport{Rows: slices.DeleteFunc(rows, func(r Row) bool { return r.Counts == (Counts{}) })}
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
	few, oldOnly, left := drawn(counts(0, 1), counts(0, 1)), drawn(Counts{}, counts(0, 99)), drawn(Counts{Abandoned: 9}, counts(0, 9))
	alone := undrawn(counts(1, 1), Counts{})
	mostLeft, halfLeft := drawn(Counts{Served: 1, Abandoned: 50}, counts(0, 51)), Counts{Served: 9, Abandoned: 9}
	overload := SetReport{Rows: slices.Concat(undrawn(counts(4, 12), counts(12, 36)).Rows, few.Rows)}
	slow, stuck := Row{Unanswered: longTime - 1}, Row{Unanswered: longTime}
	stream := func(d time.Duration) SetReport { return SetReport{Rows: []Row{{Template: "new", Streaming: d}}} }
	for name, c := range map[string]struct {
		reports    reports // five seconds apart
		now, later Answer  // after ten minutes without requests
	}{
		"one failure":    {reports: times(1, one), now: AsGood, later: AsGood},
		"two failures":   {reports: times(2, one), now: NotYetKnown, later: NotYetKnown},
		"nine failures":  {reports: times(9, one), now: NotYetKnown, later: NotYetKnown},
		"ten failures":   {reports: times(10, one), now: Worse, later: Worse},
		"13 against one": {reports: append(times(1, oneOfStable), times(13, one)...), now: NotYetKnown, later: NotYetKnown},
		"14 against one": {reports: append(times(1, oneOfStable), times(14, one)...), now: Worse, later: Worse},
		"two bursts":     {reports: times(2, burst), now: NotYetKnown, later: NotYetKnown},
		"three bursts":   {reports: times(3, burst), now: Worse, later: Worse},
		"a short pause":  {reports: slices.Concat(times(2, burst), times(7, calm), times(1, burst)), now: Worse, later: Worse},
		"a long pause": {
			reports: slices.Concat(times(2, burst), times(8, calm), times(2, burst)), now: NotYetKnown, later: NotYetKnown,
		},
		"among successes":   {reports: times(3, drawn(counts(4, 10000), counts(0, 10000))), now: Worse, later: Worse},
		"a quarter more":    {reports: times(9, drawn(counts(125, 500), counts(100, 500))), now: AsGood, later: AsGood},
		"beyond a quarter":  {reports: times(9, drawn(counts(126, 500), counts(100, 500))), now: NotYetKnown, later: NotYetKnown},
		"both fail all":     {reports: times(9, drawn(counts(50, 50), counts(50, 50))), now: NotYetKnown, later: NotYetKnown},
		"the new is better": {reports: times(9, drawn(counts(0, 50), counts(50, 50))), now: AsGood, later: AsGood},
		"nothing was drawn": {reports: times(9, undrawn(counts(50, 100), counts(0, 100))), now: NotYetKnown, later: NotYetKnown},
		"only the old":      {reports: times(1, undrawn(Counts{}, counts(0, 100))), now: NotYetKnown, later: NoEvidence},
		"only a failure":    {reports: times(1, drawn(counts(1, 1), counts(0, 1))), now: NotYetKnown, later: NotYetKnown},

		"successes follow":     {reports: append(times(2, burst), times(4, calm)...), now: NotYetKnown, later: AsGood},
		"too few follow":       {reports: append(times(2, burst), times(3, calm)...), now: NotYetKnown, later: NotYetKnown},
		"a minute of few":      {reports: append(times(2, burst), times(12, few)...), now: AsGood, later: AsGood},
		"only the old serves":  {reports: slices.Concat(times(2, burst), times(20, oldOnly), times(1, burst)), now: Worse, later: Worse},
		"it has ceased":        {reports: append(times(3, calm), times(2, alone)...), now: NotYetKnown, later: NotYetKnown},
		"one is abandoned":     {reports: times(1, drawn(Counts{Abandoned: 1}, counts(0, 1))), now: NotYetKnown, later: NotYetKnown},
		"all are abandoned":    {reports: times(3, left), now: Worse, later: Worse},
		"abandoned at last":    {reports: append(times(3, calm), times(3, left)...), now: Worse, later: Worse},
		"abandoned and served": {reports: times(60, mostLeft), now: NotYetKnown, later: NotYetKnown},
		"half are abandoned":   {reports: times(9, drawn(halfLeft, halfLeft)), now: AsGood, later: AsGood},
		"half, and undrawn":    {reports: times(9, undrawn(halfLeft, Counts{})), now: AsGood, later: AsGood},
		"four are abandoned":   {reports: reports{calm, drawn(Counts{Abandoned: 4}, Counts{})}, now: AsGood, later: AsGood},
		"five are abandoned":   {reports: reports{calm, undrawn(Counts{Abandoned: 5}, Counts{})}, now: NotYetKnown, later: NotYetKnown},
		"both are overloaded":  {reports: times(9, overload), now: AsGood, later: AsGood},
		"the old is abandoned": {reports: times(1, drawn(counts(2, 9), halfLeft)), now: NotYetKnown, later: NotYetKnown},
		"abandoned alike": {
			reports: times(9, drawn(Counts{Abandoned: 9}, Counts{Served: 1, Abandoned: 9})), now: NotYetKnown, later: NotYetKnown,
		},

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

func TestDrawnSuccessesDoNotHideUndrawnFailures(t *testing.T) {
	few, many := drawn(counts(0, 1), counts(0, 1)), drawn(counts(0, 30), counts(0, 30))
	batch := undrawn(counts(28, 30), Counts{})
	for name, reports := range map[string][]SetReport{
		"before":       append([]SetReport{few}, slices.Repeat([]SetReport{batch}, 9)...),
		"many before":  {many, batch},
		"of the old":   {many, batch, drawn(Counts{}, counts(0, 1))},
		"after":        {batch, few},
		"in one batch": {{Rows: slices.Concat(batch.Rows, few.Rows)}},
	} {
		f := newFixture()
		for _, report := range reports {
			f.now = f.now.Add(time.Minute)
			f.send(report)
		}
		require.Equal(t, NotYetKnown, f.verdict("1").Answer, name)
	}
}

func TestWhoIsToBlameForAWait(t *testing.T) {
	type reports = []SetReport
	calm, outage := drawn(counts(0, 9), counts(0, 9)), drawn(counts(3, 3), counts(7, 7))
	for name, c := range map[string]struct {
		reports            reports
		failing, blameless bool
		text               string
	}{
		"it fails all":        {reports: reports{drawn(counts(3, 3), counts(0, 7))}, failing: true, text: "3 of 3"},
		"it fails some":       {reports: reports{drawn(counts(3, 7), counts(0, 7))}, failing: true, text: "3 of 7"},
		"the old fails one":   {reports: reports{drawn(counts(3, 3), counts(1, 1))}, failing: true, text: "against 1 of 1"},
		"both fail all":       {reports: reports{outage}, text: "against 7 of 7"},
		"the old has ceased":  {reports: reports{drawn(Counts{}, counts(0, 9)), outage}, text: "3 of 3"},
		"both have ceased":    {reports: reports{calm, outage}, text: "3 of 3"},
		"the old has resumed": {reports: reports{outage, drawn(counts(3, 3), counts(0, 3))}, failing: true, text: "6 of 6"},
		"four are abandoned":  {reports: reports{drawn(Counts{Abandoned: 4}, counts(0, 4))}, blameless: true, text: "yet to serve"},
		"five are abandoned":  {reports: reports{drawn(Counts{Abandoned: 5}, counts(0, 5))}, failing: true, text: "5 of 5"},
		"some leave the old": {
			reports: reports{drawn(counts(2, 9), Counts{Served: 5, Abandoned: 4})}, failing: true, text: "against 0 of 5",
		},
		"most are abandoned": {
			reports: reports{drawn(Counts{Served: 1, Abandoned: 50}, counts(0, 51))}, failing: true,
			text: "50 of 51 requests failed, against 0 of 51 (50 got no response in time)",
		},
	} {
		f := newFixture()
		for _, report := range c.reports {
			f.send(report)
		}
		for _, silence := range []time.Duration{time.Minute, time.Hour} {
			f.now = f.now.Add(silence)
			v := f.verdict("1")
			require.Equal(t, NotYetKnown, v.Answer, name)
			require.Equal(t, c.failing, v.Failing, name)
			require.Equal(t, c.blameless, v.Blameless, name)
			require.Contains(t, v.Text, c.text, name)
		}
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
		row     Row
		awaited bool
	}{
		"served":          {row: Row{Template: "old", Counts: counts(0, 60)}, awaited: true},
		"failed":          {row: Row{Template: "old", Counts: counts(60, 60)}, awaited: true},
		"abandoned":       {row: Row{Template: "old", Counts: Counts{Abandoned: 1}}, awaited: true},
		"reached no unit": {row: Row{Counts: counts(30, 60)}},
		"an old stream":   {row: Row{Template: "old", Streaming: time.Hour}},
	} {
		f := newFixture()
		f.Forget(setKey)
		f.send(SetReport{Rows: []Row{c.row}})
		f.now = f.now.Add(maxQuiet - time.Second)
		require.Empty(t, f.Troubles(f.now), "that also prunes the store")
		require.Equal(t, c.awaited, f.verdict("1").Blameless, name)
		f.now = f.now.Add(time.Second)
		require.Equal(t, Verdict{}, f.verdict("1"), name)
	}
}

func TestFailuresAddUpAcrossSilence(t *testing.T) {
	for _, silence := range []time.Duration{35 * time.Second, 2 * time.Minute, time.Hour} {
		f := newFixture()
		for _, want := range []Answer{NotYetKnown, NotYetKnown, Worse} {
			f.send(drawn(counts(10, 50), counts(0, 50)))
			f.now = f.now.Add(silence)
			require.Equal(t, want, f.verdict("1").Answer, silence)
			require.False(t, f.verdict("1").Blameless)
		}
	}
}

func TestATemplateThatRecoversIsBlamelessBetweenBatches(t *testing.T) {
	f := newFixture()
	f.send(drawn(counts(5, 9), counts(0, 9)))
	f.send(drawn(counts(0, 9), counts(0, 9)))
	require.False(t, f.verdict("1").Blameless)
	f.now = f.now.Add(2 * time.Minute)
	require.True(t, f.verdict("1").Blameless)
	f.now = f.now.Add(maxQuiet)
	require.False(t, f.verdict("1").Blameless, "the traffic has ended")
	require.Equal(t, NotYetKnown, f.verdict("1").Answer)
}

func TestATemplateThatGetsNoRequestsIsBlamelessOnlyByChance(t *testing.T) {
	f := newFixture()
	f.send(undrawn(Counts{}, counts(0, manyServed-1)))
	require.True(t, f.verdict("1").Blameless)
	f.send(undrawn(Counts{}, counts(0, 1)))
	require.False(t, f.verdict("1").Blameless)
	require.True(t, f.verdict("1").Unserved)

	// A usual pause must not begin the deadline again.
	f.now = f.now.Add(time.Minute)
	require.True(t, f.verdict("1").Blameless)
	f.send(undrawn(Counts{}, counts(0, 1)))
	f.now = f.now.Add(time.Minute)
	require.False(t, f.verdict("1").Blameless)
}

func TestLateHarmIsNotDiluted(t *testing.T) {
	f := newFixture()
	f.send(drawn(counts(500, 100_000), counts(500, 100_000)))
	f.send(drawn(counts(0, manyServed), Counts{}))
	f.now = f.now.Add(time.Minute)
	for range 3 {
		f.send(drawn(counts(10, 11), counts(0, 30)))
	}
	const text = "530 of 100065 requests failed, against 500 of 100090"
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

// sendBatches sends reports that are over a minute apart.
func (f *fixture) sendBatches(n int, c Counts) {
	for range n {
		f.now = f.now.Add(70 * time.Second)
		f.send(undrawn(Counts{}, c))
	}
}

func TestAnOutageIsAProblemAfterTwoBatches(t *testing.T) {
	for want, batch := range map[string]Counts{
		"60 of the last 60 requests failed":                              counts(30, 30),
		"24 of the last 120 requests failed":                             counts(12, 60),
		"60 of the last 60 requests failed (60 got no response in time)": {Abandoned: 30},
	} {
		for _, silence := range []time.Duration{35 * time.Second, 2 * time.Minute, 24 * time.Hour} {
			f := newFixture()
			f.Forget(setKey)
			f.send(undrawn(Counts{}, counts(1, 100_000)))
			for range 2 {
				f.now = f.now.Add(silence)
				require.Empty(t, f.Troubles(f.now), silence)
				f.send(undrawn(Counts{}, batch))
			}
			require.True(t, f.Troubles(f.now)[setKey].Failing, silence)
			later := f.Troubles(f.now.Add(time.Hour))[setKey]
			require.True(t, later.Failing, silence)
			require.Equal(t, want, later.Recent.String())
		}
	}
}

func TestWhatEndsTheProblemOfASilentSet(t *testing.T) {
	for name, c := range map[string]struct {
		act  func(*fixture)
		ends bool
	}{
		"many successes":      {act: func(f *fixture) { f.sendBatches(1, counts(0, manyServed)) }, ends: true},
		"fewer":               {act: func(f *fixture) { f.sendBatches(1, counts(0, manyServed-1)) }},
		"twelve periods":      {act: func(f *fixture) { f.sendBatches(12, counts(0, 1)) }, ends: true},
		"abandoned requests":  {act: func(f *fixture) { f.sendBatches(12, Counts{Abandoned: 99}) }},
		"reports of none":     {act: func(f *fixture) { f.sendBatches(12, Counts{}) }},
		"its units are gone":  {act: func(f *fixture) { f.Release(setKey) }, ends: true},
		"the term has passed": {act: func(f *fixture) { f.OnChange("apps", nil) }, ends: true},
	} {
		f := newFixture()
		f.Forget(setKey)
		f.sendBatches(2, counts(30, 30))
		c.act(f)
		require.Equal(t, !c.ends, f.Troubles(f.now.Add(time.Hour))[setKey].Failing, name)
		require.Equal(t, c.ends, len(f.sets) == 0, name)
	}
}

func TestAFewSuccessesDoNotHideAbandonedRequests(t *testing.T) {
	for counts, want := range map[Counts]bool{{Served: 10, Abandoned: 90}: true, {Served: 50, Abandoned: 50}: false} {
		f := newFixture()
		for range 3 {
			f.send(undrawn(Counts{}, counts))
		}
		require.Equal(t, want, f.Troubles(f.now)[setKey].Failing, "%+v", counts)
	}
}

func TestAbandonedRequestsAreNeitherServedNorAProblemBesideServedOnes(t *testing.T) {
	f := newFixture()
	f.Forget(setKey)
	for range 5 {
		f.send(undrawn(Counts{}, Counts{Abandoned: 9}))
		f.send(undrawn(Counts{}, Counts{Served: 1}))
		require.Empty(t, f.Troubles(f.now))
	}
	require.Equal(t, []string{"0 of 5 requests failed in the last minute, and clients abandoned 45 more"}, f.Describe(setKey, f.now))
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
		require.Equal(t, c.want, f.FailingGateways(f.now.Add(sourceLife / 2))["edge"].Total() > 0, name)
		require.Empty(t, f.FailingGateways(f.now.Add(sourceLife)), name)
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

func TestSilentSetsWithFailuresGiveWayWhenTheStoreIsFull(t *testing.T) {
	f := newFixture()
	f.Forget(setKey)
	f.sendBatches(2, counts(9, 9))
	report := &Report{Source: "other", Sequence: 1}
	for i := range maxSets {
		report.Sets = append(report.Sets, SetReport{Name: fmt.Sprint(i), Rows: []Row{{Counts: counts(1, 1)}}})
	}
	f.Add("user", report, f.now)
	require.Len(t, f.sets, maxSets)
	require.True(t, f.Troubles(f.now.Add(maxQuiet))[setKey].Failing)
	require.Len(t, f.sets, 1)
}

func TestInvalidReports(t *testing.T) {
	for want, set := range map[string]SetReport{
		"33 rows":      {Rows: make([]Row, MaxRows+1)},
		"9 avoided":    {Avoided: make([]Avoided, MaxAvoided+1)},
		"254 bytes":    {Avoided: []Avoided{{Unit: strings.Repeat("a", maxText+1)}}},
		"out of range": {Rows: []Row{{Counts: Counts{Failed: -1}}}},
		`template "a"`: {Rows: []Row{{Template: "a", Counts: Counts{Abandoned: -1}}}},
	} {
		require.ErrorContains(t, (&Report{Source: "gateway", Sequence: 1, Sets: []SetReport{set}}).Validate(), want)
	}
	require.ErrorContains(t, (&Report{Source: "gateway", Sequence: 1, Own: Counts{Failed: -1}}).Validate(), "own counts")
}
