package gateway

import (
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

const (
	// Without a Concurrency, a unit is drawn only while it has at most twice the requests of the usual choice plus spreadSlack. The first
	// unit of a large set would otherwise get half of the set's load.
	spreadSlack = 4

	// Only some requests are drawn between two templates once each has had evenSample. Sparse traffic would take days for that, so one
	// request is enough once each has had a unit for evenTime.
	evenSample = 200
	evenTime   = 10 * time.Minute

	// maxUnserved is after how many failures a new template that has served nothing is left to sleep.
	maxUnserved = 16
)

// template holds the units of a set that share a revision label. A set has several templates during a rollout. A gateway does not know
// which one is stable.
type template struct {
	hash            string
	ready, sleeping []*replica
	units           int       // at any stage
	since           time.Time // when its oldest unit was created
	provingSince    time.Time // when its latest unit with a proof was created; zero if it has none

	served, failed int // ever, at this gateway
	credit         credit
	unreported
}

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
		t.ready, t.sleeping, t.units, t.provingSince = nil, nil, 0, time.Time{}
	}
	for _, r := range rs.all {
		t := ts.named(r.unit.GetLabels()[agentapi.RevisionLabel])
		r.template = t
		t.units++
		if r.stage == ready {
			t.ready = append(t.ready, r)
		} else if r.stage == asleep && !unitstatus.Stranded(rs.status(r.unit)) {
			t.sleeping = append(t.sleeping, r)
		}
		created := r.unit.GetCreationTimestamp().Time
		if t.units == 1 || created.Before(t.since) {
			t.since = created
		}
		if agentapi.ProofOf(r.unit) > 0 && created.After(t.provingSince) {
			t.provingSince = created
		}
	}
	ts.stale = false
	ts.mixed = slices.ContainsFunc(ts.all, func(t *template) bool { return t.units > 0 && t.units < len(rs.all) })
}

// prune forgets the templates that have neither units nor requests. Their results have just been reported.
func (ts *templates) prune(open []*sample) {
	ts.all = slices.DeleteFunc(ts.all, func(t *template) bool {
		return t.units == 0 && !slices.ContainsFunc(open, func(s *sample) bool { return s.replica.template == t })
	})
}

func (ts *templates) named(hash string) *template {
	if at := slices.IndexFunc(ts.all, func(t *template) bool { return t.hash == hash }); at >= 0 {
		return ts.all[at]
	}
	t := &template{hash: hash}
	ts.all = append(ts.all, t)
	return t
}

// noteFailure records that a request has failed, or has hung and may never end.
func (ts *templates) noteFailure(s *sample) {
	ts.failing = s.replica.template
	ts.failing.credit.beginGrace(s.search.began)
}

// draw returns a unit of a random template instead of the usual choice, and records in s which other template had the same chance. The
// candidates depend only on earlier requests, so avoiding a unit favors neither template.
func (ts *templates) draw(rs *replicas, usual *replica, d *demand, requests *limit, s *sample, now time.Time) *replica {
	ts.candidates = append(ts.candidates[:0], usual)
	usualLoad := requests.units.taken(usual.unit.GetUID())
	for _, t := range ts.all {
		if t == usual.template {
			continue
		}
		t.credit.earn()
		r, _ := rs.pickAmong(t.ready, d, requests, now)
		if r == nil || r.failure(d, now) != nil || now.Before(r.unstableUntil) {
			continue
		}
		load := requests.units.taken(r.unit.GetUID())
		fits := load < d.concurrency || load <= usualLoad
		if risky(r, usual, d) {
			fits = (fits || r.symptom == hangs) && t.credit.affords(now)
		} else {
			fits = fits && (d.fills || load <= 2*usualLoad+spreadSlack) && sampled(rs, t, usual.template, now)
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
	s.against, s.onCredit = ts.candidates[(at+1+rs.intN(n-1))%n].template, risky(r, usual, d)
	if s.onCredit {
		s.fromSavings = r.template.credit.spend(now)
	}
	return r
}

// sampled reports whether to draw a request between two templates, of which a has a ready unit. After the even sample, the chance is the
// smaller one's share of their ready units. That keeps a canary's share small, and still finds late harm.
func sampled(rs *replicas, a, b *template, now time.Time) bool {
	fewest, isRecent := min(a.served+a.failed, b.served+b.failed), min(now.Sub(a.since), now.Sub(b.since)) < evenTime
	if fewest == 0 || (fewest < evenSample && isRecent) {
		return true
	}
	return rs.intN(len(a.ready)+len(b.ready)) < min(len(a.ready), len(b.ready))
}

// risky reports whether a request is less likely to be served by r than by the usual choice. Without a Concurrency, a unit that has fallen
// silent gets too few requests to become a suspect.
func risky(r, usual *replica, d *demand) bool {
	doubted := r.suspect() || (r.silent && !d.fills)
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
		if len(t.ready) > 0 || !needed {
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
