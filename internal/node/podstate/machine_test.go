package podstate

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func testMachine() *Machine {
	return &Machine{Base: 10 * time.Second, Limit: 5 * time.Minute, Reset: 10 * time.Minute, Hash: HashOf}
}

// testPod returns a pod with one init container, one sidecar and two containers, unless change modifies it.
func testPod(change func(*corev1.Pod)) *corev1.Pod {
	always := corev1.ContainerRestartPolicyAlways
	seconds := int64(30)
	p := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "p", UID: "u", ResourceVersion: "1"},
		Spec: corev1.PodSpec{
			RestartPolicy: corev1.RestartPolicyAlways, TerminationGracePeriodSeconds: &seconds,
			InitContainers: []corev1.Container{{Name: "init"}, {Name: "side", RestartPolicy: &always}},
			Containers:     []corev1.Container{{Name: "a"}, {Name: "b"}},
		},
	}
	if change != nil {
		change(p)
	}
	return p
}

func emptyObserved() *Observed {
	return &Observed{Health: map[string]Health{}, Crashes: map[string]Crash{}, Retries: map[string]Retry{}}
}

var oneSandbox = []Sandbox{{ID: "s0", Ready: true}}

func running(name string, attempt uint32) Container {
	return Container{ID: fmt.Sprintf("%s-%d", name, attempt), Sandbox: "s0", Name: name, Attempt: attempt, State: StateRunning, Started: epoch}
}

func ended(name string, attempt uint32, code int32) Container {
	c := running(name, attempt)
	c.State, c.ExitCode, c.Finished = StateExited, code, epoch
	return c
}

// brief summarizes an action in a few words.
func brief(a Action) string {
	name := map[Verb]string{
		ActWait: "wait", ActVolumes: "volumes", ActRunSandbox: "sandbox", ActStart: "start", ActStop: "stop", ActStopSandbox: "stopSandbox",
		ActResize: "resize", ActRemove: "remove", ActRemoveSandbox: "removeSandbox", ActReport: "report", ActClean: "clean", ActDelete: "delete", ActDone: "done",
		ActTearDown: "tearDown",
	}[a.Verb]
	switch a.Verb {
	case ActWait:
		if !a.Until.IsZero() {
			name += " " + a.Until.Sub(epoch).String()
		}
	case ActStart:
		name += fmt.Sprintf(" %s/%d", a.Container.Name, a.Attempt)
	case ActStop:
		for _, s := range a.Stops {
			name += fmt.Sprintf(" %s(%v)", s.Container.ID, s.Grace)
		}
	case ActStopSandbox, ActRemove, ActRemoveSandbox, ActResize:
		name += fmt.Sprint(" ", a.IDs)
	case ActRunSandbox:
		name += fmt.Sprintf(" %d", a.Attempt)
	}
	return name
}

// debugged adds an ephemeral container.
func debugged(target string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Spec.EphemeralContainers = []corev1.EphemeralContainer{{EphemeralContainerCommon: corev1.EphemeralContainerCommon{Name: "debug"}, TargetContainerName: target}}
	}
}

// resized gives the first container a CPU that it did not have.
func resized(policy corev1.ResourceResizeRestartPolicy) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		c := &p.Spec.Containers[0]
		c.Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1")}
		c.ResizePolicy = []corev1.ContainerResizePolicy{{ResourceName: corev1.ResourceCPU, RestartPolicy: policy}}
	}
}

// sized marks containers as known to have been created without resources.
func sized(in []Container) []Container {
	out := slices.Clone(in)
	for i := range out {
		out[i].Size = ResourcesHash(&corev1.Pod{}, &corev1.Container{})
	}
	return out
}

func TestNext(t *testing.T) {
	never := func(p *corev1.Pod) { p.Spec.RestartPolicy = corev1.RestartPolicyNever }
	onFailure := func(p *corev1.Pod) { p.Spec.RestartPolicy = corev1.RestartPolicyOnFailure }
	deleted := func(p *corev1.Pod) { p.DeletionTimestamp = &metav1.Time{Time: epoch} }
	all := []Container{ended("init", 0, 0), running("side", 0), running("a", 0), running("b", 0)}
	for name, tc := range map[string]struct {
		pod     func(*corev1.Pod)
		desired func(*Desired)
		observe func(*Observed)
		want    string
	}{
		"new":               {want: "volumes"},
		"volumes failed":    {observe: func(o *Observed) { o.Retries[StepVolumes] = Retry{Until: epoch.Add(time.Second)} }, want: "wait 1s"},
		"volumes are there": {observe: func(o *Observed) { o.Volumes = true }, want: "sandbox 0"},
		"sandbox":           {observe: func(o *Observed) { o.Sandboxes = oneSandbox }, want: "start init/0"},
		"init runs": {observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, []Container{running("init", 0)}
		}, want: "wait"},
		"init failed": {observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, []Container{ended("init", 0, 1)}
		}, want: "start init/1"},
		"init failed for good": {pod: never, observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, []Container{ended("init", 0, 1)}
		}, want: "stopSandbox [s0]"},
		"init done": {observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, []Container{ended("init", 0, 0)}
		}, want: "start side/0"},
		"sidecar not started yet": {observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, []Container{ended("init", 0, 0), running("side", 0)}
			o.Health["side-0"] = Health{}
		}, want: "wait"},
		"sidecar started": {observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, []Container{ended("init", 0, 0), running("side", 0)}
		}, want: "start a/0"},
		"all run":         {observe: func(o *Observed) { o.Sandboxes, o.Containers = oneSandbox, all }, want: "wait"},
		"volumes changed": {observe: func(o *Observed) { o.Sandboxes, o.Containers, o.Stale = oneSandbox, all, true }, want: "volumes"},
		"created, then crash": {observe: func(o *Observed) {
			c := running("b", 0)
			c.State = StateCreated
			o.Sandboxes, o.Containers = oneSandbox, append(slices.Clone(all[:3]), c)
		}, want: "remove [b-0]"},
		"first exit": {observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, append(slices.Clone(all[:3]), ended("b", 0, 0))
		}, want: "start b/1"},
		"second exit": {observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, append(slices.Clone(all[:3]), ended("b", 1, 0))
			o.Crashes["b"] = Crash{10 * time.Second}
		}, want: "wait 10s"},
		"exit after a long run": {observe: func(o *Observed) {
			c := ended("b", 1, 0)
			c.Started = epoch.Add(-time.Hour)
			o.Sandboxes, o.Containers = oneSandbox, append(slices.Clone(all[:3]), c)
			o.Crashes["b"] = Crash{5 * time.Minute}
		}, want: "start b/2"},
		"on failure, success": {pod: onFailure, observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, append(slices.Clone(all[:3]), ended("b", 0, 0))
		}, want: "wait"},
		"all ended": {pod: onFailure, observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, []Container{all[0], all[1], ended("a", 0, 0), ended("b", 0, 0)}
		}, want: "stop side-0(30s)"},
		"liveness": {observe: func(o *Observed) {
			five := int64(5)
			o.Sandboxes, o.Containers = oneSandbox, all
			o.Health["a-0"] = Health{Failed: true, Graceful: &five}
		}, want: "stop a-0(5s)"},
		"image changed": {observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, slices.Clone(all)
			o.Containers[2].Hash = "other"
		}, want: "stop a-0(30s)"},
		"sandbox died": {observe: func(o *Observed) {
			o.Sandboxes, o.Containers, o.Volumes = []Sandbox{{ID: "s0"}}, []Container{ended("a", 0, 137)}, true
		}, want: "sandbox 1"},
		"processes of a dead sandbox": {observe: func(o *Observed) {
			o.Sandboxes, o.Containers = []Sandbox{{ID: "s0"}}, all[3:]
		}, want: "stop b-0(30s)"},
		"two live of one name": {observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, append(slices.Clone(all), running("b", 1))
		}, want: "stop b-0(30s)"},
		"old instances": {observe: func(o *Observed) {
			o.Sandboxes = oneSandbox
			o.Containers = []Container{all[0], all[1], all[2], ended("b", 0, 1), ended("b", 1, 1), running("b", 2)}
		}, want: "remove [b-0]"},
		"old sandbox": {observe: func(o *Observed) {
			o.Sandboxes, o.Containers = append([]Sandbox{{ID: "x"}}, oneSandbox...), all
		}, want: "removeSandbox [x]"},
		"two sandboxes, the newer died": {observe: func(o *Observed) {
			o.Sandboxes, o.Volumes = []Sandbox{{ID: "x", Ready: true}, {ID: "y", Attempt: 1}}, true
		}, want: "stopSandbox [x]"},
		"debugged": {pod: debugged(""), observe: func(o *Observed) { o.Sandboxes, o.Containers = oneSandbox, all }, want: "start debug/0"},
		"debugged while it starts": {pod: debugged(""), observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, []Container{running("init", 0)}
		}, want: "start debug/0"},
		"debugged container is not there": {pod: debugged("b"), observe: func(o *Observed) { o.Sandboxes, o.Containers = oneSandbox, all[:2] }, want: "start a/0"},
		"debugged, and it crashed": {pod: debugged(""), observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, append(slices.Clone(all), ended("debug", 0, 1))
		}, want: "wait"},
		"debugged, and forgotten": {pod: func(p *corev1.Pod) {
			debugged("")(p)
			p.Status.EphemeralContainerStatuses = []corev1.ContainerStatus{{Name: "debug", ContainerID: "x://1"}}
		}, observe: func(o *Observed) { o.Sandboxes, o.Containers = oneSandbox, all }, want: "wait"},
		"resized": {pod: resized(corev1.NotRequired), observe: func(o *Observed) { o.Sandboxes, o.Containers = oneSandbox, sized(all) }, want: "resize [a-0]"},
		"resized already": {pod: resized(corev1.NotRequired), observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, sized(all)
			o.Sizes = map[string]string{"a-0": ResourcesHash(&corev1.Pod{}, &testPod(resized("")).Spec.Containers[0])}
		}, want: "wait"},
		"resized by a restart": {pod: resized(corev1.RestartContainer), observe: func(o *Observed) { o.Sandboxes, o.Containers = oneSandbox, sized(all) }, want: "stop a-0(30s)"},
		"resized for all": {pod: func(p *corev1.Pod) {
			resized(corev1.RestartContainer)(p)
			p.Spec.InitContainers[1].ResizePolicy, p.Spec.Containers[0].Resources = p.Spec.Containers[0].ResizePolicy, corev1.ResourceRequirements{}
			p.Spec.Resources = &corev1.ResourceRequirements{Limits: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1")}}
		}, observe: func(o *Observed) { o.Sandboxes, o.Containers = oneSandbox, sized(all) }, want: "resize [side-0]"},
		"refused": {desired: func(d *Desired) { d.Failed = &Failure{Reason: "OutOfcpu"} }, want: "tearDown"},
		"torn down": {
			desired: func(d *Desired) { d.Failed = &Failure{} }, observe: func(o *Observed) { o.TornDown = true }, want: "wait",
		},
		"shut down, and the API has not heard": {desired: func(d *Desired) { d.Failed, d.Shutdown = &Failure{}, true }, want: "wait"},
		"deadline": {desired: func(d *Desired) { d.Failed = &Failure{Reason: "DeadlineExceeded"} }, observe: func(o *Observed) {
			o.Sandboxes, o.Containers = oneSandbox, all
		}, want: "stop a-0(30s) b-0(30s)"},
		"deleted":               {pod: deleted, observe: func(o *Observed) { o.Sandboxes, o.Containers = oneSandbox, all }, want: "stop a-0(20s) b-0(20s)"},
		"deleted, sidecar left": {pod: deleted, observe: func(o *Observed) { o.Sandboxes, o.Containers = oneSandbox, all[:2] }, want: "stop side-0(20s)"},
		"deleted, sandbox left": {pod: deleted, observe: func(o *Observed) { o.Sandboxes = oneSandbox }, want: "stopSandbox [s0]"},
		"deleted, at rest":      {pod: deleted, want: "report"},
		"deleted, reported":     {pod: deleted, observe: func(o *Observed) { o.Reported = true }, want: "clean"},
		"deleted, clean":        {pod: deleted, observe: func(o *Observed) { o.Reported, o.Cleaned = true, true }, want: "delete"},
		"deleted, a driver fails": {pod: deleted, observe: func(o *Observed) {
			o.Reported, o.Retries[StepClean] = true, Retry{Until: epoch.Add(-time.Hour)}
		}, want: "clean"},
		"deleted, cleaning fails": {pod: deleted, observe: func(o *Observed) {
			o.Unheld = true
			o.Reported, o.Retries[StepClean] = true, Retry{Until: epoch.Add(time.Second)}
		}, want: "delete"},
		"deleted and told":   {pod: deleted, observe: func(o *Observed) { o.Reported, o.Cleaned, o.Deleted = true, true, true }, want: "wait"},
		"gone":               {desired: func(d *Desired) { d.Gone = true }, want: "clean"},
		"gone and clean":     {desired: func(d *Desired) { d.Gone = true }, observe: func(o *Observed) { o.Cleaned = true }, want: "done"},
		"halted":             {desired: func(d *Desired) { d.Halt = true }, observe: func(o *Observed) { o.Sandboxes, o.Containers = oneSandbox, all }, want: "stop a-0(20s) b-0(20s)"},
		"halted and at rest": {desired: func(d *Desired) { d.Halt = true }, want: "wait"},
	} {
		t.Run(name, func(t *testing.T) {
			d := Desired{Pod: testPod(tc.pod), Deadline: epoch.Add(20 * time.Second)}
			if tc.desired != nil {
				tc.desired(&d)
			}
			o := emptyObserved()
			if tc.observe != nil {
				tc.observe(o)
			}
			require.Equal(t, tc.want, brief(testMachine().Next(&d, o, epoch)))
		})
	}
}

// world is a naive runtime and API for one pod: it performs the actions of Next, sometimes wrongly, and stops processes at random.
type world struct {
	t     *testing.T
	rng   *rand.Rand
	m     *Machine
	d     Desired
	o     *Observed
	now   time.Time
	ids   int
	trace []string
}

func (w *world) check() {
	names := map[string]int{}
	for _, c := range w.o.Containers {
		if c.Live() {
			names[c.Name]++
		}
	}
	for name, n := range names {
		require.Less(w.t, n, 2, "two live containers %s after\n%v", name, w.trace)
	}
}

// do performs an action, which may randomly fail before or after it takes effect.
func (w *world) do(a Action) {
	w.trace = append(w.trace, w.now.Sub(epoch).String()+" "+brief(a))
	w.now = w.now.Add(time.Duration(w.rng.IntN(300)) * time.Millisecond)
	fail := w.rng.IntN(10) == 0
	before := fail && w.rng.IntN(2) == 0
	step := map[Verb]string{
		ActVolumes: StepVolumes, ActRunSandbox: StepSandbox, ActStop: StepStop, ActStopSandbox: StepStop,
		ActRemove: StepClean, ActRemoveSandbox: StepClean, ActClean: StepClean, ActDelete: StepDelete,
	}[a.Verb]
	if a.Verb == ActStart {
		step = a.Container.Name
	}
	if fail && !w.d.Terminating() {
		w.o.Retries[step] = Retry{Until: w.now.Add(time.Second)}
	} else {
		delete(w.o.Retries, step)
		before = false
	}
	if before {
		return
	}
	w.ids++
	find := func(id string) *Container {
		i := slices.IndexFunc(w.o.Containers, func(c Container) bool { return c.ID == id })
		if i < 0 {
			return &Container{}
		}
		return &w.o.Containers[i]
	}
	switch a.Verb {
	case ActVolumes:
		w.o.Volumes, w.o.Stale = true, false
	case ActRunSandbox:
		for _, s := range w.o.Sandboxes {
			require.False(w.t, s.Ready, "two sandboxes after\n%v", w.trace)
		}
		w.o.Sandboxes = append(w.o.Sandboxes, Sandbox{ID: fmt.Sprint("s", w.ids), Ready: true, Attempt: a.Attempt})
	case ActStart:
		state := StateRunning
		if fail {
			state = StateCreated
		}
		for _, c := range w.o.Containers {
			require.False(w.t, c.Name == a.Container.Name && c.Attempt == a.Attempt && c.Sandbox == a.Sandbox, "attempt used twice after\n%v", w.trace)
		}
		w.o.Containers = append(w.o.Containers, Container{
			ID: fmt.Sprint("c", w.ids), Sandbox: a.Sandbox, Name: a.Container.Name, Attempt: a.Attempt, State: state, Started: w.now,
		})
		if a.Delay > 0 {
			w.o.Crashes[a.Container.Name] = Crash{a.Delay}
		}
	case ActStop:
		took := time.Duration(0)
		for _, s := range a.Stops {
			took = max(took, time.Duration(w.rng.Int64N(int64(s.Grace)+1)))
			if w.rng.IntN(3) == 0 {
				took = s.Grace
			}
			c := find(s.Container.ID)
			c.State, c.ExitCode = StateExited, 137
		}
		w.now = w.now.Add(took)
		for _, s := range a.Stops {
			find(s.Container.ID).Finished = w.now
		}
	case ActStopSandbox:
		for i := range w.o.Sandboxes {
			if slices.Contains(a.IDs, w.o.Sandboxes[i].ID) {
				w.o.Sandboxes[i].Ready = false
			}
		}
	case ActRemove:
		for _, id := range a.IDs {
			require.False(w.t, find(id).Live(), "removed a live container after\n%v", w.trace)
		}
		w.o.Containers = slices.DeleteFunc(w.o.Containers, func(c Container) bool { return slices.Contains(a.IDs, c.ID) })
	case ActRemoveSandbox:
		w.o.Sandboxes = slices.DeleteFunc(w.o.Sandboxes, func(s Sandbox) bool { return slices.Contains(a.IDs, s.ID) })
	case ActTearDown:
		w.o.TornDown = true
	case ActReport:
		w.o.Reported = true
	case ActClean:
		w.o.Containers, w.o.Sandboxes, w.o.Cleaned = nil, nil, true
	case ActDelete:
		w.o.Deleted, w.d.Gone = true, true
	}
}

// disturb causes a spontaneous event.
func (w *world) disturb() {
	switch w.rng.IntN(12) {
	case 0, 1, 2:
		if n := len(w.o.Containers); n > 0 {
			c := &w.o.Containers[w.rng.IntN(n)]
			if c.Live() {
				c.State, c.ExitCode, c.Finished = StateExited, int32(w.rng.IntN(2)), w.now
			}
		}
	case 3:
		for i := range w.o.Sandboxes {
			w.o.Sandboxes[i].Ready = false
		}
	case 4:
		for _, c := range w.o.Containers {
			if c.Live() {
				w.o.Health[c.ID] = Health{Failed: true}
			}
		}
	case 5: // the kubelet restarts, and loses its in-memory state
		w.o.Health, w.o.Crashes, w.o.Retries = map[string]Health{}, map[string]Crash{}, map[string]Retry{}
		w.o.Volumes, w.o.Stale = len(w.o.Sandboxes) > 0, true
	case 6:
		w.o.Stale = true
	}
}

// TestRandomWalk drives Next through random life cycles. There are never two live containers with one name or two sandboxes, and a deleted
// pod is gone within its grace period plus 2 s.
func TestRandomWalk(t *testing.T) {
	testenv.Long(t)
	stops, starts := 0, 0
	for seed := range uint64(3000) {
		w := &world{t: t, rng: rand.New(rand.NewPCG(seed, 1)), m: testMachine(), o: emptyObserved(), now: epoch}
		policy := []corev1.RestartPolicy{corev1.RestartPolicyAlways, corev1.RestartPolicyOnFailure, corev1.RestartPolicyNever}[seed%3]
		pod := testPod(func(p *corev1.Pod) { p.Spec.RestartPolicy = policy })
		w.d = Desired{Pod: pod}
		life := w.rng.IntN(80)
		var deadline time.Time
		for n := 0; ; n++ {
			require.Less(t, n, 400, "no end after\n%v", w.trace)
			if n == life {
				pod = testPod(func(p *corev1.Pod) { p.Spec.RestartPolicy = policy; p.DeletionTimestamp = &metav1.Time{Time: w.now} })
				deadline = w.now.Add(30 * time.Second)
				w.d = Desired{Pod: pod, Deadline: deadline}
			}
			if n < life {
				w.disturb()
			}
			a := w.m.Next(&w.d, w.o, w.now)
			require.Equal(t, brief(a), brief(w.m.Next(&w.d, w.o, w.now)), "next is not pure")
			if a.Verb == ActDone {
				break
			}
			switch a.Verb {
			case ActWait:
				if a.Until.IsZero() || n >= life {
					w.now = w.now.Add(time.Second)
				} else {
					w.now = a.Until
				}
			case ActStart:
				starts++
				w.do(a)
			case ActStop:
				stops++
				w.do(a)
			default:
				w.do(a)
			}
			w.check()
		}
		require.False(t, w.now.After(deadline.Add(2*time.Second)), "gone %v after its deadline:\n%v", w.now.Sub(deadline), w.trace)
		require.Empty(t, w.o.Containers)
	}
	require.Greater(t, starts, 5000, "the walks were too short to say anything")
	require.Greater(t, stops, 2000, "the walks stopped too little to say anything")
}
