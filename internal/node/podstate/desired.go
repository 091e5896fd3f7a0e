package podstate

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Desired is what is wanted of a pod: the API's object and what this agent decided about it.
type Desired struct {
	Pod      *corev1.Pod // read-only; for a pod known from the runtime alone, what its labels tell
	Gone     bool        // the API has no such pod (any more)
	Halt     bool        // the agent stops all pods (StopPods); the API still wants it
	Deadline time.Time   // when a terminating pod's containers are killed; zero while it isn't terminating
	Started  time.Time   // the pod's start on the monotonic clock; zero if unknown
	Failed   *Failure    // this agent refused or gave up the pod
	Evicted  *Eviction   // it was given up for its resources
	Shutdown bool        // it failed because the machine shuts down, and ends by deadline
	Released bool        // the disk that it holds is needed once it has ended

	ResizePending *Failure                           // why pod has other resources than the API's object
	Devices       map[string][]corev1.ResourceStatus // of device plugins, by container
}

// Failure is why a pod failed as a whole.
type Failure struct{ Reason, Message string }

// Terminating reports whether the pod is being deleted or stopped.
func (d *Desired) Terminating() bool {
	return d.Gone || d.Halt || d.Pod.DeletionTimestamp != nil
}

// activeUntil is when the pod's activeDeadlineSeconds are over; zero means never.
func (d *Desired) activeUntil() time.Time {
	limit, start := d.Pod.Spec.ActiveDeadlineSeconds, d.Started
	if start.IsZero() && d.Pod.Status.StartTime != nil {
		start = d.Pod.Status.StartTime.Time
	}
	if limit == nil || start.IsZero() {
		return time.Time{}
	}
	return start.Add(time.Duration(*limit) * time.Second)
}

// Over tells whether the pod was found to have ended for good earlier.
func (d *Desired) Over() bool {
	return d.Failed != nil || d.Pod.Status.Phase == corev1.PodSucceeded || d.Pod.Status.Phase == corev1.PodFailed
}

// restarts tells whether a container that ended with code is to be started again.
func restarts(policy corev1.RestartPolicy, code int32) bool {
	switch policy {
	case corev1.RestartPolicyNever:
		return false
	case corev1.RestartPolicyOnFailure:
		return code != 0
	default:
		return true
	}
}

// Eviction is how a pod is terminated that the kubelet has given up for its resources.
type Eviction struct {
	Grace      time.Duration // at most
	Disruption bool          // the pod is not at fault, and gets the condition DisruptionTarget
	Release    bool          // its disk space is needed
	Preemptor  types.UID     // the pod that it makes way for, if any
}

// Overdue is the failure of a pod that has run for longer than it may; nil: it may go on.
func Overdue(d *Desired, now time.Time) *Failure {
	if until := d.activeUntil(); until.IsZero() || d.Over() || now.Before(until) {
		return nil
	}
	return &Failure{"DeadlineExceeded", "Pod was active on the node longer than the specified deadline"}
}

// Killing is when a terminating pod's containers are killed, and the grace in seconds that this comes from: what was decided before, unless the
// grace has become shorter.
func Killing(d *Desired, deadline time.Time, graceFor int64, now time.Time) (time.Time, int64) {
	if !d.Terminating() {
		return time.Time{}, 0 // a restore can undo a deletion
	}
	seconds := int64(Grace(d.Pod) / time.Second)
	if g := d.Pod.DeletionGracePeriodSeconds; g != nil {
		seconds = *g
	}
	if d.Gone && !IsStatic(d.Pod) {
		seconds = min(seconds, forcedGrace) // nobody waits for it any more
	}
	seconds = max(seconds, 1)
	at := now.Add(time.Duration(seconds) * time.Second)
	if deadline.IsZero() {
		return at, seconds
	}
	if seconds < graceFor {
		graceFor = seconds
		if at.Before(deadline) {
			deadline = at
		}
	}
	return deadline, graceFor
}

// forcedGrace is the most that a pod gets whose object has gone before its containers, such as by a forced deletion, in
// seconds. Kubernetes promises such pods "a small grace period" (Pod Lifecycle, forced Pod termination).
const forcedGrace = 2
