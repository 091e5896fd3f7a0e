package evidence

import "time"

const (
	// reportDelay is how long after a request a gateway sends its report.
	reportDelay = 5 * time.Second

	// Traffic has stopped after quietFactor times its longest recent pause. Requests at random times almost never pause that long.
	quietFactor = 8

	// maxQuiet limits that time. Rarer requests do not count as traffic.
	maxQuiet = 5 * time.Minute
)

// rhythm predicts when a set can expect further requests, from the reports of those that it has served. The zero value expects none.
type rhythm struct {
	servedAt time.Time     // of the latest report
	pause    time.Duration // the longest between two requests; it fades with each report
}

func (r *rhythm) add(served int64, now time.Time) {
	if served == 0 {
		return
	}
	const fading = 16
	if gap := now.Sub(r.servedAt); gap < maxQuiet {
		r.pause = max(r.pause-r.pause/fading, gap-reportDelay)
	} else {
		r.pause = 0
	}
	r.servedAt, r.pause = now, max(r.pause, reportDelay/time.Duration(served))
}

// quiet returns how long after its latest report the traffic counts as stopped. That is 48 seconds after a single request.
func (r rhythm) quiet() time.Duration { return min(ReportLag+quietFactor*r.pause, maxQuiet) }

// continues reports whether the traffic has yet to stop.
func (r rhythm) continues(now time.Time) bool { return now.Sub(r.servedAt) < r.quiet() }

// falters reports whether the traffic has probably stopped.
func (r rhythm) falters(now time.Time) bool { return now.Sub(r.servedAt) >= ReportLag+2*r.pause }
