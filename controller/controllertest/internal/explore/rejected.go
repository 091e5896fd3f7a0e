package explore

import (
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
)

// topicRepeated is the topic of findings about writes that fail at every reconcile.
const topicRepeated = "repeated"

// rejection is a write of the process that the API server has not accepted.
type rejection struct {
	id
	request *request
	name    string // of the request, without its occurrence
	creates bool   // the object need not exist
	err     error
	at      time.Time
	writes  int // how many writes the step had by then
}

// noteRejected records the error of a request. The caller holds mu.
func (r *Run) noteRejected(q *request, name string, req *client.Request, err error) {
	isWrite := slices.Contains([]client.Verb{client.Create, client.Update, client.Patch, client.Delete}, req.Verb)
	if !isWrite || req.DryRun || apierrors.ReasonForError(err) == "" {
		return
	}
	s, _ := r.now()
	s.rejections = append(s.rejections, rejection{
		id: id{req.Kind.Name, req.Namespace, nameIn(req)}, request: q, name: name, err: err, at: time.Now(), writes: len(s.writes),
		creates: req.Verb == client.Create || req.PatchType == types.ApplyPatchType,
	})
}

func (w rejection) isInvalid() bool {
	return apierrors.IsInvalid(w.err) || apierrors.IsBadRequest(w.err)
}

// swallowed finds the writes of a finished fault-free run that were rejected as invalid, and that the controller has neither made
// up for nor reported. A reconcile that keeps failing is left to the check errors.
func (r *Run) swallowed() []problem {
	var out []problem
	for i, s := range r.steps {
		for _, w := range s.rejections {
			isAbandoned := w.isInvalid() && len(s.rest.failing) == 0 && !r.madeUpFor(s, w)
			if isAbandoned && !(stage{r, i}).reports(w) {
				const text = "%s is rejected, and no condition or event says so: %v"
				out = append(out, found(checkRejected, r.nameOf(w.id), text, w.request.verb, w.err))
			}
		}
	}
	return r.reportable(out)
}

// madeUpFor reports whether a rejected write no longer matters: it was retried, or its object was replaced or is being deleted.
func (r *Run) madeUpFor(s *step, w rejection) bool {
	later := s.requests[slices.Index(s.requests, w.request)+1:]
	if slices.ContainsFunc(later, func(q *request) bool {
		return strings.HasPrefix(q.address, w.name+"#") || (q.changed && strings.HasPrefix(q.address, "delete "+r.nameOf(w.id)+"#"))
	}) {
		return true
	}
	return !w.creates && !slices.ContainsFunc(s.rest.objects, func(o *object) bool { return o.id == w.id && !o.terminating() })
}

// reports reports whether a Warning event, or the status of an object of the test, reports a failure. An event of an earlier
// step with the same rejection counts, because recorders hold back repetitions.
func (s stage) reports(w rejection) bool {
	for _, step := range s.run.steps[:s.step+1] {
		if step.warned && slices.ContainsFunc(step.rejections, func(other rejection) bool { return other.name == w.name }) {
			return true
		}
	}
	for key, message := range s.complaints(false) {
		if troubleWords.MatchString(key + " " + message) {
			return true
		}
	}
	return false
}

// mayBeHabit reports whether a rejection is a finding if it is repeated at rest. An invalid write is one only if swallowed considers it
// made up for, as it does if a valid write of the same object follows in each reconcile.
func (s stage) mayBeHabit(w rejection) bool {
	if !w.isInvalid() {
		return true
	}
	step := s.run.steps[s.step]
	unsettled := slices.ContainsFunc(step.rejections, func(other rejection) bool {
		return other.name == w.name && !s.run.madeUpFor(step, other)
	})
	return !unsettled && !s.run.isGuessed() && !s.reports(w)
}

// isGuessed reports whether the input has a value that may be invalid.
func (r *Run) isGuessed() bool { return r.script != nil && r.script.guessed }

// repeatedRejections finds the writes that have failed at rest, and not for the first time in their step.
func (r *Run) repeatedRejections() []problem {
	var out []problem
	for i, s := range r.steps {
		if i == 0 || s.rest == nil || len(s.rest.failing) > 0 { // a start may clean up; errors that are returned have their own check
			continue
		}
		seen, written := map[string]bool{}, map[id]bool{}
		for _, w := range s.writesAtRest() {
			written[w.id] = true
		}
		for _, w := range s.rejections {
			raced := apierrors.IsConflict(w.err) && written[w.id] // that is how concurrent writers take turns
			recursAtRest := seen[w.name] && w.at.After(s.rested)
			if recursAtRest && !raced && (stage{r, i}).mayBeHabit(w) {
				text := fmt.Sprintf("%s fails at every reconcile, also at rest after step %d: %v", w.request.verb, i, w.err)
				out = append(out, problem{checkRejected, r.nameOf(w.id), checkRejected, text})
			}
			seen[w.name] = true
		}
	}
	return r.reportable(out)
}

func (s *search) reportRepeated(r *Run) {
	s.t.Helper()
	s.report(evidence{run: r, problems: r.repeatedRejections(), input: r.clause(), topic: topicRepeated, check: (*Run).repeatedRejections})
}

// checkRejections reports the rejected writes of a finished fault-free run. To see whether a write fails at every reconcile, it repeats
// the run with a restart after each step.
func (s *search) checkRejections(r *Run) {
	s.t.Helper()
	if !r.isGuessed() {
		s.report(evidence{run: r, problems: r.swallowed(), input: r.clause(), check: (*Run).swallowed})
	}
	suspicious := false
	for i, step := range r.steps {
		for _, w := range step.rejections {
			isExpected := i == 0 || (apierrors.IsConflict(w.err) && r.madeUpFor(step, w))
			if isExpected || r.ignored(r.nameOf(w.id), checkRejected) {
				continue
			}
			key := fmt.Sprint(w.request.verb, " ", w.kind, " ", apierrors.ReasonForError(w.err))
			if s.rechecks[key] == 0 && (stage{r, i}).mayBeHabit(w) {
				s.rechecks[key]++
				suspicious = true
			}
		}
	}
	if suspicious && !s.stopped() {
		again := r.trial
		again.mode = retry
		s.reportRepeated(s.run(again))
	}
}
