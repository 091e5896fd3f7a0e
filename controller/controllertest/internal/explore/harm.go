package explore

import (
	"regexp"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/client"
)

// harm finds what has gone wrong during step i, although the state after it is correct. The caller holds mu, as for the other functions of
// this file.
func (r *Run) harm(i int) []problem {
	var out []problem
	switch {
	case r.labeledInput:
		out = r.rolloutsForLabel(i)
	case r.mode == control || slices.ContainsFunc(r.fired, fault.tampers): // a repair may take anything
	case r.hasFired(podTerminating): // a successor may exist next to what it replaces
	case r.hasFired(podSlow):
		if w := r.lastPodDeletion(i); w != nil && r.ref.base.lastPodDeletion(i) == nil {
			const text = "was the last ready pod, and was deleted before another became ready"
			out = append(out, found(checkUnavailable, r.nameOf(w.id), text))
		}
	default:
		out = slices.Concat(r.surplus(i), r.extraRollouts(i), r.prematureGeneration(i), r.harmOfStart(i))
	}
	return r.reportable(out)
}

// most returns the largest count among the fault-free runs that have completed step i.
func (ref *reference) most(i int, count func(*Run) int) (n int) {
	for _, r := range append([]*Run{ref.long}, ref.usual...) {
		if i < len(r.steps) && r.steps[i].rest != nil {
			n = max(n, count(r))
		}
	}
	return n
}

// surplus finds the kinds of which the process has created more objects, and had more at one time, than without faults.
func (r *Run) surplus(i int) []problem {
	// After these faults a controller cannot know what exists, or may be working towards a state that it would not have seen.
	if r.hasFired(lostReply, stale, upgrade, slowCluster) || slices.ContainsFunc(r.steps[:i], func(s *step) bool { return s.rest == nil }) {
		return nil
	}
	var out []problem
	seen := map[string]bool{}
	for _, w := range slices.Backward(r.steps[i].writes) {
		kind := w.id.kind
		if !w.isCreateByProcess() || seen[kind] {
			continue
		}
		seen[kind] = true
		got := r.census(kind, i)
		created := r.ref.most(i, func(usual *Run) int { return usual.census(kind, i).created })
		peak := r.ref.most(i, func(usual *Run) int { return usual.census(kind, i).peak })
		if peak > 0 && got.created > created && got.peak > peak {
			const text = "%d objects of this kind existed at one time; without faults at most %d"
			out = append(out, found(checkSurplus, r.nameOf(w.id), text, got.peak, peak))
		}
	}
	return out
}

// census counts the process's objects of one kind during one step. Terminating objects do not count.
type census struct{ created, peak int }

func (r *Run) census(kind string, i int) (c census) {
	existing, deleted := map[string]bool{}, map[string]bool{}
	for _, s := range r.steps[:i+1] {
		c = census{peak: len(existing)}
		for _, w := range s.writes {
			switch {
			case w.verb == client.Delete:
				delete(existing, w.uid)
				deleted[w.uid] = true
			case w.id.kind != kind || !w.isCreateByProcess():
			case deleted[w.uid] || deleted[ownerOf(w.new)]: // the garbage collector deletes it at once, and that may be recorded first
			default:
				existing[w.uid] = true
				c = census{c.created + 1, max(c.peak, len(existing))}
			}
		}
	}
	return c
}

// harmOfStart judges the writes of a process that has started while everything was at rest after step i.
func (r *Run) harmOfStart(i int) []problem {
	if len(r.fired) != 1 || !r.hasFired(restart, failover, upgrade) || r.fired[0].step != i {
		return nil
	}
	s := r.steps[i]
	out := r.falseTransitions(s)
	for _, w := range s.writesAtRest() {
		if w.old == nil || w.new == nil {
			continue
		}
		name := r.nameOf(w.id)
		periodic := r.ref.most(i, func(usual *Run) int {
			return len(slices.DeleteFunc(usual.steps[i].writesAtRest(), func(w *write) bool { return usual.nameOf(w.id) != name }))
		})
		before, after := r.statusOf(w.kind, w.old).ready(), r.statusOf(w.kind, w.new).ready()
		if before.status == "True" && after.status == "False" && !r.hasFired(upgrade) {
			const text = "status.conditions[%s] is False for a while, although nothing has changed"
			out = append(out, found(checkReadiness, name, text, after.typ))
		}
		if periodic == 0 {
			out = append(out, r.regenerated(w)...)
		}
	}
	return out
}

var secretWords = regexp.MustCompile(`(?i)(password|secret|cookie|[^.]key)$`)

// regenerated finds the random passwords of a child that a write has replaced.
func (r *Run) regenerated(w *write) []problem {
	updatesSecret := w.actor == byProcess && w.id.kind == "Secret" && w.isUpdate()
	if !updatesSecret || ownerOf(w.new) == "" {
		return nil
	}
	var out []problem
	old, now := r.plainFields(&object{id: w.id, apiKind: w.kind, api: w.old}), r.plainFields(&object{id: w.id, apiKind: w.kind, api: w.new})
	for _, path := range differing(old, now) {
		replacesCredential := secretWords.MatchString(path) && old[path] != "" && now[path] != ""
		if replacesCredential && r.ref.varies[field{w.id.kind, path}] {
			out = append(out, found(checkRegenerated, r.nameOf(w.id), "%s is generated again", path))
		}
	}
	return out
}

// credentialWords match the fields whose change may call for a new password.
var credentialWords = regexp.MustCompile(`(?i)password|secret|auth|user|credential|rotat|key|token|tls|length`)

// sideEffects finds the harm that an edit of a field has done in a step.
func (s stage) sideEffects(path string) []problem {
	out := s.run.digestRollouts(s.step, path)
	for _, w := range s.run.steps[s.step].writes {
		if !credentialWords.MatchString(path) {
			out = append(out, s.run.regenerated(w)...)
		}
	}
	return s.run.reportable(out)
}

// writesAtRest returns what the process has written after the step first came to rest.
func (s *step) writesAtRest() []*write {
	return slices.DeleteFunc(slices.Clone(s.writes), func(w *write) bool {
		return w.actor != byProcess || s.rested.IsZero() || w.at.Before(s.rested)
	})
}
