package elapsed

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const year = 365 * 24 * time.Hour

var epoch = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// after is the instant at which uptime has passed since epoch and the wall clock is off by offset.
func after(h *History, uptime, offset time.Duration) Instant {
	return Instant{epoch.Add(uptime + offset), epoch.Add(uptime), h}
}

func TestJumpsDoNotChangeAWait(t *testing.T) {
	for _, jump := range []time.Duration{5 * time.Minute, 10 * time.Hour, year, -5 * time.Minute, -year, time.Unix(0, 0).Sub(epoch)} {
		var h History
		began := epoch.Add(-10 * time.Second)
		require.Equal(t, 50*time.Second, after(&h, 0, 0).Left(began, time.Minute))
		h, _ = h.Next(true)
		now := after(&h, 20*time.Second, jump)
		require.Equal(t, 30*time.Second, now.Left(began, time.Minute), "jump %s", jump)
		require.Equal(t, began.Add(jump), now.Adjust(began))
		h, _ = h.Next(true)
		require.Zero(t, after(&h, 50*time.Second, jump).Left(began, time.Minute), "jump %s", jump)
	}
}

func TestFutureTimestampCountsFromFirstSight(t *testing.T) {
	var h History
	future := epoch.Add(year)
	require.Equal(t, time.Minute, after(&h, 0, 0).Left(future, time.Minute))
	h, _ = h.Next(true)
	h, _ = h.Next(false) // a reconcile that failed early
	require.Equal(t, 45*time.Second, after(&h, 45*time.Second, 0).Since(future))

	h, kept := h.Next(true)
	require.True(t, kept)
	_, kept = h.Next(true)
	require.False(t, kept, "a timestamp that is no longer used is dropped")
}

func TestOrder(t *testing.T) {
	now := Instant{Time: epoch}
	written := []time.Time{epoch.Add(time.Hour), epoch.Add(year), epoch.Add(-time.Hour), epoch, epoch.Add(time.Second)}
	for i, a := range written {
		for _, b := range written[i+1:] {
			require.Negative(t, now.Order(a, b), "%s, %s", a, b)
			require.Positive(t, now.Order(b, a), "%s, %s", b, a)
		}
	}
}

func TestExtremeValues(t *testing.T) {
	require.Greater(t, Seconds(math.MaxInt64), 200*year)
	require.Zero(t, Seconds(math.MinInt64))
	require.Zero(t, after(new(History), 0, 0).Left(time.Time{}, year))
}
