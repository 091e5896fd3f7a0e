package explore

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// judge takes the snapshot of the current step and compares it with the fault-free runs. A state that heals within
// graceLimit, by a periodic resync or after a long backoff, is accepted.
func (r *Run) judge() {
	defer r.exitIfEnded()
	var first []problem
	for n := 0; ; n++ {
		snap := r.snapshot()
		r.mu.Lock()
		s, i := r.now()
		previous := s.rest
		s.rest, s.revision = snap, r.revision
		var problems []problem
		needsComparison := len(r.fired) > 0 || r.standby != nil || r.mode == control
		if needsComparison && i < len(r.ref.base.steps) {
			problems = r.compare(r.ref.base, i)
			long := r.ref.long
			canUseLong := len(problems) > 0 && i < len(long.steps) && long.steps[i].rest != nil
			if canUseLong && len(r.compare(long, i)) == 0 {
				problems = nil
			}
			if n == 0 {
				first = problems
				if deleted := r.extraDeletions(i, previous); len(deleted) > 0 {
					r.fail(sorted(append(deleted, problems...))...)
				}
			}
			if len(problems) == 0 {
				if harm := r.harm(i); len(harm) > 0 {
					r.fail(harm...)
				}
			}
		}
		if len(problems) > 0 && n == graceLimit {
			r.fail(sorted(first)...)
		}
		r.mu.Unlock()
		if len(problems) == 0 {
			return
		}
		if !r.sleep(r.cfg.Quiet) {
			return
		}
		r.drain()
	}
}

// compare returns the differences between this run and a fault-free one after step i. The caller holds mu.
func (r *Run) compare(other *Run, i int) []problem {
	subjects := r.subjects()
	mine, theirs := r.steps[i].rest, other.steps[i].rest
	got, want := r.state(mine, subjects), other.expected(i, subjects)
	var out []problem
	for name := range subjects {
		g, w := cmp.Or(got[name], &group{}), cmp.Or(want[name], &group{})
		_, terminating := g.fields["metadata.deletionTimestamp"]
		_, expected := w.fields["metadata.deletionTimestamp"]
		switch {
		case r.skipped && r.ref.orphans[name]: // it stays as the controller last saw its cause, if at all
		case terminating && !expected:
			out = append(out, problem{checkFinalizer, name, checkFinalizer, "is stuck terminating, with the finalizers [" + g.fields["metadata.finalizers[]"] + "]"})
		case g.count > 0 && w.count == 0:
			out = append(out, problem{checkOrphaned, name, checkOrphaned, "exists; without faults it does not"})
		case g.count == 0 && w.count > 0:
			out = append(out, problem{checkState, name, "", "is missing; without faults it exists"})
		case g.count != w.count:
			out = append(out, problem{checkState, name, "", fmt.Sprintf("there are %d; without faults %d", g.count, w.count)})
		default:
			for _, path := range differing(g.fields, w.fields) {
				// The status of a finished task keeps what the controller happened to see last.
				frozen := r.script != nil && g.final && w.final && within(path, "status") && !messageFields.MatchString(path)
				if !frozen && !r.harmless(path, g.fields[path], w.fields[path]) {
					out = append(out, problem{checkState, name, path, strings.TrimSpace(fmt.Sprintf("%s is %s; without faults %s", path, show(g.fields, path), show(w.fields, path)))})
				}
			}
		}
	}
	for key, err := range mine.failing {
		if name := r.keyName(key); !slices.ContainsFunc(slices.Collect(maps.Keys(theirs.failing)), func(k string) bool { return other.keyName(k) == name }) {
			out = append(out, problem{checkErrors, name, checkErrors, "keeps failing: " + err.Error()})
		}
	}
	out = withoutPlacement(out, stage{run: r, step: i}, stage{run: other, step: i})
	return slices.DeleteFunc(out, func(p problem) bool {
		return r.ignored(p.object, cmp.Or(p.aspect, p.check)) || r.follows(p, got, want) || r.needsApplication(p)
	})
}

// follows reports whether a difference may be a correct response to a change of the surroundings.
func (r *Run) follows(p problem, got, want state) bool {
	if p.check == checkErrors || p.check == checkFinalizer || len(r.fired) == 0 {
		return false
	}
	kind, isField := kindIn(p.object), p.check == checkState && p.aspect != ""
	switch f := r.fired[0]; f.class {
	case foreignLabel: // a label of the test's object may be copied anywhere, and be part of any hash
		return r.labeledInput
	case upgrade: // the new version may keep the names and settings of existing objects
		if isField {
			return !isHealth(p.aspect) || got[p.object].fields[p.aspect] == "" || want[p.object].fields[p.aspect] == ""
		}
		return got.count(kind) == want.count(kind) || slices.Contains(retainedKinds(), kind)
	case podSlow, podUnready, podReplaced, podTerminating, nodeLost: // the controller may count failures, or choose another primary
		if isField {
			mine, theirs := got[p.object].fields[p.aspect], want[p.object].fields[p.aspect]
			unfinished := mine == "" && got.values(kind, p.aspect) < want.values(kind, p.aspect)
			return !unfinished && !isAllocated(mine+theirs) && (!isHealth(p.aspect) || theirs == "") && !within(p.aspect, "spec.replicas")
		}
		return got.count(kind) == want.count(kind) || (kind == "Job" && got.count(kind) > want.count(kind))
	}
	return false
}

// expected returns the state of a fault-free run after step i, which is computed once for the usual objects.
func (r *Run) expected(i int, subjects map[string]bool) state {
	s := r.steps[i]
	if s.expected == nil || !maps.Equal(s.subjects, subjects) {
		s.expected, s.subjects = r.state(s.rest, subjects), subjects
	}
	return s.expected
}

// keyName makes the key of a reconcile, which ends with the name of an object, the same in all runs.
func (r *Run) keyName(key string) string {
	i := strings.LastIndexAny(key, " /") + 1
	return key[:i] + r.alias("", key[i:])
}

// harmless reports whether a difference only records history. A false condition counts as none. A fault may leave a
// timestamp behind, and a state that the controller never saw leaves none.
func (r *Run) harmless(path, got, want string) bool {
	switch {
	case (got != "" && want != "") || path == "metadata.deletionTimestamp":
		return false
	case got+want == "False":
		return strings.Contains(path, "onditions[")
	}
	return got == anyTime || want == outdated || (want == anyTime && r.skipped)
}

func show(fields map[string]string, path string) string {
	value, ok := fields[path]
	switch {
	case !ok:
		return "unset"
	case strings.HasPrefix(value, "<"):
		return shorten(value, 200)
	}
	return fmt.Sprintf("%q", shorten(value, 200))
}

// extraDeletions finds objects that existed at a point of rest and were deleted more often than in the fault-free run.
// previous is an earlier snapshot of step i, or nil. The caller holds mu.
func (r *Run) extraDeletions(i int, previous *snapshot) []problem {
	if slices.ContainsFunc(r.fired, fault.tampers) || r.hasFired(podSlow, podTerminating) {
		return nil // replacing an object is one way to repair it
	}
	rested := map[string]id{}
	snapshots := []*snapshot{previous}
	for _, s := range r.steps[:i] {
		snapshots = append(snapshots, s.rest)
	}
	for _, s := range snapshots {
		for _, o := range cmp.Or(s, &snapshot{}).objects {
			rested[o.uid] = o.id
		}
	}
	for _, w := range r.writes() {
		// Applying a child with its former owner lets the garbage collector delete it. No controller guards against that.
		if r.hasFired(stale) && w.actor == byProcess && w.changesOwner() {
			delete(rested, w.uid)
		}
	}
	if r.hasFired(upgrade) { // a migration may replace objects, but not data
		maps.DeleteFunc(rested, func(_ string, o id) bool { return o.kind != claimKind })
	}
	got := r.deletions(rested, i)
	var out []problem
	subjects := r.subjects()
	for name, n := range got {
		if !subjects[name] || r.ignored(name, checkDeleted) {
			continue
		}
		want := r.ref.base.allDeletions(i)[name]
		if long := r.ref.long; i < len(long.steps) && long.steps[i].rest != nil {
			want = max(want, long.allDeletions(i)[name])
		}
		if n > want {
			out = append(out, problem{checkDeleted, name, checkDeleted, fmt.Sprintf("was deleted %s; without faults %s", times(n), times(want))})
		}
	}
	return out
}

// allDeletions counts, by name, all objects that have been deleted up to step i.
func (r *Run) allDeletions(i int) map[string]int {
	if s := r.steps[i]; s.deletions == nil {
		all := map[string]id{}
		for _, s := range r.steps[:i+1] {
			for _, w := range s.writes {
				if w.uid != "" {
					all[w.uid] = w.id
				}
			}
		}
		s.deletions = r.deletions(all, i)
	}
	return r.steps[i].deletions
}

// deletions counts, by name, those of the objects that are gone or terminating after step i.
func (r *Run) deletions(byUID map[string]id, i int) map[string]int {
	for _, o := range r.steps[i].rest.objects {
		if !o.terminating() {
			delete(byUID, o.uid)
		}
	}
	out := map[string]int{}
	for _, o := range byUID {
		out[r.nameOf(o)]++
	}
	return out
}

func times(n int) string {
	switch n {
	case 0:
		return "never"
	case 1:
		return "once"
	}
	return fmt.Sprintf("%d times", n)
}
