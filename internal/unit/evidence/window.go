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

// window has the latest periods in which there were requests, by the time of their report. They make up recentTime if the traffic is
// steady. Only further requests displace one, so silence forgets nothing. The zero value is empty.
type window []timeSlice

type timeSlice struct {
	began time.Time
	Counts

	drawn    comparison // only in a trial
	tossed   bool       // some of those have counted as tosses
	released bool       // see Store.Release
}

// add counts requests in the current period.
func (w *window) add(c Counts, now time.Time) {
	if c != (Counts{}) {
		w.current(now).Add(c)
	}
}

// current returns the period of now, which it begins if necessary.
func (w *window) current(now time.Time) *timeSlice {
	if len(w.last(sliceTime, now)) == 0 {
		if len(*w) == int(recentTime/sliceTime) {
			*w = slices.Delete(*w, 0, 1)
		}
		*w = append(*w, timeSlice{began: now})
	}
	return &(*w)[len(*w)-1]
}

// last returns the periods that have begun less than d ago.
func (w window) last(d time.Duration, now time.Time) window {
	for len(w) > 0 && now.Sub(w[0].began) >= d {
		w = w[1:]
	}
	return w
}

// held is like last, but an earlier period stays until manyServed requests have been served since, or periods that make up d have followed.
func (w window) held(d time.Duration, now time.Time) window {
	var served int64
	for i, s := range slices.Backward(w) {
		later := w[i+1:]
		outlived := served >= manyServed || len(later) >= int(d/sliceTime)
		if outlived && now.Sub(s.began) >= d {
			return later
		}
		served += s.Served
	}
	return w
}

// since returns the periods after the latest that matches.
func (w window) since(matches func(timeSlice) bool) window {
	for i, s := range slices.Backward(w) {
		if matches(s) {
			return w[i+1:]
		}
	}
	return w
}

func (w window) sum() (all Counts, drawn comparison) {
	for _, s := range w {
		all.Add(s.Counts)
		drawn.add(s.drawn)
	}
	return all, drawn
}

func (w window) release() {
	for i := range w {
		w[i].released = true
	}
}
