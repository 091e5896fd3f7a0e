package explore

import (
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
)

// noOp is an update that the API server has accepted without storing anything.
type noOp struct {
	object string
	at     time.Time
}

// noteUnchanged records a successful request that has changed nothing. Server-side applies, empty patches and status updates are
// left out, because correct controllers send them without comparing first. The caller holds mu.
func (r *Run) noteUnchanged(name string, req *client.Request) {
	isPatch := req.Verb == client.Patch && req.PatchType != types.ApplyPatchType && !isEmptyPatch(req.PatchData)
	modifies := req.Verb == client.Update || isPatch
	if !modifies || req.Subresource != "" || req.DryRun {
		return
	}
	s, _ := r.now()
	s.noOps = append(s.noOps, noOp{object: r.nameOf(id{req.Kind.Name, req.Namespace, nameIn(req)}), at: time.Now()})
	if r.mode == recheck || r.mode == linger {
		r.note(entry{text: name + ": no change"})
	}
}

func isEmptyPatch(data []byte) bool {
	switch patch := decode(data).(type) {
	case []any:
		return len(patch) == 0
	case map[string]any:
		meta, _ := patch["metadata"].(map[string]any)
		delete(meta, "resourceVersion")
		delete(meta, "uid")
		delete(patch, "metadata")
		delete(patch, "status")
		return len(meta) == 0 && len(patch) == 0
	}
	return false
}

// recheck repeats a fault-free run that has made updates without a change, to see whether every reconcile does. It also checks
// the rejected writes.
func (s *search) recheck(r *Run) {
	s.t.Helper()
	s.checkRejections(r)
	suspicious := false
	for _, step := range r.steps {
		for _, n := range step.noOps {
			const attempts = 3 // for each kind
			if !suspicious && s.rechecks[kindIn(n.object)] < attempts && !r.ignored(n.object, checkNoOp) {
				s.rechecks[kindIn(n.object)]++
				suspicious = true
			}
		}
	}
	reported := slices.ContainsFunc(s.Findings, func(f *Finding) bool { return f.Check == checkNoOp })
	if !suspicious || reported || s.stopped() {
		return
	}
	again := r.trial
	again.mode = recheck
	r = s.run(again)
	s.report(evidence{run: r, problems: r.repeatedNoOps(), input: r.clause(), check: (*Run).repeatedNoOps})
}

// provokeUpdates makes the controller reconcile everything, if it has made an update without a change in the current step. In the mode
// retry, it does so after a rejected write.
func (r *Run) provokeUpdates() {
	r.mu.Lock()
	s, _ := r.now()
	suspicious := (r.mode == recheck && len(s.noOps) > 0) || (r.mode == retry && len(s.rejections) > 0)
	if suspicious {
		r.crash()
	}
	r.mu.Unlock()
	if suspicious {
		r.rest(0)
	}
}

// repeatedNoOps finds the objects of a run that were updated without a change at rest, and not for the first time.
func (r *Run) repeatedNoOps() []problem {
	var out []problem
	for i, s := range r.steps {
		seen := map[string]bool{}
		for _, n := range s.noOps {
			if seen[n.object] && !s.rested.IsZero() && n.at.After(s.rested) {
				const text = "is still updated at rest after step %d: is it not compared first, or without the server's defaults?"
				out = append(out, found(checkNoOp, n.object, text, i))
			}
			seen[n.object] = true
		}
		out = append(out, r.falseTransitions(s)...)
	}
	return r.reportable(out)
}

// falseTransitions finds status updates at rest that change only the lastTransitionTime of a condition. With a real clock, each of them
// can trigger the next.
func (r *Run) falseTransitions(s *step) []problem {
	var out []problem
	for _, w := range s.writesAtRest() {
		if w.old == nil || w.new == nil || len(r.changedFields(w)) > 0 {
			continue
		}
		before := r.statusOf(w.kind, w.old).conditions()
		for _, c := range r.statusOf(w.kind, w.new).conditions() {
			if slices.ContainsFunc(before, func(old condition) bool {
				moved := old.since != c.since
				old.since = c.since
				return moved && old == c
			}) {
				const text = "status.conditions[%s] gets a new lastTransitionTime without a transition"
				out = append(out, found(checkNoOp, r.nameOf(w.id), text, c.typ))
			}
		}
	}
	return out
}
