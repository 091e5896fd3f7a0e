package evidence

import (
	"slices"
	"time"
)

const (
	// recentTime is how long a result counts as recent.
	recentTime = time.Minute

	sliceTime = 5 * time.Second
)

// window has recent counts, by the time of their report. The zero value is empty.
type window []timeSlice

type timeSlice struct {
	began time.Time
	Counts
}

func (w *window) add(c Counts, now time.Time) {
	*w = slices.Delete(*w, 0, len(*w)-len(w.last(recentTime, now)))
	if len(w.last(sliceTime, now)) == 0 {
		*w = append(*w, timeSlice{began: now})
	}
	(*w)[len(*w)-1].Add(c)
}

// last returns the slices that have begun less than d ago.
func (w window) last(d time.Duration, now time.Time) window {
	for len(w) > 0 && now.Sub(w[0].began) >= d {
		w = w[1:]
	}
	return w
}

func (w window) sum() (sum Counts) {
	for _, s := range w {
		sum.Add(s.Counts)
	}
	return sum
}
