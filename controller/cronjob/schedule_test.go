package cronjob

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controller/internal/elapsed"
)

// Earlier releases stored schedules of any length.
func TestStoredLongSchedule(t *testing.T) {
	long := strings.Repeat("2,", 1_400_000)
	for schedule, want := range map[string]time.Time{
		"0 " + long + " * * *":        at("2026-03-01T17:00:00Z"),
		"TZ=UTC 0 " + long + " * * *": at("2026-03-01T02:00:00Z"),
		"0 0 30 " + long + " *":       {},
	} {
		c := newCron(schedule, "")
		c.Spec.TimeZone = new("Asia/Tokyo")
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		d := plan(c, nil, time.Time{}, elapsed.Instant{Time: at("2026-03-01T18:00:00Z")})
		runtime.ReadMemStats(&after)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(1<<20))
		require.Equal(t, want, d.start.UTC())
		require.Less(t, len(d.message()), 500)
	}
}
