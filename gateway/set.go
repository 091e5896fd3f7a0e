package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// maxAttempts is how many units a request tries without a pause.
const maxAttempts = 8

// search finds a unit of a set for one request. The request waits for the view, not for a unit, so it gets whichever is ready first.
type search struct {
	demand
	gateway  *Gateway
	view     *view
	tenant   string
	reached  *replica // by the latest attempt; may be nil
	severed  bool     // the latest attempt has lost its connection to the agent without notice
	began    time.Time
	attempts int
	slow     bool // the request has abandoned a slow dial
	arrivals int  // of the set's replicas when the latest attempt began, or the first that was slow
	listings int  // the view's failedListings when it began
	waiting  bool // it counts against the limits on waiting requests
	exists   bool // the view has shown that the set exists

	counted bool // see Target.Uncounted
	avoids  bool // the request can be a reason to avoid a unit
}

// choice is a unit to try, for which the request is already counted, or else the reason why there is none.
type choice struct {
	replica *replica
	unit    kind.Instance
	sample  *sample

	err     error
	changed <-chan struct{}
}

// beginSearch returns nil unless the target is a set. The caller then calls end.
func (g *Gateway) beginSearch(t *Target) (*search, error) {
	if t.Set == "" {
		return nil, nil
	}
	if len(validation.IsValidLabelValue(t.Set)) > 0 { // it may come from the client
		return nil, errNoSet
	}
	set := types.NamespacedName{Namespace: t.Namespace, Name: t.Set}
	s := &search{gateway: g, tenant: t.tenant(), began: time.Now(), view: g.views.enter(set)}
	s.counted, s.avoids = !t.Uncounted, !t.Uncounted && !t.NoAvoidance
	s.demand = demand{
		port: t.Port, concurrency: min(cmp.Or(t.Concurrency, g.cfg.MaxRequestsPerUnit), g.cfg.MaxRequestsPerUnit), fills: t.Concurrency > 0,
		wakeTime: g.cfg.WaitTimeout / 3,                                // which leaves a request the time to wake two more
		holdTime: max(g.cfg.WaitTimeout/3, g.cfg.WaitTimeout-slowDial), // and the time for a dial
	}
	g.reporter.schedule() // also for a request that never ends
	return s, nil
}

func (s *search) serve(e *exchange) error {
	defer s.stopWaiting()
	s.review()
	for {
		c := s.choose(time.Now())
		e.meter.assign(&e.target, s.exists)
		if c.unit == nil {
			if e.showsStarting(c.err, s.began) {
				return errStarting
			}
			if !isTransient(c.err) || !e.wait(c.err, c.changed) {
				return c.err
			}
			clear(s.tried)
			continue
		}
		a := s.try(e, c)
		if a.grantRepeat() {
			s.previous = c.replica
			continue
		}
		err := a.err
		if !e.undelivered(err) || errors.Is(err, errNoPort) || errors.Is(err, errMisconfigured) {
			return err
		}
		s.noteFailure(c, err)
		if len(s.tried)%maxAttempts == 0 && (!isTransient(err) || !e.wait(err, nil)) {
			return err
		}
	}
}

// review counts the request for its set, and logs the units that are avoided from now on, or no longer.
func (s *search) review() {
	v, log := s.view, s.gateway.cfg.Logger
	v.mu.Lock()
	var findings []finding
	if s.avoids {
		findings = v.replicas.outliers.arrive(v.replicas.ready, time.Now())
	}
	v.additions.observe(s, s.began)
	s.listings = v.failedListings
	v.mu.Unlock()
	for _, f := range findings {
		fields := []zap.Field{
			zap.String("unit", nameOf(f.unit)), zap.String("namespace", v.set.Namespace), zap.String("set", v.set.Name),
			zap.String("agent", s.gateway.status(f.unit).Agent),
		}
		if f.symptom == "" {
			log.Warn("no longer avoiding a unit", fields...)
		} else {
			log.Warn("avoiding a unit", append(fields, zap.String("reason", string(f.symptom)))...)
		}
	}
}

// choose picks a unit for the request. It also wakes the units that the set's requests need.
func (s *search) choose(now time.Time) choice {
	g, v := s.gateway, s.view
	v.mu.Lock()
	defer v.mu.Unlock()
	s.exists = v.exists
	if v.refreshLocked(now, refreshAfter) && now.Sub(v.currentAt) > staleAfter {
		return choice{err: errNotListed, changed: v.changed}
	}
	templates := &v.replicas.templates
	templates.group(&v.replicas)
	compares := templates.mixed && s.counted && !g.reporter.rejected.Load()
	if compares {
		if sleeper := templates.toWake(&v.replicas, &s.demand, now); sleeper != nil {
			s.wakeLocked(sleeper, now)
		}
	}
	if s.attempts == 0 && s.avoids {
		if r := v.replicas.pickTrial(&s.demand, g.requests, now); r != nil && g.requests.units.take(r.unit.GetUID()) == nil {
			return s.assignLocked(r, &sample{trial: true}, now)
		}
	}
	r, hasCapacity := v.replicas.pick(&s.demand, g.requests, now)
	if !hasCapacity {
		for _, sleeper := range v.replicas.toWake(&s.demand, v.requests, now) {
			s.wakeLocked(sleeper, now)
		}
	}
	prefersSibling := r != nil && !hasCapacity && s.waitsForSiblingLocked(r, now)
	if prefersSibling && s.startWaitingLocked() == nil {
		return choice{err: errSetGrowing, changed: v.changed}
	}
	var full error
	if r != nil {
		next := &sample{}
		if compares && s.attempts == 0 { // a request that has failed before is no fair sample
			r = templates.draw(&v.replicas, r, &s.demand, g.requests, next, now)
		}
		if full = g.requests.units.take(r.unit.GetUID()); full == nil {
			return s.assignLocked(r, next, now)
		}
	}
	err := s.explainLocked(full, now)
	if isTransient(err) && !errors.Is(err, errNotListed) {
		err = cmp.Or(s.startWaitingLocked(), err)
	}
	return choice{err: err, changed: v.changed}
}

// waitsForSiblingLocked reports whether a unit that wakes is worth waiting for, although r is ready. A request cannot be taken back from a
// unit, so a burst would stay with the first that is ready while the others wake in vain.
func (s *search) waitsForSiblingLocked(r *replica, now time.Time) bool {
	limit := s.holdTime
	switch {
	case s.gateway.requests.units.taken(r.unit.GetUID()) >= s.concurrency:
	case r.useless(): // the cause may be common to all units
		limit = s.wakeTime
	case r.suspect():
		return false
	}
	return now.Sub(s.began) < limit && s.view.replicas.growing(&s.demand, now)
}

func (s *search) assignLocked(r *replica, next *sample, now time.Time) choice {
	if !s.slow {
		s.arrivals = s.view.replicas.arrivals
	}
	next.search, next.replica = s, r
	next.outliers, next.health = &s.view.replicas.outliers, &r.health
	if !s.avoids {
		next.outliers, next.health = &outliers{}, &health{}
	}
	next.outliers.assign(next.health, next, now)
	if s.counted {
		s.view.results.open[next] = struct{}{}
	}
	return choice{replica: r, unit: r.unit, sample: next}
}

// explainLocked returns why the view has no unit for the request. Only a recent view can tell that waiting is useless.
func (s *search) explainLocked(full error, now time.Time) error {
	v := s.view
	pending := v.refreshLocked(now, urgentRefreshAfter)
	err := v.vacancyLocked(now)
	if len(v.replicas.all) > 0 {
		err = v.replicas.outlook(&s.demand, full, now)
	}
	failedAgain := v.failedListings > s.listings || now.Sub(s.began) >= refreshAfter
	switch {
	case len(s.tried) > 0, full != nil:
	case failedAgain && v.neverListedLocked():
		return final(errNoAPI, fmt.Errorf("it has never listed a set: %w", v.err))
	case v.err != nil:
		return v.err
	case pending && !isTransient(err):
		return errNotListed
	}
	return err
}

func (s *search) startWaitingLocked() error {
	limit, v := s.gateway.waiting, s.view
	switch {
	case s.waiting:
		return nil
	case v.waiting/max(1, len(v.replicas.all)) >= limit.units.limit:
		return limit.units.full
	}
	if err := limit.take(s.tenant); err != nil {
		return err
	}
	s.waiting = true
	v.waiting++
	return nil
}

func (s *search) stopWaiting() {
	if !s.waiting {
		return
	}
	s.waiting = false
	s.gateway.waiting.release(s.tenant)
	s.view.mu.Lock()
	defer s.view.mu.Unlock()
	s.view.waiting--
}

func (s *search) try(e *exchange, c choice) *attempt {
	defer s.gateway.requests.units.release(c.unit.GetUID())
	s.attempts++
	a := &attempt{exchange: e, unit: c.unit}
	a.inSet = setAttempt{
		search: s, replica: c.replica, sample: c.sample,
		began: time.Now(), arrivals: s.arrivals, mayBeSlow: s.slow, waited: s.waiting,
	}
	s.stopWaiting()
	defer a.inSet.ended(a)
	s.gateway.forward(a)
	return a
}

func (s *search) noteFailure(c choice, err error) {
	if s.tried == nil {
		s.tried = map[types.UID]error{}
	}
	s.tried[c.unit.GetUID()] = err
	s.slow = s.slow || errors.Is(err, errSlowDial)
	s.view.mu.Lock()
	defer s.view.mu.Unlock()
	if c.replica.stage == ready {
		c.replica.fail(err, s.port, time.Now())
	}
}

func (s *search) wakeLocked(r *replica, now time.Time) {
	r.wokenAt = now
	go s.wake(r, r.unit)
}

// wake dials a unit, since that is the only way to wake it that the gateway's user is sure to be allowed. The wake-up continues after the
// dial has ended.
func (s *search) wake(r *replica, unit kind.Instance) {
	v := s.view
	ctx, cancel := context.WithTimeout(v.ctx, s.gateway.cfg.WaitTimeout)
	defer cancel()
	err := s.touch(ctx, unit)
	v.update(func() {
		if err != nil && ctx.Err() == nil && r.stage == asleep {
			r.fail(err, s.port, time.Now())
		}
		if err == nil {
			v.refreshLocked(time.Now(), 0)
		}
	})
}

// touch dials a unit without sending anything.
func (s *search) touch(ctx context.Context, unit kind.Instance) error {
	set := s.view.set
	conn, err := s.gateway.open(ctx, unit, &Target{Namespace: set.Namespace, Set: set.Name, Port: s.port, Tenant: s.tenant}, nil)
	if err == nil {
		_ = conn.Close() // never fails
	}
	return err
}
