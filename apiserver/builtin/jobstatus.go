package builtin

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
)

func jobHas(j *batchv1.Job, t batchv1.JobConditionType) bool {
	return jobReports(j, t, corev1.ConditionTrue)
}

// jobReports looks at all conditions, since a type may occur twice.
func jobReports(j *batchv1.Job, t batchv1.JobConditionType, status corev1.ConditionStatus) bool {
	return slices.ContainsFunc(j.Status.Conditions, func(c batchv1.JobCondition) bool { return c.Type == t && c.Status == status })
}

// validateJobStatus checks what a controller says about a job. Controllers of others may write it too (spec.managedBy), so that it is checked
// that a status makes sense. What an update leaves alone is not: it may have been right before the spec changed.
func validateJobStatus(j, old *batchv1.Job) field.ErrorList {
	at, s, before := field.NewPath("status"), &j.Status, &old.Status
	errs := counts(at, count{"active", int64(s.Active)}, count{"succeeded", int64(s.Succeeded)}, count{"failed", int64(s.Failed)}, optional("ready", s.Ready), optional("terminating", s.Terminating))
	uncounted := s.UncountedTerminatedPods
	if uncounted != nil {
		twice := make(seen[types.UID])
		for _, list := range []struct {
			name string
			uids []types.UID
		}{{"succeeded", uncounted.Succeeded}, {"failed", uncounted.Failed}} {
			for i, uid := range list.uids {
				here := at.Child("uncountedTerminatedPods", list.name).Index(i)
				if uid == "" {
					errs = append(errs, field.Invalid(here, uid, "must not be empty"))
					continue
				}
				errs = append(errs, twice.add(uid, here)...)
			}
		}
	}
	complete, failed, target, met := jobHas(j, batchv1.JobComplete), jobHas(j, batchv1.JobFailed), jobHas(j, batchv1.JobFailureTarget), jobHas(j, batchv1.JobSuccessCriteriaMet)
	wasComplete, wasFailed, wasMet := jobHas(old, batchv1.JobComplete), jobHas(old, batchv1.JobFailed), jobHas(old, batchv1.JobSuccessCriteriaMet)
	finished := complete || failed
	newlyComplete, newlyFailed, newlyFinished := complete != wasComplete, failed != wasFailed, finished != (wasComplete || wasFailed)
	ended, started := !same(s.CompletionTime, before.CompletionTime), !same(s.StartTime, before.StartTime)
	completed, failedIndexes := s.CompletedIndexes != before.CompletedIndexes, !same(s.FailedIndexes, before.FailedIndexes)

	conditions := at.Child("conditions")
	never := func(wrong bool, at *field.Path, value any, why string) {
		if wrong {
			errs = append(errs, field.Invalid(at, value, why))
		}
	}
	needs := func(missing bool, at *field.Path, why string) {
		if missing {
			errs = append(errs, field.Required(at, why))
		}
	}
	omit := field.OmitValueType{}
	never((newlyComplete || newlyFailed) && complete && failed, conditions, omit, "cannot set Complete=True and Failed=true conditions")
	never((newlyComplete || target != jobHas(old, batchv1.JobFailureTarget)) && complete && target, conditions, omit, "cannot set Complete=True and FailureTarget=true conditions")
	never((newlyComplete || ended) && s.CompletionTime != nil && !complete, at.Child("completionTime"), s.CompletionTime, "cannot set completionTime when there is no Complete=True condition")
	needs((newlyComplete || ended) && s.CompletionTime == nil && complete, at.Child("completionTime"), "completionTime is required for Complete jobs")
	never((started || ended) && s.CompletionTime.Before(s.StartTime), at.Child("completionTime"), s.CompletionTime, "must be equal to or after `startTime`")
	never((newlyFailed || failedIndexes) && failed && !target, conditions, omit, "cannot set Failed=True condition without the FailureTarget=true condition")
	never((newlyComplete || met != wasMet) && complete && !met, conditions, omit, "cannot set Complete=True condition without the SuccessCriteriaMet=true condition")
	never((newlyFinished || s.Active != before.Active) && s.Active > 0 && finished, at.Child("active"), s.Active, "active>0 is invalid for finished job")
	nothing := deref(j.Spec.Suspend) && j.Spec.Completions != nil && *j.Spec.Completions == 0
	needs((newlyFinished || started) && !nothing && s.StartTime == nil && finished, at.Child("startTime"), "startTime is required for finished job")
	never((newlyFinished || !same(uncounted, before.UncountedTerminatedPods)) && finished && uncounted != nil && len(uncounted.Failed)+len(uncounted.Succeeded) > 0,
		at.Child("uncountedTerminatedPods"), gonames.Of(uncounted), "must be empty for finished job")
	errs = append(errs, validateJobIndexes(j, completed, failedIndexes, at)...)
	never((newlyFinished || !same(s.Terminating, before.Terminating)) && deref(s.Terminating) > 0 && finished, at.Child("terminating"), s.Terminating, "terminating>0 is invalid for finished job")
	never((!same(s.Ready, before.Ready) || s.Active != before.Active) && s.Ready != nil && *s.Ready > s.Active, at.Child("ready"), deref(s.Ready), "cannot set more ready pods than active")
	never(met && failed, conditions, omit, "cannot set SuccessCriteriaMet=True and Failed=true conditions")
	never(met && target, conditions, omit, "cannot set SuccessCriteriaMet=True and FailureTarget=true conditions")
	never(j.Spec.SuccessPolicy != nil && !met && complete, conditions, omit, "cannot set Complete=True for Job with SuccessPolicy unless SuccessCriteriaMet=True")

	for _, t := range []batchv1.JobConditionType{batchv1.JobFailed, batchv1.JobComplete, batchv1.JobFailureTarget} {
		never(jobHas(old, t) && !jobHas(j, t), conditions, omit, fmt.Sprintf("cannot disable the terminal %s=True condition", t))
	}
	elastic := indexed(&j.Spec) && same(j.Spec.Completions, j.Spec.Parallelism)
	never(s.Failed < before.Failed, at.Child("failed"), s.Failed, "cannot decrease the failed counter")
	never(!elastic && s.Succeeded < before.Succeeded, at.Child("succeeded"), s.Succeeded, "cannot decrease the succeeded counter")
	never(ended && s.CompletionTime != nil && before.CompletionTime != nil, at.Child("completionTime"), s.CompletionTime, "field is immutable")
	resuming := jobHas(old, batchv1.JobSuspended) && jobReports(j, batchv1.JobSuspended, corev1.ConditionFalse)
	never(started && !resuming && before.StartTime != nil && !deref(j.Spec.Suspend), at.Child("startTime"), s.StartTime, "field is immutable for unsuspended job once set")
	never(wasMet && !met, conditions, omit, "cannot disable the SuccessCriteriaMet=True condition")
	never(wasComplete && !wasMet && met, conditions, omit, "cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions")
	return errs
}

// validateJobIndexes checks the indexes that a status says are done or have failed.
func validateJobIndexes(j *batchv1.Job, completed, failed bool, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	s, n := &j.Status, j.Spec.Completions
	done, failures := at.Child("completedIndexes"), at.Child("failedIndexes")
	if completed && n != nil {
		if _, err := parseIndexes(s.CompletedIndexes, *n); err != nil {
			errs = append(errs, field.Invalid(done, s.CompletedIndexes, "error parsing completedIndexes: "+err.Error()))
		}
	}
	if failed && n != nil && j.Spec.BackoffLimitPerIndex != nil && s.FailedIndexes != nil {
		if _, err := parseIndexes(*s.FailedIndexes, *n); err != nil {
			errs = append(errs, field.Invalid(failures, *s.FailedIndexes, "error parsing failedIndexes: "+err.Error()))
		}
	}
	if completed && s.CompletedIndexes != "" && !indexed(&j.Spec) {
		errs = append(errs, field.Invalid(done, s.CompletedIndexes, "cannot set non-empty completedIndexes when non-indexed completion mode"))
	}
	if failed && j.Spec.BackoffLimitPerIndex == nil && s.FailedIndexes != nil {
		errs = append(errs, field.Invalid(failures, *s.FailedIndexes, "cannot set non-null failedIndexes when backoffLimitPerIndex is null"))
	}
	if (failed || completed) && n != nil && s.FailedIndexes != nil {
		if at, ok := overlap(validSpans(s.CompletedIndexes, *n), validSpans(*s.FailedIndexes, *n)); ok {
			errs = append(errs, field.Invalid(failures, *s.FailedIndexes, fmt.Sprintf("failedIndexes and completedIndexes overlap at index: %d", at)))
		}
	}
	return errs
}

// span is a run of indexes.
type span struct{ first, last int32 }

// parseIndexes reads indexes below n: 0,3-5,7.
func parseIndexes(text string, n int32) ([]span, error) {
	if text == "" {
		return nil, nil
	}
	var out []span
	for part := range strings.SplitSeq(text, ",") {
		s, err := parseSpan(part, n)
		if err != nil {
			return nil, err
		}
		if len(out) > 0 && out[len(out)-1].last >= s.first {
			return nil, fmt.Errorf("non-increasing order, previous: %d, current: %d", out[len(out)-1].last, s.first)
		}
		out = append(out, s)
	}
	return out, nil
}

// validSpans is parseIndexes that skips invalid spans and does not check the order.
func validSpans(text string, n int32) (out []span) {
	for part := range strings.SplitSeq(text, ",") {
		if s, err := parseSpan(part, n); err == nil {
			out = append(out, s)
		}
	}
	return out
}

func parseSpan(text string, n int32) (span, error) {
	limits := strings.SplitN(text, "-", 3)
	if len(limits) > 2 {
		return span{}, fmt.Errorf("the fragment %q violates the requirement that an index interval can have at most two parts separated by '-'", text)
	}
	var numbers [2]int32
	for i, limit := range limits {
		v, err := strconv.Atoi(limit)
		if err != nil {
			return span{}, fmt.Errorf("cannot convert string to integer for index: %q", limit)
		}
		if v >= int(n) {
			return span{}, fmt.Errorf("too large index: %q", limit)
		}
		numbers[i] = int32(v)
	}
	if len(limits) == 1 {
		return span{numbers[0], numbers[0]}, nil
	}
	if numbers[0] >= numbers[1] {
		return span{}, fmt.Errorf("non-increasing order, previous: %d, current: %d", numbers[0], numbers[1])
	}
	return span{numbers[0], numbers[1]}, nil
}

// overlap finds the first index that is in both lists, which are in order.
func overlap(a, b []span) (int32, bool) {
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0].first <= b[0].last && b[0].first <= a[0].last:
			return max(a[0].first, b[0].first), true
		case a[0].first <= b[0].first:
			a = a[1:]
		default:
			b = b[1:]
		}
	}
	return 0, false
}
