package store

import (
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/collection/ordered"
)

const (
	// longLease is the minimum TTL of a lease whose age is kept across elections and restarts, until it is first renewed.
	longLease = 30 * time.Second
	// renewalWindow is the minimum TTL of a lease whose age is also kept after that. It is also how long a leader may renew such a lease in
	// memory after proposing a renewal to the log. Shorter leases, such as the sessions of agents, must not cost recurring writes.
	renewalWindow = 10 * time.Minute
)

// isLong reports whether the age of a lease is kept. Any other gets its whole TTL from a new leader.
func isLong(rec leaseRecord) bool {
	return rec.ttl >= renewalWindow || (rec.ttl >= longLease && rec.renewals == 0)
}

// leaseAges counts, on every member, how long ago the log has granted or renewed each long lease. A new leader continues from there,
// so that such a lease expires even if leaders change more often than its TTL. Nothing of it is part of the replicated state.
//
// It rests on one promise of the leader: a long lease is renewed in memory only within renewalWindow of a renewal in the log. Leaders
// of 3444bd18 and before do not keep that, so a leader announces it in the log (see announcement), and all ages start over at the end
// of a term that lacked the announcement. In any other doubt they start over too, so a lease can only expire late.
type leaseAges struct {
	mu        sync.Mutex
	clock     stopwatch // runs while a leader is known, since a lease cannot be renewed otherwise
	leases    map[int64]leaseAge
	cluster   uint64
	applied   uint64 // how many commands the state machine has run
	term      uint64 // of the last one; 0 if unknown
	announced bool   // the leader of that term has made the promise
	// pending is what this member saved before it restarted, until the state machine has run as many commands again.
	pending *savedAges
}

type leaseAge struct {
	logged   time.Duration // by the clock
	renewals uint64
	// On the leader of windowTerm, the lease may be renewed in memory until windowEnd.
	windowTerm uint64
	windowEnd  time.Time
}

// announcedTermMask selects the bits of a commandOpen's cluster ID that an announcement takes from its term.
const announcedTermMask = 1<<24 - 1

// announcement returns the commandOpen with which the leader of a term makes the promise of leaseAges. The format has no field for
// that, so it is in the random cluster ID. An earlier release chooses such an ID once in 16 million elections.
func announcement(term uint64) command {
	return command{kind: commandOpen, cluster: newClusterID()&^announcedTermMask | term&announcedTermMask}
}

func isAnnouncement(open *command, term uint64) bool {
	return (open.cluster^term)&announcedTermMask == 0
}

// note records the changes that the state machine has applied to reach a view.
func (a *leaseAges) note(notes []leaseNote, v *view) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cluster = v.cluster
	for _, n := range notes {
		a.advance(n.applied - 1)
		a.apply(n)
	}
	a.advance(v.applied)
}

func (a *leaseAges) apply(n leaseNote) {
	switch {
	case n.announced:
		a.announced = true
	case n.term != 0:
		a.beginTerm(n.term)
	case n.gone, !isLong(n.rec):
		delete(a.leases, n.rec.id)
	default:
		age := a.leases[n.rec.id]
		age.logged, age.renewals = a.clock.elapsed(), n.rec.renewals
		a.leases[n.rec.id] = age
	}
}

func (a *leaseAges) beginTerm(term uint64) {
	if term == a.term {
		return // the first command after a snapshot
	}
	if a.pending != nil && term > a.pending.term {
		a.pending = nil // the log has lost what was applied then
	}
	if !a.announced {
		now := a.clock.elapsed()
		for id, age := range a.leases {
			a.leases[id] = leaseAge{logged: now, renewals: age.renewals}
		}
	}
	a.term, a.announced = term, false
}

// advance records that the state machine has run a number of commands, of which those since the last note have changed no lease.
func (a *leaseAges) advance(applied uint64) {
	a.applied = applied
	saved := a.pending
	if saved == nil {
		return
	}
	if a.cluster != 0 && a.cluster != saved.cluster {
		a.pending = nil
		return
	}
	if applied < saved.applied {
		return
	}
	a.pending = nil
	if a.term != 0 && a.term != saved.term {
		return
	}
	a.term, a.announced = saved.term, saved.announced
	now := a.clock.elapsed()
	for _, lease := range saved.leases {
		if age, found := a.leases[lease.id]; found && age.renewals == lease.renewals {
			a.leases[lease.id] = leaseAge{logged: now - lease.age, renewals: lease.renewals}
		}
	}
}

// install starts over with the state of a snapshot.
func (a *leaseAges) install(v *view) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.leases, a.cluster = map[int64]leaseAge{}, v.cluster
	a.term, a.announced = 0, false
	ordered.Ascend(v.leases, func(rec leaseRecord) bool {
		a.apply(leaseNote{rec: rec})
		return true
	})
	if a.pending != nil && a.pending.applied < v.applied {
		a.pending = nil // the leaders in between are unknown
	}
	a.advance(v.applied)
}

// caughtUp records that the state machine has applied every committed entry. Ages that are still pending then belong to another history, as
// after reverting to an earlier copy of the directory.
func (a *leaseAges) caughtUp() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pending = nil
}

// remaining returns the time that a new leader gives to a lease.
func (a *leaseAges) remaining(rec leaseRecord) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	age, found := a.leases[rec.id]
	if !found {
		return rec.ttl
	}
	used := a.clock.elapsed() - age.logged - leaderGrace // the clock keeps running until the loss of a leader is noticed
	if age.renewals > 0 {
		used -= renewalWindow
	}
	return max(0, rec.ttl-max(0, used))
}

// needsLog reports whether the leader of a term must put the next renewal of a lease into the log.
func (a *leaseAges) needsLog(id int64, term uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	age, found := a.leases[id]
	return found && (age.windowTerm != term || !time.Now().Before(age.windowEnd))
}

// openWindow records that the log has a renewal, which the leader of a term began to propose at a time. No member has applied it
// earlier.
func (a *leaseAges) openWindow(id int64, term uint64, proposed time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if age, found := a.leases[id]; found && age.renewals > 0 {
		age.windowTerm, age.windowEnd = term, proposed.Add(renewalWindow)
		a.leases[id] = age
	}
}

// count returns the number of long leases.
func (a *leaseAges) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.leases)
}

// setLeaderKnown starts or stops the clock.
func (a *leaseAges) setLeaderKnown(known bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.clock.set(known)
}

// stopwatch adds up periods of time. The zero value is stopped.
type stopwatch struct {
	before time.Duration
	since  time.Time // zero while it is stopped
}

func (w *stopwatch) elapsed() time.Duration {
	if w.since.IsZero() {
		return w.before
	}
	return w.before + time.Since(w.since)
}

func (w *stopwatch) set(running bool) {
	w.before, w.since = w.elapsed(), time.Time{}
	if running {
		w.since = time.Now()
	}
}
