package evidence

import (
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
	stableWorks     bool      // see facts
	unansweredAt    time.Time // of the latest report; see facts
	verdict         Verdict   // the latest that the controller has been given, or told of
}

// arm has the requests for one template of a trial.
type arm struct {
	all, drawn              Counts
	recentAll, recentDrawn  window
	firstServed, lastServed time.Time
}

func (t *trial) add(rows []Row, now time.Time) {
	isDrawn := func(r Row) bool {
		return (r.Template == t.Updated && r.Against == t.Stable) || (r.Template == t.Stable && r.Against == t.Updated)
	}
	isEarly := func(r Row) bool { return r.Age > now.Sub(t.began) }
	drawnEarly := slices.ContainsFunc(rows, func(r Row) bool { return isDrawn(r) && isEarly(r) }) // one side alone would be biased
	for _, r := range rows {
		t.noteSigns(r, now)
		a := &t.stable
		if r.Template == t.Updated {
			a = &t.updated
		} else if r.Template != t.Stable {
			continue
		}
		switch {
		case r.Against == "" && !isEarly(r):
			a.addAll(r.Counts, now)
		case isDrawn(r) && !drawnEarly:
			a.drawn.Add(r.Counts)
			a.recentDrawn.add(r.Counts, now)
		}
	}
}

// noteSigns records the signs in a row other than its counts, regardless of when its requests began.
func (t *trial) noteSigns(r Row, now time.Time) {
	switch {
	case r.Against != "":
	case r.Template == t.Stable && r.Total() > 0:
		t.stableWorks = r.Served > 0
	case r.Template == t.Updated && r.Total() == 0, r.Template == "" && r.Bad() > 0:
		t.unansweredAt = now
	}
}

func (a *arm) addAll(c Counts, now time.Time) {
	if c.Served > 0 {
		a.lastServed = now
	}
	if a.all.Served == 0 {
		a.firstServed = a.lastServed
	}
	a.all.Add(c)
	a.recentAll.add(c, now)
}

// judge returns the verdict, given what is known about the requests for the whole set.
func (t *trial) judge(traffic window, served rhythm, now time.Time) Verdict {
	recent := func(w window) Counts { return w.last(recentTime, now).sum() }
	u, s := &t.updated, &t.stable
	f := facts{
		all:         comparison{updated: u.all, stable: s.all},
		drawn:       comparison{updated: u.drawn, stable: s.drawn},
		recentAll:   comparison{updated: recent(u.recentAll), stable: recent(s.recentAll)},
		recentDrawn: comparison{updated: recent(u.recentDrawn), stable: recent(s.recentDrawn)},
		clients:     recent(traffic).Clients | u.all.Clients | s.all.Clients,
		pace:        traffic.last(ReportLag, now).sum().Served,

		sinceStableServed: now.Sub(s.lastServed), sinceFirstServed: now.Sub(u.firstServed),

		continues: served.continues(now), falters: served.falters(now),
		stableWorks: t.stableWorks, unanswered: now.Sub(t.unansweredAt) < served.quiet(),
	}
	return verdictOf(&f)
}
