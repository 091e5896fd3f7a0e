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

	// recent has the requests of the new template, and the drawn ones of both. What the stable one serves begins no period, since it says
	// nothing about the new one.
	recent window

	longestPause time.Duration // in the set's traffic, beyond the time between two reports
}

// arm has the requests for one template of a trial.
type arm struct {
	all, drawn Counts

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

	// Abandoned requests are bad if the new template has served nothing beside them. That holds for both templates, so the tosses stay fair.
	serves := slices.ContainsFunc(rows, func(r Row) bool { return r.Template == t.Updated && r.Served > 0 })

	var all, drawn comparison
	for _, r := range rows {
		a, allOfSide, drawnOfSide := &t.stable, &all.stable, &drawn.stable
		if r.Template == t.Updated {
			a, allOfSide, drawnOfSide = &t.updated, &all.updated, &drawn.updated
		} else if r.Template != t.Stable {
			continue
		}
		if r.Against == "" {
			a.noteOpen(r, now)
		}
		if !serves {
			r.Counts = r.strict()
		}
		switch {
		case r.Against == "" && !isEarly(r):
			a.all.Add(r.Counts)
			allOfSide.Add(r.Counts)
			a.hasServed = a.hasServed || r.Served > 0
		case isDrawn(r) && !drawnEarly:
			a.drawn.Add(r.Counts)
			drawnOfSide.Add(r.Counts)
		}
	}
	t.weigh(all.updated, drawn, now)
}

// weigh adds the results of one report to the tosses and to the recent requests.
func (t *trial) weigh(updated Counts, drawn comparison, now time.Time) {
	if drawn.bad() > 0 {
		if _, earlier := t.recent.held(forgetAfter, now).sum(); earlier.bad() == 0 {
			t.tosses = tosses{}
		}
		t.tosses.add(drawn, now)
	}

	if updated.Total()+drawn.bad() > 0 || len(t.recent) == 0 {
		t.recent.current(now)
	}
	latest := &t.recent[len(t.recent)-1]
	latest.Add(updated)
	latest.drawn.add(drawn)
}

func (a *arm) noteOpen(r Row, now time.Time) {
	if r.Streaming > 0 || r.Unanswered > 0 || r.Counts == (Counts{}) {
		a.firstOpenAt, a.openAt = cmp.Or(a.firstOpenAt, now), now
	}
	if r.Unanswered >= longTime {
		a.stuckAt = now
	}
	a.hasServed = a.hasServed || r.Streaming >= longTime
}

// doubt returns recent requests that speak against the new template, if there are any.
func (t *trial) doubt(now time.Time) (_ comparison, found bool) {
	all, c := t.recent.held(recentTime, now).sum()
	if c == (comparison{}) { // the stable units may have yet to wake
		c.updated = all
	}
	if c.leans() {
		return c, true
	}

	// With little traffic, the drawn requests may all be from before the template stopped serving.
	unserved, _ := t.recent.sinceServed().sum()
	c = comparison{updated: unserved}
	return c, c.leans()
}

// recovers reports whether the new template has served its latest requests.
func (t *trial) recovers() bool {
	latest := t.recent[len(t.recent)-1]
	return latest.Served > 0 && latest.Bad()+latest.drawn.updated.Bad() == 0
}
