package podstate

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// StatusInput is what a pod's status is computed from.
type StatusInput struct {
	Desired  *Desired
	Observed *Observed
	Previous *corev1.PodStatus // the last status known: computed earlier, or the API's
	HostIPs  []string
	Prefix   string // of container ids, such as containerd://
	Machine  *Machine

	simulated bool // PodScheduled is left to the scheduler: users' recorded transcripts list the conditions that a simulated node writes
}

// Status computes what the API is told about a pod. It is pure. Conditions and fields that are not the agent's own
// (nominatedNodeName, qosClass, ...) are taken from the previous status.
func (in *StatusInput) Status(now time.Time) corev1.PodStatus {
	d, o, pod := in.Desired, in.Observed, in.Desired.Pod
	st := *in.Previous.DeepCopy()
	if st.StartTime == nil {
		t := metav1.NewTime(now.Truncate(time.Second))
		st.StartTime = &t
	}
	st.ObservedGeneration = pod.Generation
	if len(in.HostIPs) > 0 {
		st.HostIP, st.HostIPs = in.HostIPs[0], nil
		for _, ip := range in.HostIPs {
			st.HostIPs = append(st.HostIPs, corev1.HostIP{IP: ip})
		}
	}
	s := o.Current()
	if s != nil && len(s.IPs) > 0 {
		st.PodIP, st.PodIPs = s.IPs[0], nil
		for _, ip := range s.IPs {
			st.PodIPs = append(st.PodIPs, corev1.PodIP{IP: ip})
		}
	}
	initialized := o.initialized(pod) || in.initializedBefore()
	st.InitContainerStatuses = in.containers(pod.Spec.InitContainers, true, initialized, now)
	st.ContainerStatuses = in.containers(pod.Spec.Containers, false, initialized, now)
	st.EphemeralContainerStatuses = in.ephemeral(now)
	in.phase(&st, initialized)

	ended := st.Phase == corev1.PodSucceeded || st.Phase == corev1.PodFailed
	set := func(kind corev1.PodConditionType, ok bool, reason, message string) {
		setCondition(&st, kind, ok, reason, message, pod.Generation, now)
	}
	set(corev1.PodReadyToStartContainers, s != nil, "", "")
	if (d.Evicted != nil && d.Evicted.Disruption || d.Shutdown) && d.Failed != nil {
		set(corev1.DisruptionTarget, true, corev1.PodReasonTerminationByKubelet, d.Failed.Message)
	}
	in.resizeStatus(&st, now)
	switch {
	case ended && st.Phase == corev1.PodSucceeded:
		set(corev1.PodInitialized, true, "PodCompleted", "")
	case initialized || len(pod.Spec.InitContainers) == 0:
		set(corev1.PodInitialized, true, "", "")
	default:
		set(corev1.PodInitialized, false, "ContainersNotInitialized", fmt.Sprintf("containers with incomplete status: %s", o.unprepared(pod)))
	}
	unready := names(slices.Concat(sidecarStatuses(pod, st.InitContainerStatuses), st.ContainerStatuses),
		func(c *corev1.ContainerStatus) bool { return !c.Ready })
	switch {
	case ended && st.Phase == corev1.PodSucceeded:
		set(corev1.ContainersReady, false, "PodCompleted", "")
		set(corev1.PodReady, false, "PodCompleted", "")
	case ended || d.Failed != nil:
		set(corev1.ContainersReady, false, "PodFailed", "")
		set(corev1.PodReady, false, "PodFailed", "")
	case d.Gone || d.Halt:
		set(corev1.ContainersReady, false, "Terminating", "the node agent is stopping the pod")
		set(corev1.PodReady, false, "Terminating", "the node agent is stopping the pod")
	case unready != "":
		set(corev1.ContainersReady, false, "ContainersNotReady", "containers with unready status: "+unready)
		set(corev1.PodReady, false, "ContainersNotReady", "containers with unready status: "+unready)
	default:
		set(corev1.ContainersReady, true, "", "")
		if gate := closedGate(pod); gate != "" {
			set(corev1.PodReady, false, "ReadinessGatesNotReady", fmt.Sprintf("the readiness gate %q is not True", gate))
		} else {
			set(corev1.PodReady, true, "", "")
		}
	}
	if !in.simulated {
		set(corev1.PodScheduled, true, "", "") // the scheduler never sees a pod that is created with a node name
	}
	return st
}

// initializedBefore: a pod whose runtime state is gone while it ends stays as initialized as it was.
func (in *StatusInput) initializedBefore() bool {
	return (in.Desired.Terminating() || in.Desired.Over()) && conditionTrue(in.Previous, corev1.PodInitialized)
}

// phase sets the pod's phase, which says that the pod has ended only when all of its containers have, sidecars too: whoever reads it may delete the
// pod, or give to others what it held.
func (in *StatusInput) phase(st *corev1.PodStatus, initialized bool) {
	d, o, pod := in.Desired, in.Observed, in.Desired.Pod
	alive := slices.ContainsFunc(o.Containers, func(c Container) bool { return c.Live() })
	switch {
	case pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed:
		st.Phase = pod.Status.Phase
		return
	case Terminal(in.Previous):
		return
	case d.Failed != nil && !alive:
		st.Phase, st.Reason, st.Message = corev1.PodFailed, d.Failed.Reason, d.Failed.Message
		return
	}
	if phase, ok := o.outcome(pod); ok && !d.Halt && !alive {
		st.Phase = phase
		if _, completed := o.completed(pod); !completed && pod.DeletionTimestamp == nil {
			st.Reason, st.Message = "SandboxLost", "The pod's sandbox stopped before all its containers had run, and its restartPolicy is Never"
		}
		return
	}
	if pod.DeletionTimestamp != nil && in.allEnded(st) {
		st.Phase = corev1.PodSucceeded
		for i := range st.ContainerStatuses {
			if t := st.ContainerStatuses[i].State.Terminated; t == nil || t.ExitCode != 0 {
				st.Phase = corev1.PodFailed
			}
		}
		return
	}
	st.Phase = corev1.PodRunning
	if in.Previous.Phase == corev1.PodRunning {
		return // even while its init containers run again in a new sandbox
	}
	if !initialized {
		st.Phase = corev1.PodPending
	}
	for i := range st.ContainerStatuses {
		if c := &st.ContainerStatuses[i]; c.State.Waiting != nil && c.LastTerminationState.Terminated == nil {
			st.Phase = corev1.PodPending
		}
	}
}

// allEnded tells whether a terminating pod has come to rest.
func (in *StatusInput) allEnded(st *corev1.PodStatus) bool {
	if in.Observed.Current() != nil {
		return false
	}
	for i := range in.Observed.Containers {
		if in.Observed.Containers[i].Live() {
			return false
		}
	}
	for i := range st.ContainerStatuses {
		if st.ContainerStatuses[i].State.Running != nil {
			return false
		}
	}
	return true
}

func (in *StatusInput) containers(specs []corev1.Container, init, initialized bool, now time.Time) []corev1.ContainerStatus {
	if len(specs) == 0 {
		return nil
	}
	out := make([]corev1.ContainerStatus, len(specs))
	for i := range specs {
		out[i] = in.container(&specs[i], init, initialized, now)
	}
	return out
}

func (in *StatusInput) container(spec *corev1.Container, init, initialized bool, now time.Time) corev1.ContainerStatus {
	o := in.Observed
	st := corev1.ContainerStatus{Name: spec.Name, Image: spec.Image, Started: new(bool)}
	previous := StatusOf(in.Previous, spec.Name)
	c := o.Latest(spec.Name)
	if c == nil {
		in.unobserved(&st, spec, previous, init, initialized)
		return st
	}
	st.RestartCount = int32(c.Attempt)
	if previous != nil { // it may have counted an instance that was created, and removed without having started
		st.RestartCount = max(st.RestartCount, previous.RestartCount)
	}
	st.ContainerID, st.ImageID = in.Prefix+c.ID, c.ImageID
	if c.Image != "" {
		st.Image = c.Image
	}
	if b := o.Before(c); b != nil && b.State == StateExited {
		st.LastTerminationState.Terminated = in.terminated(b)
	} else if previous != nil && previous.ContainerID != st.ContainerID && previous.State.Terminated != nil {
		st.LastTerminationState.Terminated = previous.State.Terminated
	} else if previous != nil {
		st.LastTerminationState = previous.LastTerminationState
	}
	in.resources(&st, spec, c, previous)
	switch c.State {
	case StateUnknown: // not terminated before it has been stopped: it may still run
		st.State.Waiting = &corev1.ContainerStateWaiting{Reason: ReasonLost, Message: "the container runtime cannot determine the container's state"}
	case StateRunning:
		h := o.HealthOf(c, spec)
		st.State.Running = &corev1.ContainerStateRunning{StartedAt: metav1.NewTime(c.Started.Truncate(time.Second))}
		*st.Started = h.Started
		st.Ready = h.Started && h.Ready
		if init && !Sidecar(spec) {
			st.Ready = false
		}
	case StateExited:
		st.State.Terminated = in.terminated(c)
		if init && !Sidecar(spec) {
			st.Ready = c.ExitCode == 0
		}
		in.waitsForRestart(&st, spec, c, init, now)
	default:
		in.waiting(&st, spec, init, initialized)
	}
	return st
}

// unobserved is the status of a container that the runtime does not have: it has not been made yet, or the kubelet
// removed it.
func (in *StatusInput) unobserved(st *corev1.ContainerStatus, spec *corev1.Container, previous *corev1.ContainerStatus, init, initialized bool) {
	d := in.Desired
	if previous != nil {
		if previous.ContainerID != "" && (d.Terminating() || d.Over() || previous.State.Terminated != nil && init) {
			*st = *previous.DeepCopy()
			st.Ready = init && previous.Ready && !Sidecar(spec)
			if st.State.Running != nil {
				st.State = corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{
					ExitCode: ExitLost, Reason: ReasonLost, ContainerID: previous.ContainerID,
					Message: "the container was not found in the runtime when the pod ended",
				}}
				st.Started = new(bool)
			}
			return
		}
		st.RestartCount = previous.RestartCount
		switch {
		case previous.State.Terminated != nil:
			st.LastTerminationState.Terminated = previous.State.Terminated
		case previous.State.Running != nil:
			st.LastTerminationState.Terminated = &corev1.ContainerStateTerminated{
				ExitCode: ExitLost, Reason: ReasonLost, ContainerID: previous.ContainerID,
				Message: "the container was not found in the runtime any more",
			}
		default:
			st.LastTerminationState = previous.LastTerminationState
		}
	}
	in.waiting(st, spec, init, initialized)
}

func (in *StatusInput) waiting(st *corev1.ContainerStatus, spec *corev1.Container, init, initialized bool) {
	w := &corev1.ContainerStateWaiting{Reason: "ContainerCreating"}
	if init || len(in.Desired.Pod.Spec.InitContainers) > 0 && !initialized {
		w.Reason = "PodInitializing"
	}
	if r, ok := in.Observed.Retries[spec.Name]; ok && r.Reason != "" {
		w.Reason, w.Message = r.Reason, r.Message
	}
	st.State.Waiting = w
}

// waitsForRestart turns the status of an ended container into that of one that waits for its next start.
func (in *StatusInput) waitsForRestart(st *corev1.ContainerStatus, spec *corev1.Container, c *Container, init bool, now time.Time) {
	d := in.Desired
	if _, done := in.Observed.outcome(d.Pod); done || d.Terminating() || d.Over() {
		return
	}
	if init && !Sidecar(spec) && c.ExitCode == 0 || !Sidecar(spec) && !c.restarts(d.Pod, spec) {
		return
	}
	var w corev1.ContainerStateWaiting
	if r, ok := in.Observed.Retries[spec.Name]; ok && r.Reason != "" {
		w.Reason, w.Message = r.Reason, r.Message
	} else if delay := in.Machine.delay(in.Observed, c); delay > 0 && c.restartAt(delay).After(now) {
		w.Reason = ReasonCrashLoop
		w.Message = fmt.Sprintf("back-off %v restarting failed container=%s pod=%s_%s(%s)",
			delay, spec.Name, d.Pod.Name, d.Pod.Namespace, d.Pod.UID)
	} else if c.Replaced { // the API server lets no container leave a terminated state that its restart policy makes final
		w.Reason = "ContainerCreating"
	} else {
		return
	}
	st.LastTerminationState.Terminated = st.State.Terminated
	st.State = corev1.ContainerState{Waiting: &w}
}

func (in *StatusInput) terminated(c *Container) *corev1.ContainerStateTerminated {
	t := &corev1.ContainerStateTerminated{
		ExitCode: c.ExitCode, Reason: c.Reason, Message: shareOf(in.Desired.Pod, c.Message), ContainerID: in.Prefix + c.ID,
		FinishedAt: metav1.NewTime(c.Finished.Truncate(time.Second)),
	}
	if !c.Started.IsZero() {
		t.StartedAt = metav1.NewTime(c.Started.Truncate(time.Second))
	}
	if t.Reason == "" {
		t.Reason = "Completed"
		if c.ExitCode != 0 {
			t.Reason = "Error"
		}
	}
	return t
}

// setCondition sets a condition; its transition time moves only with its status.
func setCondition(st *corev1.PodStatus, kind corev1.PodConditionType, ok bool, reason, message string, generation int64, now time.Time) {
	c := corev1.PodCondition{Type: kind, Status: corev1.ConditionFalse, Reason: reason, Message: message, ObservedGeneration: generation}
	if ok {
		c.Status = corev1.ConditionTrue
	}
	for i := range st.Conditions {
		old := &st.Conditions[i]
		if old.Type != kind {
			continue
		}
		c.LastTransitionTime, c.LastProbeTime = old.LastTransitionTime, old.LastProbeTime
		if old.Status != c.Status {
			c.LastTransitionTime = metav1.NewTime(now.Truncate(time.Second))
		}
		*old = c
		return
	}
	c.LastTransitionTime = metav1.NewTime(now.Truncate(time.Second))
	st.Conditions = append(st.Conditions, c)
}

func conditionTrue(st *corev1.PodStatus, kind corev1.PodConditionType) bool {
	return slices.ContainsFunc(st.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == kind && c.Status == corev1.ConditionTrue
	})
}

func closedGate(pod *corev1.Pod) string {
	for _, g := range pod.Spec.ReadinessGates {
		if !conditionTrue(&pod.Status, g.ConditionType) {
			return string(g.ConditionType)
		}
	}
	return ""
}

func sidecarStatuses(pod *corev1.Pod, list []corev1.ContainerStatus) []corev1.ContainerStatus {
	var out []corev1.ContainerStatus
	for i := range pod.Spec.InitContainers {
		if Sidecar(&pod.Spec.InitContainers[i]) {
			out = append(out, list[i])
		}
	}
	return out
}

func names(list []corev1.ContainerStatus, with func(*corev1.ContainerStatus) bool) string {
	var out []string
	for i := range list {
		if with(&list[i]) {
			out = append(out, list[i].Name)
		}
	}
	if len(out) == 0 {
		return ""
	}
	return "[" + strings.Join(out, " ") + "]"
}

// AgentOwned are the conditions that the agent writes; others in the API are kept as they are.
func AgentOwned(kind corev1.PodConditionType) bool {
	switch kind {
	case corev1.PodInitialized, corev1.PodReady, corev1.ContainersReady, corev1.PodReadyToStartContainers, corev1.PodResizeInProgress, corev1.PodResizePending, corev1.PodScheduled:
		return true
	}
	return false
}

// ours tells whether the agent has written a condition.
func ours(c *corev1.PodCondition) bool {
	return AgentOwned(c.Type) || c.Type == corev1.DisruptionTarget && c.Reason == corev1.PodReasonTerminationByKubelet
}

// MergeStatus puts the agent's status into the API's current one: what others own there stays, and the phase never goes backwards.
func MergeStatus(into, from *corev1.PodStatus) {
	if Terminal(into) && !Terminal(from) {
		return // from was computed before the kubelet saw the pod finish
	}
	merged := *from.DeepCopy()
	if Terminal(into) || into.Phase == corev1.PodRunning && from.Phase == corev1.PodPending {
		merged.Phase = into.Phase
	}
	merged.Conditions = nil
	disrupts := slices.ContainsFunc(from.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.DisruptionTarget && ours(&c) })
	for _, c := range into.Conditions {
		if reset := c.Type == corev1.DisruptionTarget && c.Status != corev1.ConditionTrue; !ours(&c) && (!reset || !disrupts) {
			merged.Conditions = append(merged.Conditions, c)
		}
	}
	for _, c := range from.Conditions {
		if ours(&c) && !slices.ContainsFunc(merged.Conditions, func(o corev1.PodCondition) bool { return o.Type == c.Type }) {
			for _, old := range into.Conditions {
				if old.Type == c.Type && old.Status == c.Status && !old.LastTransitionTime.IsZero() {
					c.LastTransitionTime = old.LastTransitionTime
				}
			}
			merged.Conditions = append(merged.Conditions, c)
		}
	}
	merged.NominatedNodeName = into.NominatedNodeName
	merged.QOSClass = into.QOSClass
	merged.ResourceClaimStatuses = into.ResourceClaimStatuses
	merged.Resize = into.Resize
	if into.StartTime != nil {
		merged.StartTime = into.StartTime
	}
	*into = merged
}

// maxMessages is the most bytes of termination messages that a pod's status holds, as in Kubernetes.
const maxMessages = 12 << 10

// shareOf cuts a message to a container's share of what the pod's status may hold.
func shareOf(pod *corev1.Pod, message string) string {
	share := maxMessages / max(len(pod.Spec.Containers)+len(pod.Spec.InitContainers)+len(pod.Spec.EphemeralContainers), 1)
	if len(message) <= share {
		return message
	}
	return strings.ToValidUTF8(message[:share], "") // half a character may be left at the end
}
