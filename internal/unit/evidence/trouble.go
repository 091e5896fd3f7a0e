package evidence

import (
	"fmt"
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
	// Failing means that too many of the Recent requests have failed or hung.
	Failing bool
	Recent  Recent

	// Stopped means that a rollout was stopped in the time of those requests, because its template was worse.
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
		recent := r.traffic.survey(now)
		r.noteAvoided(nil, now)
		t := Trouble{Failing: recent.failing(), Recent: recent, Stopped: now.Sub(r.worseAt) < max(recentTime, recent.age)}
		for _, unit := range slices.Sorted(maps.Keys(r.avoided)) {
			t.Avoided = append(t.Avoided, Avoided{Unit: unit, Reason: r.avoided[unit].reason})
		}
		if t.Failing || len(t.Avoided) > 0 {
			all[key] = t
		}
	}
	return all
}

// FailingGateways returns the recent requests, by user, of the gateways that fail too many of them themselves.
func (s *Store) FailingGateways(now time.Time) map[string]Counts {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pruneLocked(now)
	all := map[string]Counts{}
	for user, own := range s.gateways {
		if recent := own.survey(now); recent.failing() {
			all[user] = recent.Counts
		}
	}
	return all
}

// Release lets the failures that a set has had so far expire by time alone. Call it when the units that they were about are gone.
func (s *Store) Release(key Key) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.sets[key]; r != nil {
		r.traffic.release()
	}
}

// Recent has the latest requests of a set or a gateway.
type Recent struct {
	Counts
	age    time.Duration // of the oldest
	spread int           // the number of periods with bad ones
}

// survey returns the requests of the last minute, and as many earlier ones as it takes to tell whether they are failing.
func (w window) survey(now time.Time) (r Recent) {
	var wasBad bool // the period after s
	for _, s := range slices.Backward(w) {
		age := now.Sub(s.began)
		decided := r.failing() || r.serving() || s.released
		if decided && age >= recentTime {
			break
		}

		// If most clients leave early, and still do, they have not changed their minds.
		if s.Abandoned > s.Served && r.Served <= r.Bad() {
			s.Counts = s.strict()
		}
		bad := s.Bad() > 0
		if bad {
			r.spread++
		}
		if bad && wasBad && age-r.age >= 2*sliceTime { // the silence between two bad periods counts as a third
			r.spread++
		}
		r.Add(s.Counts)
		r.age, wasBad = age, bad
	}
	return r
}

func (r Recent) exceedsShare() bool { return float64(r.Bad()) >= failingShare*float64(r.Total()) }

func (r Recent) failing() bool {
	return r.spread >= leastSlices && r.Bad() >= leastBad && r.exceedsShare()
}

func (r Recent) serving() bool { return r.Served >= manyServed && !r.exceedsShare() }

func (r Recent) String() string {
	format := "%d of %d requests failed in the last minute%s"
	if r.age >= recentTime {
		format = "%d of the last %d requests failed%s"
	}
	text := fmt.Sprintf(format, r.Bad(), r.Total(), r.hungSuffix())
	if r.Abandoned > 0 {
		text += fmt.Sprintf(", and clients abandoned %d more", r.Abandoned)
	}
	return text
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
