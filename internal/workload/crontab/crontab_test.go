package crontab_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/robfig/cron/v3"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/workload/crontab"
)

func TestParse(t *testing.T) {
	for schedule, ok := range map[string]bool{
		"* * * * *": true, "*/5 0-6 1,15 jan-mar sun": true, "@hourly": true, "@every 90s": true, "TZ=Europe/Berlin 0 3 * * *": true,
		"": false, "* * * *": false, "0 * * * * *": false, "60 * * * *": false, "@often": false, "TZ=Nowhere/At 0 3 * * *": false, "TZ=UTC": false,
	} {
		s, err := crontab.Parse(schedule)
		require.Equal(t, ok, err == nil, "%q: %v", schedule, err)
		require.Equal(t, ok, s != nil, "%q", schedule)
	}
}

func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestLongSchedulesAreCheap(t *testing.T) {
	const n = 700_000
	for short, long := range map[string]string{
		"1 * * * *":            strings.Repeat("1,", 2*n) + " * * * *",
		"0 0 * * sun-tue":      "0 0 * * " + strings.Repeat("SUN-Tue,", n/2),
		"TZ=UTC */2 * * * *":   "TZ=UTC " + strings.Repeat("*/2,", n) + " * * * *",
		"5 4 * * *":            strings.Repeat("0", n) + "5" + strings.Repeat(" ", n) + "4 * * *",
		"CRON_TZ=UTC @monthly": "CRON_TZ=UTC " + strings.Repeat(" ", n) + "@monthly",
		"@every 700000s":       "@every " + strings.Repeat("1s", n),
	} {
		want, err := crontab.Parse(short)
		require.NoError(t, err)
		var got cron.Schedule
		require.Less(t, allocated(func() { got, err = crontab.Parse(long) }), uint64(64<<10), short)
		require.NoError(t, err)
		require.Equal(t, want, got, short)
	}
}

func TestErrorsAreShort(t *testing.T) {
	for _, form := range []string{"%s", "* * * * %s", "* * * * 1%s", "* * * * 1/%s", "@%s", "@every %s", "TZ=%s * * * * *"} {
		for _, part := range []string{"x", "1 ", "-", "/", "9"} {
			_, err := crontab.Parse(fmt.Sprintf(form, strings.Repeat(part, 10_000)))
			require.Error(t, err, "%s with %s", form, part)
			require.LessOrEqual(t, len(err.Error()), crontab.MaxLength, "%s with %s", form, part)
		}
	}
}
