package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Cycle is one attempt to place one unit. Stages use it to hand values to later stages.
type Cycle struct {
	Unit      *Unit
	Snapshot  *Snapshot
	Nominated string // the target where room is kept for the unit; empty: nowhere

	begin   []named[PreFilter]
	filters []named[Filter]
	reviews []named[ReviewVictims]
	calls   onPanic
	state   map[reflect.Type]any
	within  *domain      // where the others of its gang are
	gang    *gangBinding // nil unless it is bound with others
	permit  *waiting     // nil before Permit
	memo    *memo        // what is known of targets for such units that fit nowhere; nil: nothing
	victims *victimIndex // during a preemption; nil otherwise
	vacated string       // the target that Snapshot shows without the unit's predecessor
}

// NewCycle makes a cycle, for tests of stages.
func NewCycle(u *Unit, s *Snapshot) *Cycle {
	return &Cycle{Unit: u, Snapshot: s, state: make(map[reflect.Type]any)}
}

// With gives the cycle the plugins that PreFilter and Fits ask, for tests of stages, and returns it. What Answerers among them answer for is left out of
// the unit's requests.
func (c *Cycle) With(plugins ...Plugin) *Cycle {
	c.begin, c.filters = pick[PreFilter](plugins), pick[Filter](plugins)
	if names := answered(plugins); len(names) > 0 {
		u := *c.Unit
		u.Requests.Others = maps.Clone(u.Requests.Others)
		for _, name := range names {
			delete(u.Requests.Others, name)
		}
		c.Unit = &u
	}
	return c
}

// PreFilter asks the stages of that name, which come before any Filter. An objection is one to all targets.
func (c *Cycle) PreFilter() *Verdict {
	for _, p := range c.begin {
		if v := c.calls.call(p.name, "PreFilter", func() *Verdict { return p.stage.PreFilter(c) }); v != nil {
			return v
		}
	}
	return nil
}

// Fits asks the Filter stages about a target, which may be one that the snapshot does not have: with units more or less.
// Nil means that the unit fits, whether or not those come for which room is kept there and that it may not push aside.
func (c *Cycle) Fits(t *Target) *Verdict {
	if v := c.within.objects(t); v != nil {
		return v
	}
	return c.fitsBy(c.filters, t)
}

func (c *Cycle) fitsBy(filters []named[Filter], t *Target) *Verdict {
	for _, t := range c.cases(t) {
		if t == nil {
			break
		}
		for _, p := range filters {
			if v := c.calls.call(p.name, "Filter", func() *Verdict { return p.stage.Filter(c, t) }); v != nil {
				return v
			}
		}
	}
	return nil
}

// objections is Fits with every stage that objects, not only the first.
func (c *Cycle) objections(t *Target) []Verdict {
	var all []Verdict
	for _, t := range c.cases(t) {
		if t == nil || len(all) > 0 {
			break
		}
		for _, p := range c.filters {
			if v := c.calls.call(p.name, "Filter", func() *Verdict { return p.stage.Filter(c, t) }); v != nil {
				all = append(all, *v)
			}
		}
	}
	return all
}

// cases are the states of a target that the unit has to fit, one or two: with all nominated units that are at least as
// important, and without them, as they may yet go elsewhere, and affinity to them would be in vain.
func (c *Cycle) cases(t *Target) [2]*Target {
	full := t
	for _, u := range c.Snapshot.Nominated[t.Name] {
		if c.Unit.yieldsTo(u) {
			full = full.With(u)
		}
	}
	if full == t {
		return [2]*Target{t}
	}
	return [2]*Target{full, t}
}

// Save keeps a value for the later stages of a cycle. The type is the key: use one of the plugin's own.
func Save[T any](c *Cycle, v T) { c.state[reflect.TypeFor[T]()] = v }

// Load gives what was saved; the zero value and false if nothing was.
func Load[T any](c *Cycle) (T, bool) {
	v, ok := c.state[reflect.TypeFor[T]()].(T)
	return v, ok
}

// decision is the outcome of a cycle's pure part.
type decision struct {
	Target   *Target             // nil: none fits
	Scores   map[string]int64    // of the targets that fit, by name; empty when only one does
	Rejected map[string]*Verdict // of the others, by name
	Failed   *Verdict            // a stage went wrong; then there is no target

	held       *Verdict          // a Holder's objection; no target was looked at
	whole      *Verdict          // PreFilter's objection, which speaks for all targets
	objections map[objection]int // of Rejected, which is a memo's then and changes later; nil: it is the decision's own
}

// decide runs PreFilter to Score. It is pure: equal arguments give equal decisions, ties included.
func (s *profile) decide(c *Cycle) decision {
	c.begin, c.filters, c.reviews = s.preFilters, s.filters, s.reviewers
	d := decision{Rejected: make(map[string]*Verdict)}
	if v := c.preFilterInPlace(); v != nil {
		if v.Code == Failed {
			d.Failed = v
			return d
		}
		if v.Code != Unresolvable {
			v = &Verdict{Code: Unresolvable, Plugin: v.Plugin, Reason: v.Reason}
		}
		d.whole = v
		for _, t := range c.Snapshot.Targets {
			d.Rejected[t.Name] = v
		}
		return d
	}
	if kept, ok := s.kept(c); ok {
		return kept
	}
	var feasible []*Target
	for _, t := range c.Snapshot.Targets {
		v := c.Fits(t)
		switch {
		case v == nil:
			feasible = append(feasible, t)
		case v.Code == Failed:
			d.Failed = v
			return d
		default:
			d.Rejected[t.Name] = v
		}
	}
	feasible, d.Failed = s.filterAll(c, feasible, d.Rejected)
	if d.Failed != nil {
		return d
	}
	switch len(feasible) {
	case 0:
		return d
	case 1:
		d.Target = c.Snapshot.choose(c.Unit, feasible)
		return d
	}
	scores, v := s.score(c, feasible)
	if v != nil {
		d.Failed = v
		return d
	}
	d.Scores = make(map[string]int64, len(feasible))
	for i, t := range feasible {
		d.Scores[t.Name] = scores.total[i]
	}
	best, most := scores.best(feasible)
	d.Target = c.Snapshot.choose(c.Unit, best)
	d.Scores[d.Target.Name] = most
	return d
}

// kept decides for the target where room is kept for the unit, once others have left it.
func (s *profile) kept(c *Cycle) (d decision, ok bool) {
	t, ok := c.Snapshot.Target(cmp.Or(c.Nominated, c.vacated))
	if !ok || c.Fits(t) != nil {
		return d, false
	}
	left, v := s.filterAll(c, []*Target{t}, make(map[string]*Verdict))
	if v != nil {
		return decision{Failed: v}, true
	}
	return decision{Target: t}, len(left) > 0
}

// filterAll gives the targets that are left by the stages of that name, and notes why the others are not.
func (s *profile) filterAll(c *Cycle, feasible []*Target, rejected map[string]*Verdict) ([]*Target, *Verdict) {
	for _, p := range s.filterAlls {
		if len(feasible) == 0 {
			break
		}
		var objections map[string]*Verdict
		if v := c.calls.call(p.name, "FilterAll", func() (v *Verdict) { objections, v = p.stage.FilterAll(c, feasible); return v }); v != nil {
			return nil, v
		}
		var left []*Target
		for _, t := range feasible {
			if v := objections[t.Name]; v != nil {
				rejected[t.Name] = v.by(p.name)
				continue
			}
			left = append(left, t)
		}
		feasible = left
	}
	return feasible, nil
}

// Review asks the ReviewVictims stages, for Preemptors: which targets remain where room could be made.
func (c *Cycle) Review(options map[string]Victims) (map[string]Victims, *Verdict) {
	for _, p := range c.reviews {
		if len(options) == 0 {
			break
		}
		if v := c.calls.call(p.name, "ReviewVictims", func() (v *Verdict) { options, v = p.stage.ReviewVictims(c, options); return v }); v != nil {
			return nil, v
		}
	}
	return options, nil
}

// scores are the weighted sums and what each plugin gave, in the order of the targets.
type scores struct {
	total    []int64
	byPlugin map[string][]int64
	ties     [][]int64 // nil without a TieBreaker
}

// best returns the targets that are as good as each other and better than the rest, and their total.
func (s *scores) best(feasible []*Target) (best []*Target, total int64) {
	total = slices.Max(s.total)
	var tie []int64
	for i, t := range feasible {
		switch {
		case s.total[i] < total:
		case s.ties == nil || slices.Equal(s.ties[i], tie):
			best = append(best, t)
		case slices.Compare(s.ties[i], tie) > 0:
			best, tie = append(best[:0], t), s.ties[i]
		}
	}
	return best, total
}

func (s *profile) score(c *Cycle, feasible []*Target) (scores, *Verdict) {
	out := scores{total: make([]int64, len(feasible)), byPlugin: make(map[string][]int64, len(s.scores))}
	for _, p := range s.preScores {
		if v := c.calls.call(p.name, "PreScore", func() *Verdict { return p.stage.PreScore(c, feasible) }); v != nil {
			return out, v
		}
	}
	for _, p := range s.scores {
		given := make([]int64, len(feasible))
		v := c.calls.call(p.name, "Score", func() *Verdict {
			for i, t := range feasible {
				given[i] = p.stage.Score(c, t)
			}
			return nil
		})
		if n, ok := p.stage.(Normalizer); ok && v == nil {
			v = c.calls.call(p.name, "Normalize", func() *Verdict { n.Normalize(c, given); return nil })
		}
		if v != nil {
			return out, v
		}
		weight := weightOf(s.weights, p.name)
		for i, t := range feasible {
			if given[i] < 0 || given[i] > MaxScore {
				return out, Fail(fmt.Errorf("plugin %s scored %d on %s, want 0 to %d", p.name, given[i], t.Name, MaxScore)).by(p.name)
			}
			out.total[i] += weight * given[i]
		}
		out.byPlugin[p.name] = given
		if breaker, ok := p.stage.(TieBreaker); ok {
			if out.ties == nil {
				out.ties = make([][]int64, len(feasible))
			}
			v := c.calls.call(p.name, "AppendTieScores", func() *Verdict {
				for i, t := range feasible {
					out.ties[i] = breaker.AppendTieScores(out.ties[i], c, t)
				}
				return nil
			})
			if v != nil {
				return out, v
			}
		}
	}
	return out, nil
}

func weightOf(weights map[string]int64, plugin string) int64 {
	if weight, ok := weights[plugin]; ok {
		return weight
	}
	return 1
}

// seat is the unit's lot among targets that are as good as each other for it.
func (u *Unit) seat() uint64 { return xxhash.Sum64String(string(u.Object.GetUID()) + u.key.String()) }

// rejecters are the plugins that stood in the way, sorted.
func (d *decision) rejecters() []string {
	set := make(map[string]struct{})
	for o := range d.counted() {
		set[o.plugin] = struct{}{}
	}
	return slices.Sorted(maps.Keys(set))
}

// told is Rejected for a stage: a copy unless it is the decision's own, or the stage a Borrower.
func (d *decision) told(stage any) map[string]*Verdict {
	if _, borrows := stage.(Borrower); borrows || d.objections == nil {
		return d.Rejected
	}
	return maps.Clone(d.Rejected)
}

func (d *decision) counted() map[objection]int {
	if d.objections != nil {
		return d.objections
	}
	return countObjections(d.Rejected)
}

// Sentence says why nothing fits, in the form that Kubernetes' users know: how many of how many, and each reason with
// its count.
func (d *decision) Sentence(targets int) string {
	if d.held != nil {
		return d.held.Reason
	}
	if d.whole != nil && targets > 0 {
		return fmt.Sprintf("0/%d nodes are available: %s.", targets, d.whole.Reason)
	}
	objections := d.counted()
	if len(objections) == 0 {
		return "no nodes are available to schedule pods: there are none"
	}
	return fmt.Sprintf("0/%d nodes are available: %s.", targets, reasons(objections))
}

// splitReasons splits a verdict that lists several reasons. A comma that begins a clause does not end a reason.
func splitReasons(text string) (all []string) {
	for part := range strings.SplitSeq(text, ", ") {
		word, _, _ := strings.Cut(part, " ")
		if len(all) > 0 && slices.Contains([]string{"and", "but", "or", "so", "which"}, word) {
			all[len(all)-1] += ", " + part
		} else {
			all = append(all, part)
		}
	}
	return all
}

// reasons counts each reason.
func reasons(objections map[objection]int) string {
	counts := make(map[string]int)
	for o, n := range objections {
		for _, reason := range splitReasons(o.reason) {
			counts[reason] += n
		}
	}
	parts := make([]string, 0, len(counts))
	for reason, n := range counts {
		parts = append(parts, fmt.Sprintf("%d %s", n, reason))
	}
	slices.Sort(parts)
	return strings.Join(parts, ", ")
}
