package clustersim_test

import (
	"maps"
	"math"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
)

const (
	// How long a fact may take to reach the controller of sets, from a gateway and from the store.
	reportTime = 5 * time.Second
	cacheDelay = time.Second

	// handoverTime is how long after a decision the unit that it creates may start.
	handoverTime = appGrace + 4*hookTime

	harmKnown = "bad template that showed during its rollout"
)

// badRollout judges the rollout of a bad version 1 over version 0, up to now, when the proof of its first units cannot show the flaw.
//
// The set is then free to replace good units until the flaw is known, and nothing is demanded if none is left by then. "Known" is meant to
// be later than for any reasonable judge, so that the checks do not prescribe one.
type badRollout struct {
	*service
	app      *app
	bad      program
	began    time.Time
	updated  []*instance
	requests []*request // for the set, that began during the rollout and have ended, in the order of their ends
}

func (s *service) judgeBadRollout(a *app, bad program, began time.Time) {
	r := &badRollout{service: s, app: a, bad: bad, began: began}
	r.updated = s.record.find(func(in *instance) bool { return in.app == a && in.flaw() != "" })
	r.requests = slices.DeleteFunc(s.record.completed(), func(q *request) bool {
		return q.app != a || q.unit != nil || q.began.Before(began)
	})
	if len(r.updated) == 0 {
		return
	}
	worse := r.worseAt()
	known := earliest(worse, r.unprovenAt(), r.exhaustedAt())
	r.checkReplacements(known)
	if known.IsZero() || !r.underWay(known) {
		return
	}
	s.count(harmKnown, 1)
	if bad.Flaw == harmsMachine {
		r.checkSpread(known)
	}
	if !worse.IsZero() && r.underWay(worse) {
		r.checkFallback(worse)
	}
}

// earliest ignores zero times, and those that have yet to come.
func earliest(times ...time.Time) (first time.Time) {
	for _, t := range times {
		past := !t.IsZero() && t.Before(time.Now())
		if past && (first.IsZero() || t.Before(first)) {
			first = t
		}
	}
	return first
}

// worseAt returns when the set has had detectionTime to see that the new template fails a clearly larger share of requests, or zero.
func (r *badRollout) worseAt() time.Time {
	const margin = 0.05
	var failed, all [2]float64 // by version
	for _, q := range r.requests {
		in := q.receiver.Load()
		if in == nil || !r.bad.Flaw.needsRequests() {
			continue
		}
		version := in.unit.Spec.Version
		all[version]++
		if q.err != nil {
			failed[version]++
		}
		_, oldAtMost := wilson(failed[0], all[0])
		if newAtLeast, _ := wilson(failed[1], all[1]); newAtLeast > oldAtMost+margin {
			return earliest(q.ended.Add(detectionTime))
		}
	}
	return time.Time{}
}

// wilson returns the Wilson score interval of a share, at three standard deviations.
func wilson(hits, n float64) (low, high float64) {
	const z = 3
	if n == 0 {
		return 0, 1
	}
	center, radius := hits+z*z/2.0, z*math.Sqrt(hits*(n-hits)/n+z*z/4.0)
	return (center - radius) / (n + z*z), (center + radius) / (n + z*z)
}

// unprovenAt returns when the set knows, during the first proof, that the stable template completes requests while the new one cannot.
// It returns zero if the clients are too sparse for that.
func (r *badRollout) unprovenAt() time.Time {
	const enough = 3
	served := slices.DeleteFunc(slices.Clone(r.requests), func(q *request) bool { return q.err != nil })
	if !r.bad.Flaw.servesNothing() || r.bad.Delay > 0 || len(served) < enough {
		return time.Time{}
	}
	if at := served[enough-1].ended.Add(reportTime); at.Before(r.updated[0].readyAt.Add(r.app.proof())) {
		return at
	}
	return time.Time{}
}

// exhaustedAt returns when the set knows of enough casualties to take up maxUnavailable, or zero. A casualty is a new unit whose machine is
// lost, or that only fails its requests.
func (r *badRollout) exhaustedAt() time.Time {
	var casualties []time.Time
	for _, at := range r.record.losses() {
		casualties = append(casualties, at.Add(cacheDelay))
	}
	failures := map[*instance]int{}
	for _, q := range r.requests {
		in := q.receiver.Load()
		if in == nil || !in.flaw().servesNothing() || !in.illDuring(q.began, q.began) {
			continue
		}
		failures[in]++
		if at := q.ended.Add(detectionTime); failures[in] == detectionCount && !in.stoppedBy(time.Now()) {
			casualties = append(casualties, at)
		}
	}
	slices.SortFunc(casualties, time.Time.Compare)
	if _, unavailable := r.app.limits(); len(casualties) >= max(1, unavailable) {
		return casualties[max(1, unavailable)-1]
	}
	return time.Time{}
}

// underWay reports whether the rollout had a good unit left to replace at a time.
func (r *badRollout) underWay(at time.Time) bool {
	return slices.ContainsFunc(r.record.unitsAt(r.app, at), func(u *unit) bool {
		_, silent := r.record.silentSince(u.Status.Agent)
		return u.Spec.Version == 0 && !silent && !u.Status.AgentLost
	})
}

// checkReplacements checks that each deletion of a good unit has left the budget. New units count while they seem to work.
func (r *badRollout) checkReplacements(known time.Time) {
	for _, d := range r.record.replacementsOf(r.app) {
		trusted := known.IsZero() || d.at.Before(known)
		_, silent := r.record.silentSince(d.unit.Status.Agent)
		exempt := d.unit.Spec.Version != 0 || d.at.Before(r.began) || silent || (trusted && r.app.has("sleep"))
		if exempt {
			continue
		}
		left := 0
		for _, u := range r.record.unitsAt(r.app, d.at) {
			if u.Spec.Version == 0 || (trusted && r.seemsToWork(u.UID, d.at)) {
				left++
			}
		}
		switch {
		case left >= r.app.budget():
		case trusted:
			r.verdict.reportAtf(d.at, budgetCheck, r.app, "deleting %s leaves %d running units, want %d", d.unit.Name, left, r.app.budget())
		default:
			r.verdict.reportAtf(d.at, haltCheck, r.app, "deleting %s leaves %d good units, want %d, as the flaw has been evident for %v",
				d.unit.Name, left, r.app.budget(), d.at.Sub(known).Round(time.Millisecond))
		}
	}
}

// seemsToWork reports whether a new unit ran and was ready at a time, or so shortly before that the set may not have known better.
func (r *badRollout) seemsToWork(uid types.UID, at time.Time) bool {
	seen := at.Add(-unreadyDelay)
	return slices.ContainsFunc(r.updated, func(in *instance) bool {
		_, silent := r.record.silentSince(in.process.agent) // see exhaustedAt
		unready := in.flaw() == turnsUnready && in.illDuring(seen, seen)
		started := !in.began.After(at.Add(time.Second))
		return in.unit.UID == uid && started && !unready && (silent || !in.stoppedBy(seen))
	})
}

// checkSpread checks that a template reaches no further machine once it is known to harm them.
func (r *badRollout) checkSpread(known time.Time) {
	reached := map[string]bool{}
	for _, in := range r.updated {
		if !reached[in.process.agent] && in.began.Sub(known) > handoverTime {
			r.verdict.reportAtf(in.began, spreadCheck, r.app, "%s starts after %v, although lost machines have used up the budget for %v",
				in, slices.Sorted(maps.Keys(reached)), in.began.Sub(known).Round(time.Millisecond))
		}
		reached[in.process.agent] = true
	}
}

// checkFallback checks that the units of a worse template have given way to stable ones. Those with lasting data need not.
func (r *badRollout) checkFallback(worse time.Time) {
	if r.app.has("data") || time.Since(worse) < r.app.rolloutTime() {
		return
	}
	if good := r.record.goodUnits(r.app); good < r.app.budget() {
		r.verdict.reportf(fallbackCheck, r.app, "%d good units serve, want %d, as the template has been worse for %v",
			good, r.app.budget(), time.Since(worse).Round(time.Second))
	}
}

// replacement is the deletion of a unit that served or slept.
type replacement struct {
	at   time.Time
	unit *unit // as it was before
}

// lifetime is when a unit was first seen, and when it was first seen deleted or ended.
type lifetime struct{ from, until time.Time }

// trackLife is called with the mutex held. old may be nil.
func (h *serviceRecord) trackLife(old, u *unit) {
	life := h.lifetimes[u.UID]
	if life.from.IsZero() {
		life.from = time.Now()
	}
	if life.until.IsZero() && (h.deleted[u.UID] || u.Status.Ended()) {
		life.until = time.Now()
		wasUsable := old != nil && !isClaimed(old) && (serves(old) || old.Status.Asleep())
		if h.deleted[u.UID] && wasUsable {
			h.replacements = append(h.replacements, replacement{at: life.until, unit: old})
		}
	}
	h.lifetimes[u.UID] = life
	lost := u.Status.AgentLost || u.Status.Reason == "AgentLost"
	wasBound := old != nil && old.Status.Agent != ""
	flawedUnitLost := lost && wasBound && u.Spec.Program.Flaw != ""
	if flawedUnitLost && h.lostAt[old.Status.Agent].IsZero() {
		h.lostAt[old.Status.Agent] = time.Now()
	}
}

func (h *serviceRecord) losses() []time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.lostAt))
}

func (h *serviceRecord) replacementsOf(a *app) []replacement {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(h.replacements), func(d replacement) bool { return d.unit.Labels[agent.SetLabel] != a.name })
}

// unitsAt returns the latest versions of the units that a set had at a time, without those that were claimed by then.
func (h *serviceRecord) unitsAt(a *app, at time.Time) (units []*unit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for uid, life := range h.lifetimes {
		exists := !life.from.After(at) && (life.until.IsZero() || life.until.After(at))
		claimed := !h.claimedAt[uid].IsZero() && h.claimedAt[uid].Before(at)
		if u := h.stored[uid]; exists && !claimed && u.Spec.Program.App == a.name {
			units = append(units, u)
		}
	}
	return units
}
