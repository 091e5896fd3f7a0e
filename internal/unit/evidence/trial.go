package evidence

import (
	"cmp"
	"slices"
	"time"
)

// Rollout identifies a rollout of a set. Its evidence begins again whenever a field changes.
type Rollout struct {
	// ID distinguishes it from others between the same templates, for example by the set's UID and the number of the revision.
	ID string

	// Updated and Stable are the values of the units' revision label.
	Updated, Stable string
}

// trial has the evidence of one rollout.
type trial struct {
	Rollout
	began           time.Time
	updated, stable arm
	tosses          tosses
	verdict         Verdict // the latest that the controller has been given, or told of
}

// arm has the requests for one template of a trial.
type arm struct {
	all, drawn             Counts
	recentAll, recentDrawn window

	hasServed bool // a request, or a response has lasted for longTime

	// When reports have shown open requests, and one that has had no response for longTime.
	firstOpenAt, openAt, stuckAt time.Time
}

func (t *trial) add(rows []Row, now time.Time) {
	isDrawn := func(r Row) bool {
		return (r.Template == t.Updated && r.Against == t.Stable) || (r.Template == t.Stable && r.Against == t.Updated)
	}
	// A row is early if it has a request from before the rollout. That ends after longTime, or old streams could spoil every report.
	isEarly := func(r Row) bool { return min(r.Age, longTime) > now.Sub(t.began) }
	drawnEarly := slices.ContainsFunc(rows, func(r Row) bool { return isDrawn(r) && isEarly(r) }) // one side alone would be biased

	var drawn comparison
	for _, r := range rows {
		a, side := &t.stable, &drawn.stable
		if r.Template == t.Updated {
			a, side = &t.updated, &drawn.updated
		} else if r.Template != t.Stable {
			continue
		}
		if r.Against == "" {
			a.noteOpen(r, now)
		}
		switch {
		case r.Against == "" && !isEarly(r):
			a.all.Add(r.Counts)
			a.recentAll.add(r.Counts, now)
			a.hasServed = a.hasServed || r.Served > 0
		case isDrawn(r) && !drawnEarly:
			a.drawn.Add(r.Counts)
			a.recentDrawn.add(r.Counts, now)
			side.Add(r.Counts)
		}
	}
	t.tosses.add(drawn, now)
}

func (a *arm) noteOpen(r Row, now time.Time) {
	if r.Streaming > 0 || r.Unanswered > 0 || r.Total() == 0 {
		a.firstOpenAt, a.openAt = cmp.Or(a.firstOpenAt, now), now
	}
	if r.Unanswered >= longTime {
		a.stuckAt = now
	}
	a.hasServed = a.hasServed || r.Streaming >= longTime
}

// recent returns the drawn requests of the last minute. Without any, the stable units may have yet to wake, so it returns all requests of
// the new template.
func (t *trial) recent(now time.Time) comparison {
	sum := func(w window) Counts { return w.last(recentTime, now).sum() }
	c := comparison{updated: sum(t.updated.recentDrawn), stable: sum(t.stable.recentDrawn)}
	if c == (comparison{}) {
		c.updated = sum(t.updated.recentAll)
	}
	return c
}
