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

// partlyDrawn is a report from gateways that avoid the new template.
func partlyDrawn(failures int) SetReport {
	r := drawn(counts(failures, 10), counts(0, 10))
	r.Rows[0].Counts, r.Rows[1].Counts = counts(12, 24), counts(0, 100)
	return r
}

func TestVerdicts(t *testing.T) {
	for name, c := range map[string]struct {
		report     SetReport
		now, later Answer // after ten minutes without requests
	}{
		"nine failures":         {report: drawn(counts(9, 9), counts(0, 9)), now: NotYetKnown, later: NotYetKnown},
		"ten failures":          {report: drawn(counts(10, 10), counts(0, 10)), now: Worse, later: Worse},
		"within the margin":     {report: drawn(counts(390, 10000), counts(100, 10000)), now: AsGood, later: AsGood},
		"beyond the margin":     {report: drawn(counts(450, 10000), counts(100, 10000)), now: Worse, later: Worse},
		"both fail":             {report: drawn(counts(50, 50), counts(50, 50)), now: NoEvidence, later: NoEvidence},
		"the new one is better": {report: drawn(counts(0, 50), counts(50, 50)), now: AsGood, later: AsGood},
		"nothing was drawn":     {report: undrawn(counts(50, 100), counts(0, 100)), now: NotYetKnown, later: AsGood},
		"few were drawn":        {report: partlyDrawn(5), now: Worse, later: Worse},
		"fewer were drawn":      {report: partlyDrawn(2), now: NotYetKnown, later: NotYetKnown},
		"only the old serves":   {report: undrawn(Counts{}, counts(0, 100)), now: NotYetKnown, later: NoEvidence},
		"a single failure":      {report: drawn(counts(1, 1), counts(0, 1)), now: NotYetKnown, later: NotYetKnown},
		"a small sample":        {report: drawn(counts(0, 5), counts(0, 200)), now: NotYetKnown, later: AsGood},
	} {
		f := newFixture()
		f.send(c.report)
		require.Equal(t, c.now, f.verdict("1").Answer, name)
		f.now = f.now.Add(10 * time.Minute)
		require.Equal(t, c.later, f.verdict("1").Answer, name)
	}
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
	f.send(drawn(counts(41, 44), counts(0, 130)))
	require.Equal(t, Verdict{Answer: Worse, Text: "41 of 44 requests failed, against 0 of 130"}, f.verdict("1"))
	require.Equal(t, 2, f.wakeUps)
	f.send(SetReport{Avoided: []Avoided{{Unit: "set-a"}}})
	require.True(t, f.Troubles(f.now)[setKey].Stopped)
	require.Equal(t, []string{
		"41 of 174 requests failed in the last minute", "the new template is worse: 41 of 44 requests failed, against 0 of 130",
	}, f.Describe(setKey, f.now))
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
}

func TestTroublesBeginAndEnd(t *testing.T) {
	f := newFixture()
	for range leastSlices {
		require.Empty(t, f.Troubles(f.now))
		f.send(undrawn(Counts{}, counts(50, 100)))
	}
	require.True(t, f.Troubles(f.now)[setKey].Failing)
	avoided := []Avoided{{Unit: "set-a", Reason: "it does not respond"}}
	for range leastSlices {
		f.send(SetReport{Rows: []Row{{Counts: counts(0, 100)}}, Avoided: avoided})
	}
	require.False(t, f.Troubles(f.now)[setKey].Failing)
	require.Equal(t, avoided, f.Troubles(f.now)[setKey].Avoided)
	require.Empty(t, f.Troubles(f.now.Add(avoidedLife)))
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
}
