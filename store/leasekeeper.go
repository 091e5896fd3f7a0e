package store

import (
	"container/heap"
	"context"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/collection/ordered"
)

// leaseKeeper tracks the deadlines of leases: it proposes their expiry, and the state machine decides.
type leaseKeeper struct {
	wake chan struct{} // a deadline may have moved earlier
	ages *leaseAges

	mu     sync.Mutex
	leases map[int64]leaseDeadline
	queue  deadlines // all deadlines set so far; entries that no longer match leases are stale
}

type leaseDeadline struct {
	at       time.Time
	queued   time.Time // of its entry in the queue, which a renewal in memory leaves alone
	ttl      time.Duration
	renewals uint64
	expiring bool // its expiry may have been proposed, so only the log can renew it
}

type deadline struct {
	at time.Time
	id int64
}

type deadlines []deadline

func (d deadlines) Len() int           { return len(d) }
func (d deadlines) Less(i, j int) bool { return d[i].at.Before(d[j].at) }
func (d deadlines) Swap(i, j int)      { d[i], d[j] = d[j], d[i] }
func (d *deadlines) Push(x any)        { *d = append(*d, x.(deadline)) }
func (d *deadlines) Pop() any {
	old := *d
	last := old[len(old)-1]
	*d = old[:len(old)-1]
	return last
}

func newLeaseKeeper(ages *leaseAges) *leaseKeeper {
	return &leaseKeeper{wake: make(chan struct{}, 1), ages: ages, leases: map[int64]leaseDeadline{}}
}

// note records the state machine's changes to leases. Time counts from now.
func (k *leaseKeeper) note(notes []leaseNote) {
	if len(notes) == 0 {
		return
	}
	k.mu.Lock()
	now := time.Now() // under the mutex, so that it never precedes a renewal that it replaces
	for _, n := range notes {
		if n.gone {
			delete(k.leases, n.rec.id)
		} else if n.rec.id != 0 {
			k.set(n.rec, now.Add(n.rec.ttl))
		}
	}
	k.mu.Unlock()
	k.nudge()
}

// reset forgets everything and gives each lease its remaining time according to its age.
func (k *leaseKeeper) reset(leases ordered.Tree[leaseRecord]) {
	k.mu.Lock()
	k.leases, k.queue = map[int64]leaseDeadline{}, nil
	ordered.Ascend(leases, func(rec leaseRecord) bool {
		remaining := k.ages.remaining(rec)
		k.set(rec, time.Now().Add(remaining))
		return true
	})
	k.mu.Unlock()
	k.nudge()
}

func (k *leaseKeeper) set(rec leaseRecord, at time.Time) {
	k.leases[rec.id] = leaseDeadline{at: at, queued: at, ttl: rec.ttl, renewals: rec.renewals}
	heap.Push(&k.queue, deadline{at, rec.id})
}

// renew gives a lease its full TTL, unless it is unknown or expiring.
func (k *leaseKeeper) renew(id int64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	lease, found := k.leases[id]
	if !found || lease.expiring {
		return false
	}
	lease.at = time.Now().Add(lease.ttl)
	k.leases[id] = lease
	return true
}

func (k *leaseKeeper) nudge() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// remaining returns the time a lease has left.
func (k *leaseKeeper) remaining(rec leaseRecord, now time.Time) time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	if d, found := k.leases[rec.id]; found {
		return max(0, d.at.Sub(now))
	}
	return rec.ttl
}

// due returns the expiries to propose now, and when to check again: the zero time if nothing is waiting. An expiry is due again a while
// later, in case its proposal fails. term is 0 on a follower.
func (k *leaseKeeper) due(now time.Time, term uint64) (expired []command, next time.Time) {
	const again = time.Second
	k.mu.Lock()
	defer k.mu.Unlock()
	for len(k.queue) > 0 {
		first := k.queue[0]
		lease, found := k.leases[first.id]
		if !found || !lease.queued.Equal(first.at) {
			heap.Pop(&k.queue)
			continue
		}
		if first.at.After(now) {
			return expired, first.at
		}
		heap.Pop(&k.queue)
		switch {
		case lease.at.After(now):
			lease.queued = lease.at
		case term == 0: // a follower does not see renewals
			lease.queued = now.Add(max(again, lease.ttl))
		default:
			expired = append(expired, command{kind: commandExpire, lease: first.id, renewals: lease.renewals, term: term})
			lease.queued, lease.expiring = now.Add(again), true
		}
		k.leases[first.id] = lease
		heap.Push(&k.queue, deadline{lease.queued, first.id})
	}
	return expired, time.Time{}
}

// run runs until ctx is done.
func (k *leaseKeeper) run(ctx context.Context, s *Store) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.wake:
		case <-timer.C:
		}
		// The term is read first, so that no expiry carries a term that began after its deadline was checked.
		expired, next := k.due(time.Now(), s.engine.term())
		k.expire(ctx, s, expired)
		if next.IsZero() {
			timer.Stop()
		} else {
			timer.Reset(time.Until(next))
		}
	}
}

func (k *leaseKeeper) expire(ctx context.Context, s *Store, expired []command) {
	var waiting []proposal
	for _, cmd := range expired {
		if s.engine.term() != cmd.term {
			return // only the leader expires leases
		}
		waiting = append(waiting, s.engine.submit(cmd))
	}
	for i := range waiting {
		_, _ = waiting[i].wait(ctx) // a failed expiry is due again
	}
}
