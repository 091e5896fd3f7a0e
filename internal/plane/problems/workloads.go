package problems

import (
	"cmp"
	"fmt"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// workload holds the fields that Deployments, StatefulSets and DaemonSets have in common.
type workload struct {
	selector               *metav1.LabelSelector
	wanted, ready, updated int32 // wanted includes the surplus pods of a rollout
	patience               time.Duration
}

// workloadOf returns the zero value for an object of another kind.
func workloadOf(obj kind.Instance) workload {
	seconds := func(n int32) time.Duration { return time.Duration(n) * time.Second }
	orOne := func(replicas *int32) int32 { return *cmp.Or(replicas, new(int32(1))) }
	switch o := obj.(type) {
	case *appsv1.Deployment:
		deadline := seconds(*cmp.Or(o.Spec.ProgressDeadlineSeconds, new(int32))) // a long one announces slow starts
		return workload{
			selector: o.Spec.Selector, patience: max(stallTime+seconds(o.Spec.MinReadySeconds), min(deadline/2, time.Hour)),
			wanted: max(orOne(o.Spec.Replicas), o.Status.Replicas), ready: o.Status.ReadyReplicas, updated: o.Status.UpdatedReplicas,
		}
	case *appsv1.StatefulSet:
		return workload{
			selector: o.Spec.Selector, patience: stallTime + seconds(o.Spec.MinReadySeconds),
			wanted: orOne(o.Spec.Replicas), ready: o.Status.ReadyReplicas, updated: o.Status.UpdatedReplicas,
		}
	case *appsv1.DaemonSet:
		return workload{
			selector: o.Spec.Selector, patience: stallTime + seconds(o.Spec.MinReadySeconds),
			wanted: o.Status.DesiredNumberScheduled, ready: o.Status.NumberReady, updated: o.Status.UpdatedNumberScheduled,
		}
	}
	return workload{}
}

// judgeWorkload reports a workload that lacks ready pods and makes no progress. stopping returns the pods that it may be waiting for.
func judgeWorkload(object adminapi.ProblemObject, w workload, stopping func() *stoppingUnits) []finding {
	if w.ready >= w.wanted {
		return nil
	}
	why := fmt.Sprintf("%d of %d pods are ready", w.ready, w.wanted)
	f := found(ObjectUnhealthy, object, "it makes no progress: "+why).after(w.patience)
	f.Remedy = `run "explain" for the object and for its pods that are not ready, and correct what that names`
	f.progress, f.observed = fmt.Sprint(w.ready, w.updated), true
	if stopping().anyMatches(w.selector) {
		f.progress += " stopping" // the wait for its successor begins afterwards
		f.patience = postponed
	}
	return []finding{f.listed("objects that lack pods and make no progress", fmt.Sprintf("%s (%s)", describe(object), why))}
}

// judgeScheduling reports an error of the scheduler, and a pod without a node that a controller wants to keep running. One that runs to
// completion, as a Job's does, is only queued.
func judgeScheduling(object adminapi.ProblemObject, pod *corev1.Pod) []finding {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Status == corev1.ConditionFalse && c.Reason == corev1.PodReasonSchedulerError {
			// The condition's time may be that of an earlier reason.
			return []finding{schedulingFailing(SchedulingFailure{Unit: object, Why: c.Message}).after(SchedulingPatience)}
		}
	}

	isService := pod.Spec.RestartPolicy == corev1.RestartPolicyAlways && metav1.GetControllerOfNoCopy(pod) != nil
	if !isService || pod.Status.NominatedNodeName != "" { // a nominated pod waits for the pods that it has preempted
		return nil
	}
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Status == corev1.ConditionFalse && c.Reason == corev1.PodReasonUnschedulable {
			f := startFailing(object, c.Reason+": "+c.Message).about("scheduling").after(stallTime)
			f.Since, f.Remedy = c.LastTransitionTime.Time, "add a node that fits the pod, free one, or correct what the pod requires"
			return []finding{f}
		}
	}
	return nil
}
