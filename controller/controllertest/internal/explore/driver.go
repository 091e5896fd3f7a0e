package explore

import (
	"cmp"
	"context"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/seeded"
)

const (
	// tick is the virtual time between two actions of the driver. A sleep ends only when all other goroutines of the
	// bubble are blocked. The odd nanosecond keeps the driver from waking together with a timer that it has caused.
	tick = 100*time.Microsecond + 1

	holdTime   = 2 * time.Second  // well below the time for which controllers wait for their caches
	relistTime = 2 * time.Second  // longer than the random backoff of client-go, which then has no effect on the order
	outageTime = 20 * time.Second // about twelve retries with the usual backoff
	leaderTime = 30 * time.Second // for a restarted controller to take over its Lease
)

// waiter is a request, or the reply to one, that waits at the gate.
type waiter struct {
	reply     bool
	since     time.Time
	order     uint64 // among those that have arrived together
	notBefore time.Time
	open      chan struct{}
}

func (w *waiter) before(other *waiter) bool {
	return cmp.Or(w.since.Compare(other.since), cmp.Compare(w.order, other.order)) < 0
}

// hold is a fault that holds back events, the process or the rest of the cluster.
type hold struct {
	fault
	revision int64 // of a stale cache
	since    time.Time
	active   bool          // the process has begun to work on the stale cache
	lifted   chan struct{} // closed at the end
}

// drive opens the gate for one event, reply or request at a time.
func (r *Run) drive() {
	for {
		select {
		case <-r.wake:
		case <-r.ended:
			return
		}
		for more := true; more && !rungroup.IsClosed(r.ended); more = r.advance() {
			time.Sleep(tick + time.Duration(r.variant)*time.Microsecond)
			r.proceed()
			r.checkInvariants()
		}
	}
}

// proceed tells the watchdog that the run makes progress, and abandons it after its deadline.
func (r *Run) proceed() {
	r.progress.Add(1)
	if r.overdue.Load() && !rungroup.IsClosed(r.ended) && r.untilSynced() <= 0 {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.abandon()
	}
}

// advance reports whether there was something to let through. Events go first, so that without faults caches are always
// current, even with the controller's own writes.
func (r *Run) advance() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, w := r.nextEvent(), r.nextWaiter()
	delaysEvents := r.hold != nil && r.hold.class == late
	switch {
	case w != nil && (s == nil || delaysEvents):
		r.waiters = slices.DeleteFunc(r.waiters, func(other *waiter) bool { return other == w })
		close(w.open)
	case s != nil:
		s.release()
	default:
		return false
	}
	return true
}

func (r *Run) nextWaiter() (next *waiter) {
	now := time.Now()
	for _, w := range r.waiters {
		if !w.notBefore.After(now) && (next == nil || w.outranks(next)) {
			next = w
		}
	}
	return next
}

func (w *waiter) outranks(other *waiter) bool {
	return (w.reply && !other.reply) || (w.reply == other.reply && w.before(other))
}

// nextEvent returns the stream that has the oldest event to deliver, or nil.
func (r *Run) nextEvent() (next *stream) {
	for _, s := range r.streams {
		deliverable := s.released < len(s.queue) && !r.holds(s)
		if deliverable && (next == nil || s.queue[s.released].Revision < next.queue[next.released].Revision) {
			next = s
		}
	}
	return next
}

// await blocks until the driver lets a request or its reply through.
func (p *Process) await(ctx context.Context, name string, w waiter) error {
	r := p.run
	if r.ungated {
		return p.alive()
	}
	w.since, w.order, w.open = time.Now(), seeded.Number(r.Seed(), name), make(chan struct{})
	if w.notBefore.After(w.since) {
		w.since = w.notBefore
	}
	r.mu.Lock()
	r.waiters = append(r.waiters, &w)
	r.mu.Unlock()
	rungroup.Notify(r.wake)
	select {
	case <-w.open:
	case <-p.dead:
	case <-ctx.Done():
	}
	r.mu.Lock()
	r.waiters = slices.DeleteFunc(r.waiters, func(other *waiter) bool { return other == &w })
	r.mu.Unlock()
	return cmp.Or(p.alive(), ctx.Err())
}

// fire records that a fault happens. The caller holds mu, as for the functions below.
func (r *Run) fire(f fault) {
	r.fired = append(r.fired, f)
	r.changedAt = time.Now()
	r.note(entry{text: "FAULT: " + f.describe(), fault: true})
}

// hasFired reports whether a fault of one of the classes has happened.
func (r *Run) hasFired(classes ...string) bool {
	return slices.ContainsFunc(r.fired, func(f fault) bool { return slices.Contains(classes, f.class) })
}

// impose begins a hold.
func (r *Run) impose(f fault) {
	r.lift()
	r.hold = &hold{fault: f, since: time.Now(), lifted: make(chan struct{})}
	if f.class != stale && f.class != late {
		r.behind, r.skipped = true, true
	}
	switch f.class {
	case down:
		r.kill()
	case podSlow:
		r.unready = newPods
	case podUnready:
		r.unready = allPods
	}
}

func (r *Run) holds(s *stream) bool {
	h := r.hold
	return h != nil && (h.class == stale || ((h.class == lag || h.class == missed) && (h.target == "" || h.target == s.kind)))
}

// liftAfter ends the current hold after d, unless it has ended by then.
func (r *Run) liftAfter(d time.Duration) {
	h := r.hold
	time.AfterFunc(d, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.hold == h {
			r.lift()
		}
	})
}

// working records that the process has begun to work. A stale cache lasts for holdTime from then on.
func (r *Run) working() {
	h := r.hold
	staleCachePending := h != nil && h.class == stale && !h.active
	if staleCachePending && !r.starting {
		h.active = true
		r.liftAfter(holdTime)
	}
}

// lift ends the current hold, if any.
func (r *Run) lift() {
	h := r.hold
	if h == nil {
		return
	}
	for _, s := range r.streams {
		if h.class == missed && r.holds(s) {
			s.queue = append(s.queue[:s.released], arrival{err: apierrors.NewResourceExpired("injected: that revision has been compacted")})
			s.release()
		}
	}
	r.hold = nil
	close(h.lifted)
	rungroup.Notify(r.wake)
	switch h.class {
	case late:
		return
	case down:
		r.crash()
	case missed:
		r.relistAt = time.Now().Add(relistTime)
		time.AfterFunc(relistTime, func() { rungroup.Notify(r.wake) })
		r.note(entry{text: "the watches expire"})
	case podSlow, podUnready:
		r.note(entry{text: "the pods become ready"})
		r.releasePods()
	case podTerminating:
		r.note(entry{text: "the pods stop"})
	case slowCluster:
		r.note(entry{text: "the other controllers catch up"})
	default:
		r.note(entry{text: "the cache catches up"})
	}
	r.changedAt = time.Now()
	for _, s := range r.streams {
		for r.ungated && s.released < len(s.queue) {
			s.release()
		}
	}
}
