package cron_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controller/cron"
)

func ExampleDue() {
	last := time.Date(2026, 3, 1, 1, 30, 0, 0, time.UTC)
	now := time.Date(2026, 3, 4, 1, 45, 0, 0, time.UTC) // after an outage of days
	fmt.Println(cron.Due("30 2 * * *", "Europe/Berlin", time.Hour, last, now))
	// Output: 2026-03-04 02:30:00 +0100 CET 10m0s <nil>
}

func TestDue(t *testing.T) {
	at := func(text string) time.Time {
		parsed, _ := time.Parse("2006-01-02 15:04:05", text) // zero for ""
		return parsed.In(time.FixedZone("", 5*3600))         // the zone of the arguments must not matter
	}
	const day, long = "2026-03-02 ", 10 * time.Minute
	for name, c := range map[string]struct {
		expression, zone string
		deadline         time.Duration
		last, now, due   string
		wait             time.Duration
	}{
		"not yet":             {"0 11 * * *", "", 0, day + "10:00:00", day + "10:55:00", "", 5 * time.Minute},
		"on time":             {"0 11 * * *", "", 0, day + "10:00:00", day + "11:00:00", day + "11:00:00", long},
		"only once":           {"0 11 * * *", "", 0, day + "11:00:00", day + "11:00:00", "", long},
		"the latest of many":  {"*/5 * * * *", "", 0, "2020-01-01 00:00:00", day + "11:01:00", day + "11:00:00", 4 * time.Minute},
		"at the deadline":     {"@hourly", "", time.Minute, day + "10:00:00", day + "11:01:00", day + "11:00:00", long},
		"after the deadline":  {"@hourly", "", time.Minute, day + "10:00:00", day + "11:59:00", "", time.Minute},
		"in a zone":           {"0 3 * * *", "Asia/Tokyo", 0, day + "10:00:00", day + "18:00:00", day + "18:00:00", long},
		"an omitted hour":     {"30 2 * * *", "Europe/Berlin", 0, "2026-03-28 01:30:00", "2026-03-29 12:00:00", "2026-03-29 01:00:00", long},
		"a repeated hour":     {"30 2 * * *", "Europe/Berlin", 0, "2026-10-25 00:30:00", "2026-10-25 01:30:00", "", long},
		"an interval":         {"@every 90s", "", 0, day + "10:00:00", day + "10:05:00", day + "10:04:30", time.Minute},
		"set back a little":   {"@hourly", "", 0, day + "11:00:00", day + "10:59:58", "", long},
		"set back, before":    {"@hourly", "", 0, "2031-01-01 00:00:00", day + "10:59:00", "", time.Minute},
		"set back, after":     {"@hourly", "", 0, "2031-01-01 00:00:00", day + "11:00:01", day + "11:00:00", long},
		"set back, intervals": {"@every 1h", "", 0, "2031-01-01 00:00:00", day + "10:20:00", day + "10:20:00", long},
	} {
		due, wait, err := cron.Due(c.expression, c.zone, c.deadline, at(c.last), at(c.now))
		require.NoError(t, err, name)
		require.True(t, at(c.due).Equal(due), "%s: %s", name, due)
		require.Equal(t, c.wait, wait, name)
	}
}

func TestInvalidArguments(t *testing.T) {
	now := time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)
	for want, c := range map[string]struct {
		expression, zone string
		deadline         time.Duration
		last             time.Time
	}{
		`"at noon" is invalid`:    {"at noon", "", 0, now},
		`"" is invalid`:           {"", "", 0, now},
		"matches no date":         {"0 0 31 2 *", "", 0, now},
		"specify that separately": {"TZ=Asia/Tokyo @daily", "", 0, now},
		`"Moon/Base" is unknown`:  {"@daily", "Moon/Base", 0, now},
		`"Local" is unknown`:      {"@daily", "Local", 0, now},
		"the deadline is -1s":     {"@daily", "", -time.Second, now},
		"the zero time":           {"@daily", "", 0, time.Time{}},
	} {
		_, _, err := cron.Due(c.expression, c.zone, c.deadline, c.last, now)
		require.ErrorContains(t, err, want)
	}
}
