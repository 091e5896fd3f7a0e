package job

import (
	"fmt"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/podset"
)

// waitsFor describes what a Job is waiting for, or returns "" if it no longer waits.
func waitsFor(j *batchv1.Job, d *decision, pods []*corev1.Pod) string {
	s := &d.status
	if end := controller.JobEnded(s); end != nil {
		if end.Type == batchv1.JobFailed {
			return fmt.Sprintf("it has failed: %s: %s", end.Reason, end.Message)
		}
		return ""
	}
	failure := find(s.Conditions, batchv1.JobFailureTarget)
	switch {
	case failure != nil:
		return fmt.Sprintf("it will fail (%s: %s) once its pods have terminated", failure.Reason, failure.Message)
	case j.Spec.Suspend != nil && *j.Spec.Suspend:
		return "it is suspended (spec.suspend)"
	case s.Active == 0 && d.backOff > 0:
		return fmt.Sprintf("%d pods have failed; the next is created after a back-off of %s", s.Failed+d.held, d.backOff.Round(time.Second))
	}
	message := fmt.Sprintf("%d pods run, %d have succeeded", s.Active, s.Succeeded)
	if j.Spec.Completions != nil {
		message += fmt.Sprintf(" of %d", *j.Spec.Completions)
	}
	if unready := podset.Unready(pods); unready != "" {
		message += "; " + unready
	}
	return message
}
