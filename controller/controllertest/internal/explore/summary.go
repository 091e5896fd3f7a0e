package explore

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// summarize describes what was covered. inputs may be nil.
func (s *search) summarize(faults *faultSearch, inputs *inputSearch) {
	lines := []string{faults.summary()}
	s.Incomplete = faults.done < len(faults.singles)
	lines = appendList(lines, "classes of which no run could be judged", faults.futileClasses())
	if inputs != nil {
		lines = append(lines, inputs.summary()...)
		s.Incomplete = s.Incomplete || !inputs.complete() || inputs.cut || len(inputs.pending) > 0
	}
	if s.Incomplete && s.budget.exhausted() {
		tried := fmt.Sprintf("%d of %d single faults", faults.done, len(faults.singles))
		if inputs != nil {
			tried = fmt.Sprintf("%d of %d inputs and %s", s.Inputs, inputs.planned, tried)
		}
		s.notice("the search is incomplete, with %s; %s, or split it with Explorer.Shards", tried, s.budget.advice())
	}
	if inputs != nil && !inputs.validated {
		s.notice("no input was varied, because the run that validates variations of the samples did not complete")
	}
	if inputs != nil && inputs.cut && !s.budget.exhausted() {
		s.notice("the search is incomplete, because inputs that reach new code get only a part of it: raise Explorer.Runs or Budget")
	}
	if inputs != nil {
		for _, err := range inputs.samples.skipped {
			s.notice("not used as a sample: %v", err)
		}
	}
	if inputs != nil && inputs.ref.base.isIdle() {
		s.notice("the controller has written nothing but the samples%s", inputs.ref.base.missingSamples())
	}
	ref := faults.ref
	masked := slices.Collect(maps.Keys(ref.unstable))
	for f := range ref.varies {
		masked = append(masked, strings.TrimSpace(f.kind+" "+f.path))
	}
	slices.Sort(masked)
	lines = appendList(lines, "not compared, because they differ between fault-free runs", masked)
	if ref.base.role != nil {
		title := "permissions that no run used"
		if s.Incomplete || s.cfg.Shards > 1 || len(s.cfg.Only) > 0 {
			title += " in this partial search"
		}
		lines = appendList(lines, title, ref.base.role.Unused())
	}
	lines = appendList(lines, "Ignore names a kind that no run has written", s.unmatchedIgnores(ref.base))
	if s.cfg.Shards > 1 {
		lines = append(lines, fmt.Sprintf("this is shard %d of the shards 0 to %d", s.cfg.Shard, s.cfg.Shards-1))
	}
	if ref.base.reconciles == 0 {
		const text = "no reconcile was logged, so errors and recovered panics were not seen: let the controllers use the manager's logger"
		lines = append(lines, text)
	}
	if s.ungated {
		lines = append(lines, "requests were not put in order, so runs may not repeat: the controller holds a mutex during a request")
	}
	s.Summary = strings.Join(slices.Concat(lines, slices.Compact(s.doubts), ref.base.remarks), "\n")
}

// unmatchedIgnores returns the patterns of a run's calls to Ignore that are probably misspelled.
func (s *search) unmatchedIgnores(r *Run) []string {
	var out []string
	for _, i := range r.ignores {
		// Patterns for reconciles, permissions and external state are in lower case.
		if kind := kindIn(i.object); kind != strings.ToLower(kind) && !strings.Contains(kind, "*") && !s.kinds[kind] {
			out = append(out, i.object)
		}
	}
	return out
}

// appendList adds a line that lists items, if there are any.
func appendList(lines []string, title string, items []string) []string {
	const most = 25
	if len(items) == 0 {
		return lines
	}
	if len(items) > most {
		items = append(items[:most:most], fmt.Sprintf("and %d more", len(items)-most))
	}
	return append(lines, title+": "+strings.Join(items, ", "))
}

// isIdle reports whether the process of a derived scenario reads other kinds than those that it reconciles, but has written only those.
func (r *Run) isIdle() bool {
	reconciled := r.samples.of(primary, referenced)
	for _, w := range r.writes() {
		if w.actor == byProcess && !slices.ContainsFunc(reconciled, func(o *sample) bool { return o.id == w.id }) {
			return false
		}
	}
	calls := slices.ContainsFunc(r.steps, func(s *step) bool {
		return slices.ContainsFunc(s.requests, func(q *request) bool { return q.verb == "" })
	})
	return !calls && r.missingSamples() != ""
}

// missingSamples returns the end of a sentence that names the other kinds that the process reads, or an empty string if there are none.
func (r *Run) missingSamples() string {
	var others []string
	for p := range r.needed {
		isOwn := func(o *sample) bool { return o.apiKind.Group == p.Group && o.apiKind.Plural == p.Resource }
		if slices.Contains([]string{"get", "list", "watch"}, p.Verb) && !slices.ContainsFunc(r.samples.of(primary, referenced), isOwn) {
			others = append(others, p.Target())
		}
	}
	if len(others) == 0 {
		return ""
	}
	slices.Sort(others)
	const text = "; it reads %s: add such objects, which it acts on or waits for, to Operator.Samples"
	return fmt.Sprintf(text, strings.Join(slices.Compact(others), ", "))
}
