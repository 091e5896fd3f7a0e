package unitset

import (
	"context"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// refiller replaces the spare units of a large set as they are taken, without a plan and without a list. It counts units from their
// events, so a step costs the same in a set of any size. It only creates, and only under the permit of the set's latest plan. Plans
// still follow at their pace, and correct whatever it has missed.
type refiller struct {
	*reconciler
	steps *controller.Controller

	mu      sync.Mutex
	stocks  map[types.UID]stock // of the sets that have units
	permits map[controller.Key]*permit
}

// stock counts the units of a set.
type stock struct{ active, taken, terminating int32 }

// permit is a plan's finding that a missing unit of a set with Spare needs nothing but to be created. It is immutable.
type permit struct {
	set      *set
	uid      types.UID
	revision *revision
}

func (r *reconciler) addRefiller(m *controller.Manager) (err error) {
	f := &refiller{reconciler: r, stocks: map[types.UID]stock{}, permits: map[controller.Key]*permit{}}
	r.refills = f
	f.steps, err = controller.New(m, "unitrefill-"+r.cfg.Kind.String(), f, controller.Config{Workers: 2, MaxDelay: time.Minute})
	return err
}

// follow grants or withdraws the permit of a set after a plan whose writes had a result.
func (f *refiller) follow(key controller.Key, uid types.UID, p *plan, err error) {
	if p.set.Spec.Spare == nil || err != nil || !p.steady() {
		f.withdraw(key)
		return
	}
	f.mu.Lock()
	f.permits[key] = &permit{set: p.set, uid: uid, revision: p.fallback()}
	f.mu.Unlock()
	f.steps.Enqueue(key) // for what was taken since the snapshot
}

// steady reports whether a set is too large for a plan after each change, and neither a rollout nor a back-off limits its creations.
func (p *plan) steady() bool {
	next := p.pace()
	backsOff := slices.ContainsFunc(p.backingOff, func(m *member) bool { return m.failures() > 0 })
	return next.delay > 0 && !next.replacing && !backsOff && (p.halted || p.fallback().Hash == p.current.Hash)
}

func (f *refiller) withdraw(key controller.Key) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.permits, key)
}

// note counts a change of a unit, and reports whether a refill is all that it needs at once. was or m is nil outside of a set.
func (f *refiller) note(was, m *member) (handled bool) {
	f.mu.Lock()
	f.count(was, -1)
	f.count(m, 1)
	permitted := was != nil && f.permits[setOf(was.unit)] != nil
	f.mu.Unlock()
	if !permitted {
		return false
	}
	justFailed := m != nil && was.active() && m.status.Ended() && !m.deleted && m.failures() > 0
	switch key := setOf(was.unit); {
	case justFailed: // the plan backs off
		f.withdraw(key)
	case m != nil && m.busy && !was.busy, was.busy && (m == nil || !m.active()):
		f.steps.Enqueue(key)
		return true
	}
	return false
}

// count adds a unit to its set's stock n times. The caller holds the mutex.
func (f *refiller) count(m *member, n int32) {
	if m == nil {
		return
	}
	uid := controller.OwnerOf(m.unit).UID
	s := f.stocks[uid]
	switch {
	case m.taken():
		s.active, s.taken = s.active+n, s.taken+n
	case m.active():
		s.active += n
	case m.class == terminating:
		s.terminating += n
	}
	if f.stocks[uid] = s; s == (stock{}) {
		delete(f.stocks, uid)
	}
}

// missing returns how many units to create for a set now, and the permit for that.
func (f *refiller) missing(key controller.Key) (int32, *permit) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.permits[key]
	if p == nil {
		return 0, nil
	}
	s, spare := f.stocks[p.uid], p.set.Spec.Spare
	return min(sizeFor(spare, s.taken)-s.active, spare.Max-s.active-s.terminating), p
}

// Reconcile implements controller.Reconciler.
func (f *refiller) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	if n, _ := f.missing(key); n <= 0 {
		return controller.Result{}, nil
	}
	unlock, err := f.lock(ctx, key)
	if err != nil {
		return controller.Result{}, err
	}
	defer unlock()
	// The informer is in the server's process, so its revision includes the creations of the lock's previous holder.
	if err := f.units.WaitTold(ctx, f.units.Revision()); err != nil {
		return controller.Result{}, err
	}
	n, p := f.missing(key)
	obj, exists := f.sets.Get(key.Namespace, key.Name)
	if n <= 0 || !exists || p.isStale(obj) {
		return controller.Result{}, nil
	}
	creations := slices.Repeat([]creation{{revision: p.revision}}, int(min(n, maxBatch)))
	if err := f.createUnits(ctx, obj, p.set, creations); err != nil { // a plan tries again, and reports it
		f.withdraw(key)
		f.queue.Enqueue(key)
	} else if n > maxBatch {
		f.steps.Enqueue(key)
	}
	return controller.Result{}, nil
}

func (p *permit) isStale(obj kind.Instance) bool {
	return obj.GetUID() != p.uid || obj.GetGeneration() != p.set.Generation || obj.GetDeletionTimestamp() != nil
}
