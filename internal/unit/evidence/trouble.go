package evidence

import (
	"maps"
	"slices"
	"time"
)

const (
	// A set or a gateway is failing if its recent bad requests are at least leastBad and failingShare of all, and fall into leastSlices.
	// A single crash or a lost machine passes sooner.
	leastBad     = 5
	failingShare = 0.05
	leastSlices  = 3

	// avoidedLife is how long a unit counts as avoided after the latest report that marks it so.
	avoidedLife = 20 * time.Second
)

// Trouble describes the problems with the requests for a set.
type Trouble struct {
	// Failing means that too many of the Recent requests, which are those of the last minute, have failed or hung.
	Failing bool
	Recent  Counts

	// Stopped means that a rollout was stopped in that minute, because its template was worse.
	Stopped bool

	// Avoided is sorted by unit.
	Avoided []Avoided
}

type avoidance struct {
	reason string
	at     time.Time
}

// Troubles returns the sets that fail their requests, or have a unit that gateways avoid.
func (s *Store) Troubles(now time.Time) map[Key]Trouble {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pruneLocked(now)
	all := map[Key]Trouble{}
	for key, r := range s.sets {
		recent := r.traffic.last(recentTime, now)
		r.noteAvoided(nil, now)
		t := Trouble{Failing: failing(recent), Stopped: now.Sub(r.worseAt) < recentTime}
		for _, unit := range slices.Sorted(maps.Keys(r.avoided)) {
			t.Avoided = append(t.Avoided, Avoided{Unit: unit, Reason: r.avoided[unit].reason})
		}
		if t.Failing || len(t.Avoided) > 0 {
			t.Recent = recent.sum()
			all[key] = t
		}
	}
	return all
}

// FailingGateways returns the requests of the last minute, by user, of the gateways that fail too many of them themselves.
func (s *Store) FailingGateways(now time.Time) map[string]Counts {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]Counts{}
	for user, own := range s.gateways {
		if recent := own.last(recentTime, now); failing(recent) {
			all[user] = recent.sum()
		}
	}
	return all
}

func failing(recent window) bool {
	spread := 0
	for _, s := range recent {
		if s.Bad() > 0 {
			spread++
		}
	}
	sum := recent.sum()
	return spread >= leastSlices && sum.Bad() >= leastBad && float64(sum.Bad()) >= failingShare*float64(sum.Total())
}

func (r *record) noteAvoided(units []Avoided, now time.Time) {
	maps.DeleteFunc(r.avoided, func(_ string, a avoidance) bool { return now.Sub(a.at) >= avoidedLife })
	for _, a := range units {
		if r.avoided == nil {
			r.avoided = map[string]avoidance{}
		}
		if _, known := r.avoided[a.Unit]; known || len(r.avoided) < MaxAvoided {
			r.avoided[a.Unit] = avoidance{reason: a.Reason, at: now}
		}
	}
}
