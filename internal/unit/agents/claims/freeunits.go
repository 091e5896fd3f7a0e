package claims

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// The limits of the claims that wait on one member, for one set and for all of a kind.
const (
	maxWaitersPerSet = 1000
	maxWaiters       = 10_000
)

// freeUnits is one member's view of the units of a kind that can be claimed, and of the claims that wait for one. No operation iterates
// over a set's units. The view only keeps this member's claims from picking the same unit: the store decides which claim gets it.
//
// A unit in all is either reserved or on a shelf. A set that has waiters has no shelves.
type freeUnits struct {
	mu      sync.Mutex
	all     map[types.UID]*freeUnit
	sets    map[types.UID]*stock
	holders map[string]string    // the name of the unit that holds a claim, by claimName
	waiters map[string][]*waiter // by claimName
	waiting int
	tickets int64
}

// freeUnit is a unit that can be claimed.
type freeUnit struct {
	unit kind.Instance
	position
	shelf *shelf // nil while it is reserved
	at    int    // in shelf.units
}

// position holds the properties that decide how soon a unit is claimed.
type position struct {
	set types.UID
	class
	agent string
}

type class struct {
	revision string
	asleep   bool
	unproven bool
}

// stock holds the free units and the waiters of one set.
type stock struct {
	racks   map[class]*rack
	waiters []*waiter // ordered by ticket
}

// rack has the units of one class, so that those of an agent can be skipped together.
type rack struct {
	shelves []*shelf
	byAgent map[string]*shelf
}

// shelf has at least one unit.
type shelf struct {
	agent string
	units []*freeUnit
	at    int // in rack.shelves
}

// waiter is a claim that is in progress.
type waiter struct {
	set      types.UID
	claim    string // its claimName
	revision string // the revision that it prefers
	ticket   int64  // its place in the order of arrival, which it keeps if another member takes its unit

	// woken gets one value for each time that the claim is queued: a reserved unit, or nil if a retry of the claim has got one.
	woken chan *freeUnit
}

func newFreeUnits() *freeUnits {
	return &freeUnits{
		all: map[types.UID]*freeUnit{}, sets: map[types.UID]*stock{}, holders: map[string]string{}, waiters: map[string][]*waiter{},
	}
}

// put records a version of a unit that is free.
func (f *freeUnits) put(unit kind.Instance, p position) {
	f.mu.Lock()
	defer f.mu.Unlock()
	u := f.all[unit.GetUID()]
	if u != nil && u.position == p {
		u.unit = unit
		return
	}
	f.unshelve(u)
	u = &freeUnit{unit: unit, position: p}
	f.all[unit.GetUID()] = u
	f.offer(u)
}

// remove records that a unit is not free.
func (f *freeUnits) remove(uid types.UID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unshelve(f.all[uid])
	delete(f.all, uid)
}

// moveClaim records that a unit holds the claim named now, in place of the one named was. Either may be empty.
func (f *freeUnits) moveClaim(unitName, was, now string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.holders[was] == unitName {
		delete(f.holders, was)
	}
	if now == "" {
		return
	}
	f.holders[now] = unitName
	for _, w := range slices.Clone(f.waiters[now]) {
		f.wake(w, nil)
	}
}

// holder returns the name of the unit that holds a claim, or "".
func (f *freeUnits) holder(claim string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.holders[claim]
}

// take reserves the best unit for a claim, or returns nil. It first returns held to its shelf, unless held is nil. avoided must not block.
func (f *freeUnits) take(w *waiter, held *freeUnit, avoided func(agentName string) bool) *freeUnit {
	f.mu.Lock()
	defer f.mu.Unlock()
	if held != nil && f.all[held.unit.GetUID()] == held {
		f.shelve(held)
	}
	return f.pick(w, avoided)
}

// pick prefers a unit whose agent is not avoided, then one that is not in its proof, then one that is awake, then an updated one. Among
// equals it picks at random, so that members rarely pick the same unit.
func (f *freeUnits) pick(w *waiter, avoided func(string) bool) *freeUnit {
	const outdated, asleep, unproven, onAvoidedAgent = 1, 2, 4, 8
	s := f.sets[w.set]
	if s == nil {
		return nil
	}
	var best *shelf
	var bestRank int
	for c, r := range s.racks {
		rank, first := onAvoidedAgent, rand.IntN(len(r.shelves))
		choice := r.shelves[first]
		for i := range r.shelves {
			if next := r.shelves[(first+i)%len(r.shelves)]; !avoided(next.agent) {
				rank, choice = 0, next
				break
			}
		}
		if c.unproven {
			rank += unproven
		}
		if c.asleep {
			rank += asleep
		}
		if c.revision != w.revision {
			rank += outdated
		}
		if best == nil || rank < bestRank {
			best, bestRank = choice, rank
		}
	}
	if best == nil {
		return nil
	}
	u := best.units[rand.IntN(len(best.units))]
	f.unshelve(u)
	return u
}

// current returns the latest version of a reserved unit, or nil if it is no longer free.
func (f *freeUnits) current(u *freeUnit) kind.Instance {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.all[u.unit.GetUID()] != u {
		return nil
	}
	return u.unit
}

// release ends a reservation.
func (f *freeUnits) release(u *freeUnit) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.all[u.unit.GetUID()] == u {
		f.offer(u)
	}
}

// enqueue queues a claim, so that w.woken will get a value. It returns false if too many claims are waiting.
func (f *freeUnits) enqueue(w *waiter, avoided func(string) bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	w.woken = make(chan *freeUnit, 1)
	if f.holders[w.claim] != "" {
		w.woken <- nil
		return true
	}
	if u := f.pick(w, avoided); u != nil {
		w.woken <- u
		return true
	}
	if s := f.sets[w.set]; f.waiting >= maxWaiters || (s != nil && len(s.waiters) >= maxWaitersPerSet) {
		return false
	}
	if w.ticket == 0 {
		f.tickets++
		w.ticket = f.tickets
	}
	s := f.stockOf(w.set)
	at, _ := slices.BinarySearchFunc(s.waiters, w, byTicket)
	s.waiters = slices.Insert(s.waiters, at, w)
	f.waiters[w.claim] = append(f.waiters[w.claim], w)
	f.waiting++
	return true
}

// leave ends a wait whose value has not been received. It returns the unit that was reserved for it meanwhile, or nil.
func (f *freeUnits) leave(w *waiter) *freeUnit {
	f.mu.Lock()
	if slices.Contains(f.waiters[w.claim], w) {
		f.wake(w, nil)
	}
	f.mu.Unlock()
	return <-w.woken
}

func byTicket(a, b *waiter) int { return cmp.Compare(a.ticket, b.ticket) }

// wake takes a claim out of the queue. The caller holds the mutex, as for the following methods.
func (f *freeUnits) wake(w *waiter, u *freeUnit) {
	s := f.sets[w.set]
	at, _ := slices.BinarySearchFunc(s.waiters, w, byTicket)
	s.waiters = slices.Delete(s.waiters, at, at+1)
	f.waiters[w.claim] = slices.DeleteFunc(f.waiters[w.claim], func(other *waiter) bool { return other == w })
	if len(f.waiters[w.claim]) == 0 {
		delete(f.waiters, w.claim)
	}
	f.waiting--
	f.dropIfEmpty(w.set)
	w.woken <- u // the channel has buffer space
}

// offer gives a unit to the first waiter, or shelves it.
func (f *freeUnits) offer(u *freeUnit) {
	if s := f.sets[u.set]; s != nil && len(s.waiters) > 0 {
		f.wake(s.waiters[0], u)
	} else {
		f.shelve(u)
	}
}

func (f *freeUnits) shelve(u *freeUnit) {
	s := f.stockOf(u.set)
	r := s.racks[u.class]
	if r == nil {
		r = &rack{byAgent: map[string]*shelf{}}
		s.racks[u.class] = r
	}
	if u.shelf = r.byAgent[u.agent]; u.shelf == nil {
		u.shelf = &shelf{agent: u.agent, at: len(r.shelves)}
		r.byAgent[u.agent], r.shelves = u.shelf, append(r.shelves, u.shelf)
	}
	u.at, u.shelf.units = len(u.shelf.units), append(u.shelf.units, u)
}

// unshelve does nothing if u is nil or reserved.
func (f *freeUnits) unshelve(u *freeUnit) {
	if u == nil || u.shelf == nil {
		return
	}
	from, s := u.shelf, f.sets[u.set]
	u.shelf = nil
	from.units[len(from.units)-1].at = u.at
	if from.units = swapOut(from.units, u.at); len(from.units) > 0 {
		return
	}
	r := s.racks[u.class]
	delete(r.byAgent, u.agent)
	r.shelves[len(r.shelves)-1].at = from.at
	if r.shelves = swapOut(r.shelves, from.at); len(r.shelves) == 0 {
		delete(s.racks, u.class)
		f.dropIfEmpty(u.set)
	}
}

// swapOut removes an element by putting the last in its place.
func swapOut[T any](all []*T, at int) []*T {
	last := len(all) - 1
	all[at] = all[last]
	all[last] = nil
	return all[:last]
}

func (f *freeUnits) stockOf(set types.UID) *stock {
	if f.sets[set] == nil {
		f.sets[set] = &stock{racks: map[class]*rack{}}
	}
	return f.sets[set]
}

func (f *freeUnits) dropIfEmpty(set types.UID) {
	if s := f.sets[set]; len(s.racks) == 0 && len(s.waiters) == 0 {
		delete(f.sets, set)
	}
}
