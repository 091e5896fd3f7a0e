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
	drawn           comparison // as they have counted for the tosses
	tosses          tosses
	verdict         Verdict // the latest that the controller has been given, or told of

	// recent has the requests of the new template, and the drawn ones of both. What the stable one serves begins no period, since it says
	// nothing about the new one.
	recent window

	longestPause time.Duration // in the set's traffic, beyond the time between two reports
}

// arm has the requests for one template of a trial.
type arm struct {
	all      Counts
	unserved Counts // since the latest report in which it has served a request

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
		switch {
		case r.Against == "" && !isEarly(r):
			allOfSide.Add(r.Counts)
		case isDrawn(r) && !drawnEarly:
			drawnOfSide.Add(r.Counts)
		}
	}
	t.updated.add(all.updated)
	t.stable.add(all.stable)
	t.weigh(all.updated, drawn, now)
}

// weigh adds the results of one report to the tosses and to the recent requests.
func (t *trial) weigh(updated Counts, drawn comparison, now time.Time) {
	// Abandoned requests are bad if the new template has served nothing beside them. That holds for both templates, so the tosses stay
	// fair. Otherwise they matter only among the drawn ones, where the stable template shows how many are usual.
	tossed := drawn
	if updated.Served+drawn.updated.Served == 0 {
		tossed = drawn.strict()
	} else {
		updated.Abandoned = 0
	}
	t.drawn.add(tossed)

	if tossed.bad() > 0 {
		if !slices.ContainsFunc(t.recent.held(forgetAfter, now), func(s timeSlice) bool { return s.tossed }) {
			t.tosses = tosses{}
		}
		t.tosses.add(tossed, now)
	}

	if updated.strict().Total()+tossed.bad() > 0 || len(t.recent) == 0 {
		t.recent.current(now)
	}
	latest := &t.recent[len(t.recent)-1]
	latest.Add(updated)
	latest.drawn.add(drawn)
	latest.tossed = latest.tossed || tossed.bad() > 0
}

func (a *arm) add(c Counts) {
	a.all.Add(c)
	a.unserved.Add(c)
	if c.Served > 0 {
		a.hasServed, a.unserved = true, Counts{}
	}
}

// hasCeased reports whether the template has served none of its latest requests, and those are enough for a doubt.
func (a *arm) hasCeased() bool {
	_, found := comparison{updated: a.unserved}.doubt()
	return found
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
	recent := t.recent.held(recentTime, now)
	all, drawn := recent.sum()

	// Nothing is drawn while the stable units sleep or are busy. A few drawn successes do not make up for what has failed meanwhile, unless
	// the stable template fails requests too, as in an overload.
	undrawn, _ := recent.since(func(s timeSlice) bool { return s.drawn.updated != Counts{} }).sum()
	if t.stable.all.Bad() == 0 && drawn.updated.Total() < all.Bad() {
		undrawn = all
	}

	for _, c := range []comparison{drawn, {updated: undrawn}, {updated: t.updated.unserved}} {
		if doubt, found := c.doubt(); found {
			return doubt, true
		}
	}
	return comparison{}, false
}

// recovers reports whether the new template has served its latest requests.
func (t *trial) recovers() bool {
	latest := t.recent[len(t.recent)-1]
	_, doubted := latest.drawn.doubt()
	return latest.Served > 0 && latest.Bad()+latest.drawn.updated.Bad() == 0 && !doubted
}
