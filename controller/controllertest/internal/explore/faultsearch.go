package explore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/internal/seeded"
)

// faultSearch places faults in the steps of one reference.
type faultSearch struct {
	*search
	ref      *reference
	singles  []fault
	done     int      // of those
	pairs    []pair   // the most promising so far
	possible int      // pairs
	judged   []string // the classes of the single faults that were conclusive
	failed   bool     // a run with faults has had problems, so pairs are not needed

	usual    map[fault]bool // that can be placed in the fault-free run
	tried    map[pair]bool
	suspects []suspect // that an update has yet to replay
}

type pair struct {
	rank   uint64
	faults [2]fault
}

func (s *faultSearch) try(faults ...fault) *Run {
	s.t.Helper()
	p := s.ref.base.plan
	p.faults = faults
	return s.run(trial{plan: p, ref: s.ref, script: s.ref.script, logging: s.cfg.Replay != "", deadline: s.budget.end})
}

func (s *faultSearch) trySingles() {
	s.t.Helper()
	s.usual, s.tried = map[fault]bool{}, map[pair]bool{}
	for _, f := range s.ref.base.candidates() {
		s.usual[f] = true
		if s.wants(f.class) && s.inShard(f.String()) {
			s.singles = append(s.singles, f)
		}
	}
	if interleave(s.singles); len(s.singles) > 0 {
		s.calibrate(s.ref)
	}
	s.continueSingles(s.stopped)
}

func (s *faultSearch) continueSingles(enough func() bool) {
	s.t.Helper()
	for _, f := range s.singles[s.done:] {
		if enough() {
			return
		}
		r := s.try(f)
		if r.inconclusive && r.overdue.Load() {
			return
		}
		s.Singles++
		s.done++
		if (!r.inconclusive && len(r.fired) > 0) || len(r.problems) > 0 {
			s.judged = append(s.judged, f.class)
		}
		if s.judge(r) {
			s.collectPairs(r)
		}
		s.progress("single faults", s.done, len(s.singles))
	}
}

// interleave reorders faults so that a search that runs out of time has tried every class, and within a class different targets first.
func interleave(faults []fault) {
	rank := func(group func(fault) string) {
		counts, ranks := map[string]int{}, map[fault]int{}
		for _, f := range faults {
			ranks[f] = counts[group(f)]
			counts[group(f)]++
		}
		order := classes()
		slices.SortStableFunc(faults, func(a, b fault) int {
			return cmp.Or(ranks[a]-ranks[b], slices.Index(order, a.class)-slices.Index(order, b.class))
		})
	}
	rank(func(f fault) string {
		target, _, _ := strings.Cut(f.target, "#")
		return f.class + " " + target
	})
	rank(func(f fault) string { return fmt.Sprint(f.class, f.races()) })
}

// tryPairs tries the n most promising pairs of faults until one has problems, unless a single fault already had problems.
func (s *faultSearch) tryPairs(n int) {
	s.t.Helper()
	s.trimPairs()
	pairs := s.pairs[:min(len(s.pairs), max(n, 0))]
	for _, p := range pairs {
		if s.failed || s.stopped() {
			return
		}
		if s.tried[p] {
			continue
		}
		s.tried[p] = true
		s.Pairs++
		s.judge(s.try(p.faults[:]...))
		s.progress("pairs of faults", s.Pairs, len(pairs))
	}
}

// collectPairs adds the faults that can follow the one of a finished run. Those at requests that only the recovery makes
// rank first, then those in the same step.
func (s *faultSearch) collectPairs(r *Run) {
	first := r.fired[0]
	if s.cfg.Pairs <= 0 || s.failed || first.surrounds() {
		return
	}
	earlier := map[string]bool{}
	if requests := r.steps[first.step].requests; first.atRequest() {
		for _, q := range requests[:slices.IndexFunc(requests, func(q *request) bool { return q.address == first.target })+1] {
			earlier[q.address] = true
		}
	}
	for _, f := range r.candidates() {
		same := f.step == first.step
		isExcluded := !s.wants(f.class) || f.surrounds() || f.step < first.step || (f.reorders() && first.reorders())
		isRedundant := same && (earlier[f.target] || (first.atRest() && (s.usual[f] || !f.atRequest())))
		if isExcluded || isRedundant {
			continue
		}
		p := pair{seeded.Number(s.cfg.Seed, first.String()+f.String()) >> 8, [2]fault{first, f}}
		if s.usual[f] {
			p.rank <<= 2
		}
		if f.step > first.last {
			p.rank <<= 3
		}
		s.possible++
		s.pairs = append(s.pairs, p)
	}
	if len(s.pairs)/4 > s.cfg.Pairs {
		s.trimPairs()
	}
}

// trimPairs keeps twice as many pairs as a search tries, for the margin of an update.
func (s *faultSearch) trimPairs() {
	slices.SortFunc(s.pairs, func(a, b pair) int { return cmp.Compare(a.rank, b.rank) })
	s.pairs = slices.Compact(s.pairs)
	if n := max(s.cfg.Pairs, 0); len(s.pairs)/2 >= n {
		s.pairs = s.pairs[:2*n]
	}
}

// judge counts a run, and shrinks and reports it if it has problems. It returns whether the run met its faults and passed.
func (s *faultSearch) judge(r *Run) bool {
	s.t.Helper()
	if len(r.problems) == 0 {
		if r.inconclusive || len(r.fired) < len(r.plan.faults) {
			s.Inconclusive++
			return false
		}
		return true
	}
	// An accepted finding must not keep pairs from being tried. What the file contains must not matter either: see accepted.
	s.failed = s.failed || s.accepted.path == ""
	for i := 0; len(r.plan.faults) > 1 && i < len(r.plan.faults) && s.cfg.Replay == ""; i++ {
		if fewer := s.try(slices.Delete(slices.Clone(r.plan.faults), i, i+1)...); len(fewer.problems) > 0 {
			r, i = fewer, -1
		}
	}
	e := evidence{run: r, problems: r.problems}
	s.report(e)
	if s.accepted.updating {
		s.suspects = append(s.suspects, newSuspect(e))
	}
	return false
}

func (s *faultSearch) summary() string {
	tried := map[string]int{}
	for _, f := range s.singles[:s.done] {
		tried[f.class]++
	}
	text := fmt.Sprintf("%d of %d single faults%s", s.done, len(s.singles), countsByClass(classes(), tried))
	if s.Pairs > 0 {
		text += fmt.Sprintf(" and %d of %d pairs", s.Pairs, s.possible)
	}
	if s.Inconclusive > 0 {
		text += fmt.Sprintf("; %d inconclusive, because a step or fault was not possible", s.Inconclusive)
	}
	return text
}

// futileClasses returns the classes that were tried, but only in inconclusive runs.
func (s *faultSearch) futileClasses() []string {
	return slices.DeleteFunc(classes(), func(class string) bool {
		tried := slices.ContainsFunc(s.singles[:s.done], func(f fault) bool { return f.class == class })
		return !tried || slices.Contains(s.judged, class)
	})
}

// countsByClass returns a text such as " (3 error, 1 restart)", or an empty one.
func countsByClass(classes []string, counts map[string]int) string {
	var parts []string
	for _, class := range classes {
		if counts[class] > 0 {
			parts = append(parts, fmt.Sprint(counts[class], " ", class))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return " (" + strings.Join(parts, ", ") + ")"
}
