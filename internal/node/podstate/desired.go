package podstate

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Desired is the desired state of a pod: the API object and the kubelet's decisions about it.
type Desired struct {
	Pod      *corev1.Pod // read-only; for a pod known only from the runtime, derived from its labels
	Gone     bool        // the pod is not, or no longer, in the API
	Halt     bool        // the kubelet is stopping all pods (StopPods), but the pod is still in the API
	Deadline time.Time   // when a terminating pod's containers are killed; zero while it isn't terminating
	Started  time.Time   // the pod's start on the monotonic clock; zero if unknown
	Failed   *Failure    // the kubelet rejected or gave up the pod
	Evicted  *Eviction   // the pod was evicted for its resources
	Shutdown bool        // it failed because the machine is shutting down, and stops by Deadline
	Released bool        // its disk space is needed once it has ended

	ResizePending *Failure                           // why Pod's resources differ from the API object's
	Devices       map[string][]corev1.ResourceStatus // of device plugins, by container
}

// Failure is why a pod failed as a whole.
type Failure struct{ Reason, Message string }

// Terminating reports whether the pod is being deleted or stopped.
func (d *Desired) Terminating() bool {
	return d.Gone || d.Halt || d.Pod.DeletionTimestamp != nil
}

// activeUntil returns when the pod's activeDeadlineSeconds expire, or zero for never.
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

// Over reports whether the pod was earlier found to have ended permanently.
func (d *Desired) Over() bool {
	return d.Failed != nil || d.Pod.Status.Phase == corev1.PodSucceeded || d.Pod.Status.Phase == corev1.PodFailed
}

// restarts reports whether a container that exited with code must be restarted.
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

// Eviction describes how to terminate a pod that the kubelet has evicted for its resources.
type Eviction struct {
	Grace      time.Duration // the maximum grace period
	Disruption bool          // the pod is not at fault, and gets the condition DisruptionTarget
	Release    bool          // its disk space is needed
	Preemptor  types.UID     // the pod that preempts it, if any
}

// Overdue returns the failure of a pod that has exceeded its deadline, or nil if it may keep running.
func Overdue(d *Desired, now time.Time) *Failure {
	if until := d.activeUntil(); until.IsZero() || d.Over() || now.Before(until) {
		return nil
	}
	return &Failure{"DeadlineExceeded", "Pod was active on the node longer than the specified deadline"}
}

// Killing returns when a terminating pod's containers are killed, and the grace period in seconds from which that time derives. An earlier
// decision stands, unless the grace period has become shorter.
func Killing(d *Desired, deadline time.Time, graceFor int64, now time.Time) (time.Time, int64) {
	if !d.Terminating() {
		return time.Time{}, 0 // a restore can undo a deletion
	}
	seconds := int64(Grace(d.Pod) / time.Second)
	if g := d.Pod.DeletionGracePeriodSeconds; g != nil {
		seconds = *g
	}
	if d.Gone && !IsStatic(d.Pod) {
		seconds = min(seconds, forcedGrace) // no client waits for it any more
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

// forcedGrace is the longest grace period, in seconds, of a pod whose object is gone before its containers, as after a forced deletion.
// Kubernetes promises such pods "a small grace period" (Pod Lifecycle, forced Pod termination).
const forcedGrace = 2
