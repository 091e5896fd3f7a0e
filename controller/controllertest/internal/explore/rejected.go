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
}

// noteRejected records the error of a request. A conflict is how concurrent writers take turns. The caller holds mu.
func (r *Run) noteRejected(q *request, name string, req *client.Request, err error) {
	isWrite := slices.Contains([]client.Verb{client.Create, client.Update, client.Patch, client.Delete}, req.Verb)
	if !isWrite || req.DryRun || apierrors.IsConflict(err) || apierrors.ReasonForError(err) == "" {
		return
	}
	s, _ := r.now()
	s.rejections = append(s.rejections, rejection{
		id: id{req.Kind.Name, req.Namespace, nameIn(req)}, request: q, name: name, err: err, at: time.Now(),
		creates: req.Verb == client.Create || req.PatchType == types.ApplyPatchType,
	})
}

// swallowed finds the writes of a finished fault-free run that were rejected as invalid, and that the controller has neither made
// up for nor reported. A reconcile that keeps failing is left to the check errors.
func (r *Run) swallowed() []problem {
	var out []problem
	for i, s := range r.steps {
		for _, w := range s.rejections {
			invalid := apierrors.IsInvalid(w.err) || apierrors.IsBadRequest(w.err)
			if invalid && len(s.rest.failing) == 0 && !r.madeUpFor(s, w) && !(stage{r, i}).reportsError() {
				const text = "%s is rejected, and no condition or event says so: %v"
				out = append(out, found(checkRejected, r.nameOf(w.id), text, w.request.verb, w.err))
			}
		}
	}
	return r.reportable(out)
}

// madeUpFor reports whether a rejected write no longer matters: it was tried again, its object was replaced, or that is on its way out.
func (r *Run) madeUpFor(s *step, w rejection) bool {
	later := s.requests[slices.Index(s.requests, w.request)+1:]
	if slices.ContainsFunc(later, func(q *request) bool {
		return strings.HasPrefix(q.address, w.name+"#") || q.changed && strings.HasPrefix(q.address, "delete "+r.nameOf(w.id)+"#")
	}) {
		return true
	}
	return !w.creates && !slices.ContainsFunc(s.rest.objects, func(o *object) bool { return o.id == w.id && !o.terminating() })
}

// reportsError reports whether a Warning event of the step, or the status of an object of the test, says that something has failed.
func (s stage) reportsError() bool {
	texts := slices.Clone(s.run.steps[s.step].warnings)
	for key, message := range s.complaints(false) {
		texts = append(texts, key+" "+message)
	}
	return slices.ContainsFunc(texts, troubleWords.MatchString)
}

// repeatedRejections finds the writes that have failed during a step, and again at rest.
func (r *Run) repeatedRejections() []problem {
	var out []problem
	for i, s := range r.steps {
		seen := map[string]bool{}
		for _, w := range s.rejections {
			switch {
			case i == 0 || s.rest == nil || len(s.rest.failing) > 0: // a start may clean up; errors that are returned have their own check
			case apierrors.IsInvalid(w.err) || apierrors.IsBadRequest(w.err): // see swallowed
			case !w.at.After(s.rested):
				seen[w.name] = true
			case seen[w.name]:
				text := fmt.Sprintf("%s fails at every reconcile, also at rest after step %d: %v", w.request.verb, i, w.err)
				out = append(out, problem{checkRejected, r.nameOf(w.id), checkRejected, text})
			}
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
	if r.script == nil || !r.script.guessed { // a value that was guessed may be invalid
		s.report(evidence{run: r, problems: r.swallowed(), input: r.clause(), check: (*Run).swallowed})
	}
	suspicious := false
	for _, step := range r.steps[1:] {
		for _, w := range step.rejections {
			key := fmt.Sprint(w.request.verb, " ", w.kind, " ", apierrors.ReasonForError(w.err))
			if s.rechecks[key] == 0 && !apierrors.IsInvalid(w.err) && !r.ignored(r.nameOf(w.id), checkRejected) {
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
