package cron

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// timesOf returns the runs between two dates in UTC, as a controller finds them.
func timesOf(t *testing.T, spec Spec, from string, days int) (times []time.Time) {
	created, err := time.Parse(time.DateOnly, from)
	require.NoError(t, err)
	var status Status
	for now := created; now.Before(created.AddDate(0, 0, days)); {
		runs, next, err := pendingRuns(spec, &status, created, now)
		require.NoError(t, err)
		require.True(t, next.After(now))
		if !runs.Latest.IsZero() {
			require.True(t, runs.Latest.Equal(now))
			status.Last.Time, times = runs.Latest, append(times, runs.Latest)
		}
		now = next
	}
	return times
}

func TestDaylightSavingTime(t *testing.T) {
	const spring, autumn = "2026-03-29", "2026-10-25"
	for _, c := range []struct {
		cron, day string
		want      []string
	}{
		{"30 2 * * *", spring, []string{"03:00 CEST"}},
		{"0,30 2,3 * * *", spring, []string{"03:00 CEST", "03:30 CEST"}},
		{"30 2 * * *", autumn, []string{"02:30 CEST"}},
		{"30 2,3 * * *", autumn, []string{"02:30 CEST", "03:30 CET"}},
		{"@every 10h", autumn, []string{"11:00 CET", "21:00 CET"}},
	} {
		var got []string
		for _, at := range timesOf(t, Spec{Cron: c.cron, Zone: "Europe/Berlin"}, c.day, 1) {
			got = append(got, at.Format("15:04 MST"))
		}
		require.Equal(t, c.want, got, "%+v", c)
	}
	for _, day := range []string{spring, autumn} {
		require.Len(t, timesOf(t, Spec{Cron: "30 * * * *", Zone: "Europe/Berlin"}, day, 1), 24)
	}
}

// Some of these zones change at midnight, by half an hour or by two hours.
func TestADailyRunHappensOnceADay(t *testing.T) {
	for _, zone := range []string{"America/New_York", "America/Havana", "America/Santiago", "Australia/Lord_Howe", "Antarctica/Troll"} {
		for _, expression := range []string{"@daily", "45 1 * * *", "0 2 * * *", "30 23 * * *"} {
			times := timesOf(t, Spec{Cron: expression, Zone: zone}, "2040-01-05", 350)
			require.InDelta(t, 350, len(times), 1)
			for i, at := range times {
				require.Equal(t, times[0].YearDay()+i, at.YearDay(), "%s in %s: %s", expression, zone, at)
			}
		}
	}
}

func TestSevenIsSunday(t *testing.T) {
	for days, want := range map[string]string{
		"7": "Su", "5-7": "FrSaSu", "tue,7": "TuSu", "1-7/3": "MoThSu", "2-7/2": "TuThSa", "*/7": "Su",
	} {
		var got string
		for _, at := range timesOf(t, Spec{Cron: "7 7 * * " + days}, "2026-03-02", 7) {
			got += at.Weekday().String()[:2]
		}
		require.Equal(t, want, got, days)
	}
}
