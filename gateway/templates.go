package gateway

import (
	"cmp"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

const (
	// All requests are drawn until each template has had evenSample of them, or a small canary would get too few to show a flaw.
	evenSample = 50

	// A template whose units are avoided is still drawn, or the evidence against it would end too soon. Its allowance is to leave
	// firstRisked of those requests unserved, and one more for every riskEvery that it could have had. Its failures from just before a
	// rollout count toward firstRisked, since no comparison needs more of them.
	firstRisked = 8
	riskEvery   = 25

	// maxUnserved is after how many failures a new template that has served nothing is left to sleep.
	maxUnserved = 16
)

// template holds the units of a set that share a revision label. A set has several templates during a rollout. A gateway does not know
// which one is stable.
type template struct {
	hash            string
	ready, sleeping []*replica
	units           int       // at any stage
	provingSince    time.Time // when its latest unit with a proof was created; zero if it has none
	worse           bool      // its set has reached that verdict, so it is neither drawn nor woken for a comparison

	served, failed int // ever, at this gateway; an abandoned request has failed
	abandoned      int // since its latest response
	failedAlone    int // in a row, before there was another template
	drawn          int // the drawn requests that it has got
	offered        int // the requests that it could have had while it was risky
	risked         int // of those, the ones that are in flight or were not served, since a hang shows late
	unreported
}

// allows counts an offer, and reports whether the template's allowance has room for it.
func (t *template) allows() bool {
	t.offered++
	return t.risked < max(0, firstRisked-t.failedAlone)+t.offered/riskEvery
}

// mute reports whether the template has stopped responding, however soon its clients give up. Its units need not be suspects then.
func (t *template) mute() bool { return t.abandoned >= firstRisked }

// templates divides the requests of a set among its templates, so that their results can be compared. It does no I/O.
type templates struct {
	all     []*template
	stale   bool      // a unit has changed since they were grouped
	mixed   bool      // several have units
	failing *template // has failed a request since another was last woken; may be nil

	candidates []*replica // a buffer of draw
}

// group regroups the units by template after they have changed.
func (ts *templates) group(rs *replicas) {
	if !ts.stale {
		return
	}
	for _, t := range ts.all {
		t.ready, t.sleeping, t.units, t.provingSince, t.worse = nil, nil, 0, time.Time{}, false
	}
	for _, r := range rs.all {
		t := ts.named(r.unit.GetLabels()[agentapi.RevisionLabel])
		r.template = t
		t.units++
		t.worse = t.worse || (r.stage != draining && agentapi.MarkedWorse(r.unit))
		if r.stage == ready {
			t.ready = append(t.ready, r)
		} else if r.stage == asleep && !unitstatus.Stranded(rs.status(r.unit)) {
			t.sleeping = append(t.sleeping, r)
		}
		created := r.unit.GetCreationTimestamp().Time
		if agentapi.ProofOf(r.unit) > 0 && created.After(t.provingSince) {
			t.provingSince = created
		}
	}
	ts.stale = false
	ts.mixed = slices.ContainsFunc(ts.all, func(t *template) bool { return t.units > 0 && t.units < len(rs.all) })
}

// prune forgets the templates that have neither units nor requests. Their results have just been reported.
func (ts *templates) prune(open map[*sample]struct{}) {
	used := map[*template]bool{}
	for s := range open {
		used[s.replica.template] = true
	}
	ts.all = slices.DeleteFunc(ts.all, func(t *template) bool { return t.units == 0 && !used[t] })
}

func (ts *templates) named(hash string) *template {
	if at := slices.IndexFunc(ts.all, func(t *template) bool { return t.hash == hash }); at >= 0 {
		return ts.all[at]
	}
	t := &template{hash: hash}
	ts.all = append(ts.all, t)
	return t
}

// draw returns a unit of a random template instead of the usual choice, and records in s which other template had the same chance. The
// candidates depend only on earlier requests, so avoiding a unit favors neither template.
func (ts *templates) draw(rs *replicas, usual *replica, d *demand, requests *limit, s *sample, now time.Time) *replica {
	if usual.template.mute() {
		usual = cmp.Or(ts.pickResponding(rs, d, requests, now), usual)
	}
	ts.candidates = append(ts.candidates[:0], usual)
	usualLoad := requests.units.taken(usual.unit.GetUID())
	for _, t := range ts.all {
		if t == usual.template {
			continue
		}
		r := t.pick(rs, d, requests, now)
		if r == nil {
			continue
		}

		// A unit with a bounded pool fails what exceeds it, so a draw never picks one that is busier, except within the Concurrency.
		load := requests.units.taken(r.unit.GetUID())
		fits := load <= usualLoad || (d.fills && load < d.concurrency)
		switch {
		case risky(r, usual, d): // a unit that hangs only looks busy
			fits = (fits || r.silent || t.mute()) && t.allows()
		case min(t.drawn, usual.template.drawn) >= evenSample: // as many requests then move one way as the other
			fits = fits && rs.intN(len(usual.template.ready)) < len(t.ready)
		}
		if fits && load < requests.units.limit {
			ts.candidates = append(ts.candidates, r)
		}
	}
	n := len(ts.candidates)
	if n == 1 {
		return usual
	}
	at := rs.intN(n)
	r := ts.candidates[at]
	s.against, s.risked = ts.candidates[(at+1+rs.intN(n-1))%n].template, risky(r, usual, d)
	r.template.drawn++
	if s.risked {
		r.template.risked++
	}
	return r
}

// pickResponding returns a unit of a template that is not mute, if one can take the request and is not avoided. Otherwise it returns nil.
func (ts *templates) pickResponding(rs *replicas, d *demand, requests *limit, now time.Time) *replica {
	for _, t := range ts.all {
		r := t.pick(rs, d, requests, now)
		if r == nil || t.mute() || r.suspect() {
			continue
		}
		if requests.units.taken(r.unit.GetUID()) < requests.units.limit {
			return r
		}
	}
	return nil
}

// pick returns the unit with which the template takes part in a draw, or nil.
func (t *template) pick(rs *replicas, d *demand, requests *limit, now time.Time) *replica {
	if t.worse {
		return nil
	}
	r, _ := rs.pickAmong(t.ready, d, requests, now)
	if r == nil || r.failure(d, now) != nil || now.Before(r.unstableUntil) {
		return nil
	}
	return r
}

// risky reports whether a request is less likely to be served by r than by the usual choice. Without a Concurrency, a unit that has fallen
// silent gets too few requests to become a suspect.
func risky(r, usual *replica, d *demand) bool {
	onlyMute := r.template.mute() && !usual.template.mute()
	doubted := r.suspect() || (r.silent && !d.fills) || onlyMute
	return doubted && r != usual && !usual.suspect()
}

// toWake returns a sleeping unit that is needed to compare the templates, or nil. That is a unit of any other template once a template has
// failed a request, or a unit of a new template that has yet to serve.
func (ts *templates) toWake(rs *replicas, d *demand, now time.Time) *replica {
	newest := slices.MaxFunc(ts.all, func(a, b *template) int { return a.provingSince.Compare(b.provingSince) })
	for _, t := range ts.all {
		untested := t == newest && !t.provingSince.IsZero() && t.served == 0
		if len(rs.ready) == 0 { // the request itself would go to it
			untested = untested && t.failed == 0
		}
		needed := (ts.failing != nil && ts.failing != t) || (untested && t.failed < maxUnserved)
		if len(t.ready) > 0 || !needed || t.worse {
			continue
		}
		waking := slices.ContainsFunc(rs.all, func(r *replica) bool { return r.template == t && r.waking(d, now) })
		if at := slices.IndexFunc(t.sleeping, func(r *replica) bool { return r.failure(d, now) == nil }); at >= 0 && !waking {
			return t.sleeping[at]
		}
	}
	ts.failing = nil
	return nil
}
