package clustersim_test

import (
	"context"
	"errors"
	"slices"
	"time"
)

const (
	// A gateway learns only from results. So the failures of a unit are tolerated for detectionTime after its first, and until that
	// gateway has seen detectionCount of them, which takes longer with sparse clients. A silent machine gets the same time.
	detectionTime  = 30 * time.Second
	detectionCount = 5

	// servedSlack is by how many requests the failures of any window may exceed a tenth of it. No fixed window suits both sparse and dense
	// clients, so all windows count, and the slack covers chance: at one failed trial request in twenty, it is exceeded about once in a
	// million requests.
	servedSlack = 10

	roomJudged     = "request for which a healthy replica had room"
	roomJudgedSick = "request for which a healthy replica had room beside a sick one"
)

// period is empty if it is zero.
type period struct{ from, until time.Time }

func (p period) overlaps(q *request) bool { return !q.ended.Before(p.from) && q.began.Before(p.until) }

// withRoom returns the instances of an app that are below its concurrency, counting the requests of all gateways.
func (h *serviceRecord) withRoom(a *app) []*instance {
	return slices.DeleteFunc(h.serving(a), func(in *instance) bool { return a.concurrency > 0 && int(in.load.Load()) >= a.concurrency })
}

// couldServe reports whether an instance was a healthy choice for the whole of a request.
func (s *service) couldServe(in *instance, q *request) bool {
	from, to := q.began.Add(-time.Second), q.ended.Add(time.Second)
	silent, isSilent := s.record.silentSince(in.process.agent)
	switch {
	case in.app != q.app, s.outagePeriod.overlaps(q):
		return false
	case in.readyAt.After(from), in.stoppedBy(to.Add(appGrace + hookTime)): // it drains before it stops
		return false
	case in.illDuring(from, to), in.flaw() == failsLater, isSilent && silent.Before(to):
		return false
	case q.unit != nil:
		return q.unit.UID == in.unit.UID
	}
	return !isClaimed(s.record.latest(in.unit.UID))
}

// leftToServedCheck reports whether a request has met a fault of health, or had no healthy unit. All others must succeed.
func (s *service) leftToServedCheck(q *request) bool {
	wasIll := func(in *instance) bool { return in != nil && in.illDuring(q.began, q.ended) }
	onlyDelayed := q.err == nil || errors.Is(q.err, context.DeadlineExceeded) // an earlier receiver explains no other error
	if wasIll(q.receiver.Load()) || (onlyDelayed && wasIll(q.earlierReceiver.Load())) {
		return true
	}
	return len(s.record.find(func(in *instance) bool { return s.couldServe(in, q) })) == 0
}

// detector tells which failures a gateway needs in order to learn of a fault. It must get them in the order of the requests.
type detector struct {
	record *serviceRecord
	first  map[string]time.Time // by unit
	seen   map[sighting]int
}

type sighting struct {
	unit    string
	through *entrance
}

func (d *detector) needs(q *request) bool {
	for _, since := range d.record.silences() {
		if (period{from: since, until: since.Add(detectionTime)}).overlaps(q) {
			return true
		}
	}
	in := q.receiver.Load()
	if in == nil {
		return false
	}
	key := sighting{unit: string(in.unit.UID), through: q.through}
	if d.first[key.unit].IsZero() {
		d.first[key.unit] = q.began
	}
	d.seen[key]++
	return d.seen[key] <= detectionCount || q.began.Sub(d.first[key.unit]) < detectionTime
}

// checkServed checks that nine of ten requests for a set were served while a healthy replica had capacity. The clients must have stopped.
func (s *service) checkServed(a *app) {
	d := &detector{record: s.record, first: map[string]time.Time{}, seen: map[sighting]int{}}
	sick := s.record.find(func(in *instance) bool { return in.app == a && in.illness.Load() != nil })
	var window []*request // the one that ends here, and whose failures exceed a tenth by the most
	failed := 0
	for _, q := range s.record.requests {
		if q.app != a || q.unit != nil || q.expectedToFail() {
			continue
		}
		learns := q.err != nil && d.needs(q)
		if learns || !slices.ContainsFunc(q.hadRoom, func(in *instance) bool { return s.couldServe(in, q) }) {
			continue
		}
		s.count(roomJudged, 1)
		if slices.ContainsFunc(sick, func(in *instance) bool { return in.illDuring(q.began, q.began) && !in.stoppedBy(q.began) }) {
			s.count(roomJudgedSick, 1)
		}
		window = append(window, q)
		if q.err != nil {
			failed++
		}
		switch excess := 10*failed - len(window); {
		case excess <= 0:
			window, failed = nil, 0
		case excess > 10*servedSlack:
			s.verdict.reportAtf(q.ended, servedCheck, a, "%d of %d requests have failed in %v, the last being %s at %v: %v",
				failed, len(window), q.began.Sub(window[0].began).Round(time.Second), q, q.receiver.Load(), q.err)
			return
		}
	}
}
