package podstate

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func statusFor(pod *corev1.Pod, o *Observed, change func(*Desired)) corev1.PodStatus {
	d := &Desired{Pod: pod}
	if change != nil {
		change(d)
	}
	in := StatusInput{Desired: d, Observed: o, Previous: &pod.Status, HostIPs: []string{"10.0.0.1"}, Prefix: "fake://", Machine: testMachine()}
	return in.Status(epoch)
}

// states summarizes a status: the phase, readiness, and each container's state.
func states(st corev1.PodStatus) string {
	out := string(st.Phase)
	if conditionTrue(&st, corev1.PodReady) {
		out += " ready"
	}
	for _, c := range st.ContainerStatuses {
		out += " " + c.Name + "="
		switch {
		case c.State.Running != nil:
			out += "running"
		case c.State.Terminated != nil:
			out += c.State.Terminated.Reason
		default:
			out += c.State.Waiting.Reason
		}
		if c.LastTerminationState.Terminated != nil {
			out += "<" + c.LastTerminationState.Terminated.Reason
		}
	}
	return out
}

func TestStatus(t *testing.T) {
	plain := func(p *corev1.Pod) { p.Spec.InitContainers = nil }
	before := func(state corev1.ContainerState) func(*corev1.Pod) {
		return func(p *corev1.Pod) {
			p.Spec.InitContainers = nil
			p.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "a", ContainerID: "fake://old", RestartCount: 2, State: state}}
		}
	}
	wasRunning := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	for name, tc := range map[string]struct {
		pod     func(*corev1.Pod)
		desired func(*Desired)
		observe func(*Observed)
		want    string
	}{
		"new":          {want: "Pending a=PodInitializing b=PodInitializing"},
		"new, no init": {pod: plain, want: "Pending a=ContainerCreating b=ContainerCreating"},
		"one runs": {pod: plain, observe: func(o *Observed) { o.Containers = []Container{running("a", 0)} },
			want: "Pending a=running b=ContainerCreating"},
		"both run": {pod: plain, observe: func(o *Observed) { o.Containers = []Container{running("a", 0), running("b", 0)} },
			want: "Running ready a=running b=running"},
		"not ready": {pod: plain, observe: func(o *Observed) {
			o.Containers = []Container{running("a", 0), running("b", 0)}
			o.Health["a-0"] = Health{Started: true}
		}, want: "Running a=running b=running"},
		"closed gate": {pod: func(p *corev1.Pod) {
			plain(p)
			p.Spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: "x/y"}}
		}, observe: func(o *Observed) { o.Containers = []Container{running("a", 0), running("b", 0)} }, want: "Running a=running b=running"},
		"pull failed": {pod: plain, observe: func(o *Observed) { o.Retries["a"] = Retry{Reason: ReasonPull, Message: "m"} },
			want: "Pending a=ErrImagePull b=ContainerCreating"},
		"crash loop": {pod: plain, observe: func(o *Observed) {
			o.Containers = []Container{ended("a", 1, 1), running("b", 0)}
			o.Crashes["a"] = Crash{10 * time.Second}
		}, want: "Running a=CrashLoopBackOff<Error b=running"},
		"restarted": {pod: plain, observe: func(o *Observed) { o.Containers = []Container{ended("a", 0, 1), running("a", 1), running("b", 0)} },
			want: "Running ready a=running<Error b=running"},
		"succeeded": {pod: func(p *corev1.Pod) { plain(p); p.Spec.RestartPolicy = corev1.RestartPolicyNever },
			observe: func(o *Observed) { o.Containers = []Container{ended("a", 0, 0), ended("b", 0, 0)} }, want: "Succeeded a=Completed b=Completed"},
		"failed": {pod: func(p *corev1.Pod) { plain(p); p.Spec.RestartPolicy = corev1.RestartPolicyNever },
			observe: func(o *Observed) { o.Containers = []Container{ended("a", 0, 0), ended("b", 0, 2)} }, want: "Failed a=Completed b=Error"},
		"succeeded, but for its sidecar": {pod: func(p *corev1.Pod) { p.Spec.RestartPolicy = corev1.RestartPolicyNever },
			observe: func(o *Observed) {
				o.Containers = []Container{ended("init", 0, 0), running("side", 0), ended("a", 0, 0), ended("b", 0, 0)}
			}, want: "Running a=Completed b=Completed"},
		"succeeded with a sidecar that was killed": {pod: func(p *corev1.Pod) { p.Spec.RestartPolicy = corev1.RestartPolicyNever },
			observe: func(o *Observed) {
				o.Containers = []Container{ended("init", 0, 0), ended("side", 0, 137), ended("a", 0, 0), ended("b", 0, 0)}
			}, want: "Succeeded a=Completed b=Completed"},
		"given up, but it still runs": {pod: plain, desired: func(d *Desired) { d.Failed = &Failure{Reason: "DeadlineExceeded"} },
			observe: func(o *Observed) { o.Containers = []Container{running("a", 0), ended("b", 0, 137)} }, want: "Running a=running b=Error"},
		"refused":                  {pod: plain, desired: func(d *Desired) { d.Failed = &Failure{Reason: "OutOfcpu"} }, want: "Failed a=ContainerCreating b=ContainerCreating"},
		"forgotten by the runtime": {pod: before(wasRunning), want: "Pending a=ContainerCreating<ContainerStatusUnknown b=ContainerCreating"},
		"forgotten, deleted": {pod: func(p *corev1.Pod) { before(wasRunning)(p); p.DeletionTimestamp = &metav1.Time{Time: epoch} },
			want: "Failed a=ContainerStatusUnknown b=ContainerCreating"},
		"halted": {pod: plain, desired: func(d *Desired) { d.Halt = true },
			observe: func(o *Observed) { o.Containers = []Container{running("a", 0), running("b", 0)} }, want: "Running a=running b=running"},
	} {
		t.Run(name, func(t *testing.T) {
			o := emptyObserved()
			o.Sandboxes = oneSandbox
			if tc.observe != nil {
				tc.observe(o)
			} else {
				o.Sandboxes = nil
			}
			require.Equal(t, tc.want, states(statusFor(testPod(tc.pod), o, tc.desired)))
		})
	}
}

func TestInitialized(t *testing.T) {
	old := []Sandbox{{ID: "old"}, {ID: "s0", Ready: true}}
	for name, tc := range map[string]struct {
		pod  func(*corev1.Pod)
		o    Observed
		want string // the message; empty if the condition is true
	}{
		"no init containers, nothing there yet": {pod: func(p *corev1.Pod) { p.Spec.InitContainers = nil }},
		"nothing there yet":                     {want: "containers with incomplete status: [init side]"},
		"the first is done":                     {o: Observed{Sandboxes: oneSandbox, Containers: []Container{ended("init", 0, 0)}}, want: "containers with incomplete status: [side]"},
		"all are done":                          {o: Observed{Sandboxes: oneSandbox, Containers: []Container{ended("init", 0, 0), running("side", 0)}}},
		"done in a sandbox that is gone": {o: Observed{Sandboxes: old, Containers: []Container{{ID: "i", Sandbox: "old", Name: "init", State: StateExited}}},
			want: "containers with incomplete status: [init side]"},
	} {
		t.Run(name, func(t *testing.T) {
			st := statusFor(testPod(tc.pod), &tc.o, nil)
			i := slices.IndexFunc(st.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.PodInitialized })
			require.Equal(t, tc.want == "", st.Conditions[i].Status == corev1.ConditionTrue)
			require.Equal(t, tc.want, st.Conditions[i].Message)
		})
	}
}

func TestStatusIsStable(t *testing.T) {
	pod := testPod(nil)
	o := emptyObserved()
	o.Sandboxes = []Sandbox{{ID: "s0", Ready: true, IPs: []string{"10.88.0.2"}}}
	o.Containers = []Container{ended("init", 0, 0), running("side", 0), running("a", 0), running("b", 0)}
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Status: corev1.ConditionTrue}}
	first := statusFor(pod, o, nil)
	require.Equal(t, "Running ready a=running b=running", states(first))
	require.True(t, conditionTrue(&first, corev1.PodScheduled), "another's condition is kept")
	in := StatusInput{Desired: &Desired{Pod: pod}, Observed: o, Previous: &first, HostIPs: []string{"10.0.0.1"}, Prefix: "fake://", Machine: testMachine()}
	require.Equal(t, first, in.Status(epoch.Add(time.Hour)), "nothing changed, so nothing is written")

	o.Health["a-0"] = Health{Started: true}
	later := in.Status(epoch.Add(time.Hour))
	for _, c := range later.Conditions {
		want := epoch
		if c.Type == corev1.PodReady || c.Type == corev1.ContainersReady {
			want = epoch.Add(time.Hour)
		}
		if c.Type != corev1.PodScheduled {
			require.True(t, c.LastTransitionTime.Time.Equal(want), c.Type)
		}
	}
}

func TestMergeStatusKeepsWhatOthersOwn(t *testing.T) {
	at := metav1.NewTime(epoch)
	into := corev1.PodStatus{
		QOSClass: corev1.PodQOSBurstable, NominatedNodeName: "n2", StartTime: &at,
		Conditions: []corev1.PodCondition{{Type: "other/one", Status: corev1.ConditionTrue}, {Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: at}},
	}
	from := corev1.PodStatus{
		Phase:      corev1.PodRunning,
		Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(epoch.Add(time.Hour))}},
	}
	MergeStatus(&into, &from)
	require.Equal(t, corev1.PodQOSBurstable, into.QOSClass)
	require.Equal(t, "n2", into.NominatedNodeName)
	require.Equal(t, &at, into.StartTime)
	require.Len(t, into.Conditions, 2)
	require.True(t, into.Conditions[1].LastTransitionTime.Equal(&at))
}

func TestRestartCountOutlivesAnInstanceThatNeverStarted(t *testing.T) {
	o := emptyObserved()
	o.Sandboxes, o.Containers = oneSandbox, []Container{ended("a", 0, 1)}
	previous := corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{Name: "a", RestartCount: 1}}}
	pod := &corev1.Pod{Spec: corev1.PodSpec{RestartPolicy: corev1.RestartPolicyAlways, Containers: []corev1.Container{{Name: "a"}}}}
	in := StatusInput{Desired: &Desired{Pod: pod}, Observed: o, Previous: &previous, Machine: testMachine()}
	require.EqualValues(t, 1, in.Status(epoch).ContainerStatuses[0].RestartCount)
}
