package avoidance

import (
	"math"
	"time"
)

const (
	minStreak       = 3    // failures in a row before an agent is suspected
	minVariedStreak = 5    // the same for units whose templates have not run elsewhere
	maxChance       = 1e-4 // the probability that a good agent has such a streak, at the rate at which units fail elsewhere
	maxSamples      = 64   // of templates in a streak, and of results in a namespace

	// startSkew is the maximum time between the reported starts of units that were placed together.
	startSkew = 250 * time.Millisecond
)

// run is one start of a unit. Its times are those at which this member saw the changes.
type run struct {
	agent     string
	template  uint64 // equal for units that do the same work
	placement uint64 // equal for units that match the same agents

	began, ended      time.Time // ended is zero while it runs
	available, failed bool
}

// streak is the failures in a row of one namespace's units on one agent.
type streak struct {
	length      int
	templates   map[uint64]int // the number of failures of each
	placements  map[uint64]bool
	first, last time.Time     // the earliest start since the last closure, and the latest failure
	longest     time.Duration // of the failed runs
	closures    int
}

func newStreak(began time.Time) *streak {
	return &streak{templates: map[uint64]int{}, placements: map[uint64]bool{}, first: began, last: began}
}

func (s *streak) add(r *run) {
	s.length++
	s.last, s.longest = r.ended, max(s.longest, r.ended.Sub(r.began))
	if len(s.templates) < maxSamples && len(s.placements) < maxSamples {
		s.templates[r.template]++
		s.placements[r.placement] = true
	}
}

// works reports whether a run has succeeded, or has lasted much longer than those of the streak.
func (s *streak) works(r *run, now time.Time) bool {
	if !r.ended.IsZero() {
		return !r.failed
	}
	return r.available && now.Sub(r.began) >= 2*s.longest+2*time.Second
}

// predates reports whether a run began before the streak, and so perhaps before its cause.
func (s *streak) predates(r *run) bool { return r.began.Before(s.first.Add(-startSkew)) }

// blame is the confidence that the agent causes a streak.
type blame int

const (
	blameless blame = iota
	suspected       // the runs elsewhere are too recent or too old to decide
	proven
)

// judge compares the streak with runs on other agents in two ways. Runs of the same templates are the best evidence. Jobs often all
// differ, so any runs that match the same agents count too, but then a template that fails repeatedly counts only once.
func (s *streak) judge(others []*run, now time.Time) blame {
	var same, similar comparison
	repeated, counted := 0, map[uint64]bool{}
	for _, r := range others {
		works, concurrent := s.works(r, now), !s.predates(r) && !r.began.After(s.last.Add(startSkew))
		if s.placements[r.placement] {
			similar.add(r, works, concurrent)
		}
		if s.templates[r.template] == 0 {
			continue
		}
		same.add(r, works, concurrent || r.ended.IsZero())
		if !r.failed && !counted[r.template] {
			counted[r.template] = true
			repeated += s.templates[r.template]
		}
	}
	return max(same.judge(repeated, minStreak), similar.judge(len(s.templates), minVariedStreak))
}

// comparison counts runs on other agents.
type comparison struct {
	worked, failed, undecided int
	current                   bool // one of them worked at the time of the streak
}

func (c *comparison) add(r *run, works, current bool) {
	switch {
	case r.failed:
		c.failed++
	case works:
		c.worked++
		c.current = c.current || current
	default:
		c.undecided++
	}
}

func (c *comparison) judge(failures, minimum int) blame {
	unlikely := func(worked int) bool {
		rate := (float64(c.failed) + 0.5) / float64(c.failed+min(worked, maxSamples)+1) // never 0, however few runs there are
		return worked > 0 && failures >= minimum && math.Pow(rate, float64(failures)) <= maxChance
	}
	switch {
	case c.current && unlikely(c.worked):
		return proven
	case unlikely(c.worked + c.undecided):
		return suspected
	}
	return blameless
}
