package gateway

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	// maxAttempts is how many units a request tries without a pause.
	maxAttempts = 8

	// slowDial is how long a request's first dial may take if the set has another unit.
	slowDial = 2 * time.Second
)

// search finds a unit of a set for one request. The request waits for the view, not for a unit, so it gets whichever is ready first.
type search struct {
	demand
	gateway  *Gateway
	view     *view
	tenant   string
	began    time.Time
	attempts int
	waiting  bool // it counts against the limits on waiting requests
	exists   bool // the view has shown that the set does
}

// choice is a unit to try, which counts the request already, or else the reason why there is none.
type choice struct {
	replica *replica
	unit    kind.Instance

	err     error
	changed <-chan struct{}
}

func (g *Gateway) serveSet(e *exchange) error {
	t := &e.target
	if len(validation.IsValidLabelValue(t.Set)) > 0 { // it may come from the client
		return errNoSet
	}
	set := types.NamespacedName{Namespace: t.Namespace, Name: t.Set}
	s := &search{gateway: g, tenant: t.tenant(), began: time.Now(), view: g.views.enter(set)}
	defer s.view.leave()
	defer s.stopWaiting()
	s.demand = demand{
		port: t.Port, concurrency: min(cmp.Or(t.Concurrency, g.cfg.MaxRequestsPerUnit), g.cfg.MaxRequestsPerUnit), fills: t.Concurrency > 0,
		wakeTime: g.cfg.WaitTimeout / 3, // which leaves a request the time to wake two more
		rechecks: rand.IntN(recheckOneIn) == 0,
	}
	for {
		c := s.choose(time.Now())
		e.meter.assign(t, s.exists)
		if c.unit == nil {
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

// choose also wakes the units that the set's requests need.
func (s *search) choose(now time.Time) choice {
	g, v := s.gateway, s.view
	v.mu.Lock()
	defer v.mu.Unlock()
	s.exists = len(v.replicas.all) > 0 || errors.Is(v.vacancy, errEmptySet)
	if v.refreshLocked(now, refreshAfter) && now.Sub(v.currentAt) > staleAfter {
		return choice{err: errNotListed, changed: v.changed}
	}
	r, hasCapacity := v.replicas.pick(&s.demand, g.requests, now)
	if !hasCapacity {
		for _, sleeper := range v.replicas.toWake(&s.demand, v.requests, now) {
			sleeper.wokenAt = now
			go s.wake(sleeper, sleeper.unit)
		}
	}
	// A request cannot be taken back from a unit, so a burst would stay with the first that is ready while the others wake in vain.
	if r != nil && !hasCapacity && now.Sub(s.began) < s.wakeTime && v.replicas.growing(&s.demand, now) && s.startWaitingLocked() == nil {
		return choice{err: errSetStarting, changed: v.changed}
	}
	var full error
	if r != nil {
		if full = g.requests.units.take(r.unit.GetUID()); full == nil {
			return choice{replica: r, unit: r.unit}
		}
	}
	err := s.explainLocked(full, now)
	if isTransient(err) && !errors.Is(err, errNotListed) {
		err = cmp.Or(s.startWaitingLocked(), err)
	}
	return choice{err: err, changed: v.changed}
}

// explainLocked returns why the view has no unit for the request. Only a recent view can tell that waiting is useless.
func (s *search) explainLocked(full error, now time.Time) error {
	v := s.view
	pending := v.refreshLocked(now, urgentRefreshAfter)
	err := v.vacancyLocked(now)
	if len(v.replicas.all) > 0 {
		err = v.replicas.outlook(&s.demand, full, now)
	}
	switch {
	case len(s.tried) > 0, full != nil:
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
	s.stopWaiting()
	s.attempts++
	first, began := s.attempts == 1, time.Now()
	a := &attempt{exchange: e, unit: c.unit, overtaken: func(ctx context.Context) bool {
		for !s.hasBetter(c.replica, first && time.Since(began) >= slowDial) { // only once, since all dials may be slow
			if !rungroup.Sleep(ctx, slowDial/8) {
				return false
			}
		}
		return true
	}}
	s.gateway.forward(a)
	switch {
	case !a.delivered(), a.outcome.abandoned():
	case a.outcome.failed():
		c.replica.badResponses.Add(1)
	default:
		c.replica.badResponses.Store(0)
	}
	return a
}

// hasBetter reports whether a dial should be given up.
func (s *search) hasBetter(r *replica, slow bool) bool {
	v := s.view
	v.mu.Lock()
	defer v.mu.Unlock()
	v.refreshLocked(time.Now(), refreshAfter)
	return r.stage != ready || slow && v.replicas.hasOther(r, &s.demand, time.Now())
}

func (s *search) noteFailure(c choice, err error) {
	if s.tried == nil {
		s.tried = map[types.UID]error{}
	}
	s.tried[c.unit.GetUID()] = err
	s.view.mu.Lock()
	defer s.view.mu.Unlock()
	if c.replica.stage == ready {
		c.replica.fail(err, s.port, time.Now())
	}
}

// wake dials a unit, which is the only way to wake it that the gateway's user is sure to have. The unit keeps waking without the dial.
func (s *search) wake(r *replica, unit kind.Instance) {
	v := s.view
	ctx, cancel := context.WithTimeout(v.ctx, s.gateway.cfg.WaitTimeout)
	defer cancel()
	conn, err := s.gateway.open(ctx, unit, &Target{Namespace: v.set.Namespace, Set: v.set.Name, Port: s.port, Tenant: s.tenant}, nil)
	if err == nil {
		_ = conn.Close() // never fails
	}
	v.update(func() {
		if err != nil && ctx.Err() == nil && r.stage == asleep {
			r.fail(err, s.port, time.Now())
		}
		if err == nil {
			v.refreshLocked(time.Now(), 0)
		}
	})
}
