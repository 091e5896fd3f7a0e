package explore

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// stage is the end of a step of a run that has ended. Its methods require that the step was reached.
type stage struct {
	run  *Run
	step int
}

// stage returns the end of the nth step after the one that creates the samples.
func (r *Run) stage(n int) stage { return stage{r, r.script.created + n} }

func (s stage) reached() bool { return s.step < len(s.run.steps) && s.rest() != nil }

func (s stage) rest() *snapshot { return s.run.steps[s.step].rest }

func (s stage) state(subjects map[string]bool) state { return s.run.state(s.rest(), subjects) }

// subjectsOf returns the names of the objects that are judged in any of the stages.
func subjectsOf(stages ...stage) map[string]bool {
	out := map[string]bool{}
	for _, s := range stages {
		maps.Copy(out, s.run.subjects())
	}
	return out
}

// children returns the number of objects that the process has created.
func (s stage) children() (n int) {
	for _, o := range s.rest().objects {
		if s.run.creator(o.uid) == byProcess {
			n++
		}
	}
	return n
}

// differsFrom reports whether the controller's results differ. A mere record of the input's hash does not count.
func (s stage) differsFrom(other stage) bool {
	subjects := subjectsOf(s, other)
	mine, theirs := s.state(subjects), other.state(subjects)
	for name, a := range mine {
		isResult := func(path string) bool {
			if isSpec(path) {
				return a.creator != byTest || s.hasWritten(name, path) || other.hasWritten(name, path)
			}
			return (a.creator != byTest || within(path, "status")) && !digestWords.MatchString(path)
		}
		if b := theirs[name]; b == nil || a.count != b.count || slices.ContainsFunc(differing(a.fields, b.fields), isResult) {
			return true
		}
	}
	return len(mine) != len(theirs)
}

// hasWritten reports whether the process has changed a field of an object, in this step or an earlier one.
func (s stage) hasWritten(name, path string) bool {
	changes := func(w *write) bool {
		switch {
		case w.actor != byProcess || s.run.nameOf(w.id) != name:
			return false
		case w.subresource == "scale":
			return path == "spec.replicas"
		}
		return w.old != nil && w.new != nil && slices.Contains(s.run.changedFields(w), path)
	}
	return slices.ContainsFunc(s.run.steps[:s.step+1], func(step *step) bool { return slices.ContainsFunc(step.writes, changes) })
}

// hasFinished reports whether a sample has run to completion.
func (s stage) hasFinished() bool {
	for uid := range s.run.finishedTasks(s.rest()) {
		if s.run.creator(uid) == byTest {
			return true
		}
	}
	return false
}

func (s stage) complaints(lenient bool) map[string]string {
	out := map[string]string{}
	for _, o := range s.rest().objects {
		if s.run.creator(o.uid) == byTest {
			maps.Copy(out, s.run.statusOf(o.apiKind, o.api).complaints(lenient))
		}
	}
	return out
}

// complaint returns a problem that the samples' statuses report in this stage but not in the others, or an empty string.
func (s stage) complaint(lenient bool, others ...stage) string {
	own := s.complaints(lenient)
	for _, other := range others {
		for key := range other.complaints(lenient) {
			delete(own, key)
		}
	}
	if lenient || len(s.rest().failing) > 0 { // "still reconciling" reports neither an error nor a refusal
		maps.DeleteFunc(own, func(key, message string) bool { return s.isPlaceholder(key, message, others) })
	}
	if len(own) == 0 {
		return ""
	}
	key := slices.Min(slices.Collect(maps.Keys(own)))
	return strings.TrimSuffix(key+": "+own[key], ": ")
}

// warning returns a Warning event of the step that another stage lacks, and that is not about a race, or an empty string.
func (s stage) warning(other stage) string {
	for _, message := range s.run.steps[s.step].warnings {
		race := strings.Contains(message, "has been modified") || strings.Contains(message, "already exists")
		if !race && !slices.Contains(other.run.steps[other.step].warnings, message) {
			return "Warning event: " + message
		}
	}
	return ""
}

// failures returns the reconciles that keep failing with an error that counts.
func (s stage) failures(counts func(error) bool) []problem {
	return s.run.reportable(s.failing(counts))
}

func (s stage) failing(counts func(error) bool) []problem {
	var out []problem
	for key, err := range s.rest().failing {
		if counts(err) {
			out = append(out, found(checkErrors, s.run.keyName(key), "keeps failing, and no condition says so: %v", err))
		}
	}
	return out
}

func anyError(error) bool { return true }

// failure returns the error of a reconcile that keeps failing, or an empty string.
func (s stage) failure() string {
	if problems := s.run.unignored(s.failing(anyError)); len(problems) > 0 {
		return problems[0].text
	}
	return ""
}

// requestKinds returns the verbs and kinds of the writes and calls of the process in the step, such as "delete Service".
func (s stage) requestKinds() map[string]bool {
	out := map[string]bool{}
	for _, q := range s.run.steps[s.step].requests {
		if parts := strings.Fields(q.address); q.changed {
			out[parts[0]+" "+parts[1]] = true
		}
	}
	if len(rollouts(s.run.steps[s.step].writes)) > 0 {
		out["rollout"] = true
	}
	return out
}

// emptyServices finds the Services that select no pod, although they do in another stage.
func (s stage) emptyServices(other stage) []problem {
	var out []problem
	usual := other.selections()
	for name, selects := range s.selections() {
		if !selects && usual[name] {
			out = append(out, found(checkUnavailable, name, "selects no ready pod, and no condition says so"))
		}
	}
	return s.run.reportable(out)
}

// selections reports for each Service whether it selects a ready pod.
func (s stage) selections() map[string]bool {
	out := map[string]bool{}
	for _, o := range s.rest().objects {
		if service, ok := o.api.(*corev1.Service); ok {
			selector := labels.SelectorFromSet(service.Spec.Selector)
			out[s.run.nameOf(o.id)] = slices.ContainsFunc(s.run.readyPods(s.rest()), func(pod *object) bool {
				return pod.namespace == o.namespace && selector.Matches(labels.Set(pod.api.GetLabels()))
			})
		}
	}
	return out
}
