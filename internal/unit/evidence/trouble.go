package evidence

import (
	"maps"
	"slices"
	"time"
)

const (
	// A set is failing if its recent bad requests are at least leastBad and failingShare of all, and fall into leastSlices. A single
	// crash or a lost machine passes sooner.
	leastBad     = 5
	failingShare = 0.05
	leastSlices  = 3

	// It has recovered early if none has failed for leastSlices, although missingBad would have at the recent rate.
	missingBad = 8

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
		t := Trouble{Failing: failing(recent) && !recovered(recent), Stopped: now.Sub(r.worseAt) < recentTime}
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

// failing leaves out the errors of one client among several, which may provoke them.
func failing(recent window) bool {
	spread := 0
	for _, s := range recent {
		if s.Bad() > 0 {
			spread++
		}
	}
	if spread < leastSlices {
		return false
	}
	sum := recent.sum()
	var skipped int64
	if several(sum.Clients) {
		skipped = min(sum.Failed, sum.ByClient[sum.worstClient()])
	}
	bad := sum.Bad() - skipped
	return bad >= leastBad && float64(bad) >= failingShare*float64(sum.Total()-skipped)
}

// recovered reports whether so many requests have just been served that the earlier failures must be over.
func recovered(recent window) bool {
	from := len(recent)
	for from > 0 && recent[from-1].Bad() == 0 {
		from--
	}
	all, clean := recent.sum(), recent[from:]
	return len(clean) >= leastSlices && float64(clean.sum().Served)*float64(all.Bad()) >= missingBad*float64(all.Total())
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
