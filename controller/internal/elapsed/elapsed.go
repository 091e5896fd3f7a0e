package elapsed

import (
	"context"
	"maps"
	"math"
	"time"
)

// History records when the timestamps of one key were written, by the monotonic clock. The zero value is empty. It is not safe for concurrent use.
type History struct {
	previous, current map[int64]time.Time // by Unix second, the precision of stored timestamps
}

// Next returns the history for the next reconcile, and whether it has any entries. A reconcile that failed may not have reached all its timestamps,
// so only a complete one drops those it did not ask about.
func (h *History) Next(complete bool) (History, bool) {
	keep := h.current
	if !complete && h.previous != nil {
		maps.Copy(h.previous, h.current)
		keep = h.previous
	}
	return History{previous: keep}, len(keep) > 0
}

type historyKey struct{}

// WithHistory returns the context for a reconcile that uses h.
func WithHistory(ctx context.Context, h *History) context.Context {
	return context.WithValue(ctx, historyKey{}, h)
}

// Instant is the current time in a reconcile. An Instant with only Time set has no history, and sees each timestamp for the first time.
type Instant struct {
	time.Time

	monotonic time.Time // the same reading as Time, except in tests of clock jumps
	history   *History
}

// Now returns the current time, with the history in ctx.
func Now(ctx context.Context) Instant {
	h, _ := ctx.Value(historyKey{}).(*History)
	now := time.Now()
	return Instant{now, now, h}
}

// Since returns the age of a timestamp. It is never negative.
func (n Instant) Since(t time.Time) time.Duration {
	h := n.history
	if h == nil {
		return max(0, n.Sub(t))
	}
	second := t.Unix()
	written, ok := h.current[second]
	if !ok {
		if written, ok = h.previous[second]; !ok {
			written = n.monotonic.Add(-max(0, n.Sub(time.Unix(second, 0))))
		}
		if h.current == nil {
			h.current = make(map[int64]time.Time)
		}
		h.current[second] = written
	}
	return max(0, n.monotonic.Sub(written)-time.Duration(t.Nanosecond()))
}

// Left returns what remains of a wait of length d that began at t, or 0 if it is over.
func (n Instant) Left(t time.Time, d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return max(0, d-n.Since(t))
}

// Adjust returns the timestamp that t would be if the clock had always been set as it is now.
func (n Instant) Adjust(t time.Time) time.Time { return n.Add(-n.Since(t)) }

// maxSkew is how far ahead a timestamp can be and still come from a working clock.
const maxSkew = time.Minute

// Order compares two timestamps by when they were written, oldest first. Those far in the future were written before the clock was set back, so
// they precede all others. It needs no history.
func (n Instant) Order(a, b time.Time) int {
	limit := n.Add(maxSkew)
	switch aheadA, aheadB := a.After(limit), b.After(limit); {
	case aheadA == aheadB:
		return a.Compare(b)
	case aheadA:
		return -1
	}
	return 1
}

// Seconds converts a number of seconds from an object. Values too large for a Duration become the largest one instead of overflowing.
func Seconds(n int64) time.Duration {
	return time.Duration(min(max(n, 0), math.MaxInt64/int64(time.Second))) * time.Second
}
