package kubelet

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/kubelet/probe"
)

// worker looks after one pod, for as long as anything of it is wanted or left.
type worker struct {
	kubelet *Kubelet
	uid     types.UID
	created time.Time
	wake    chan struct{} // a token: look again
	resting chan struct{} // closed when a halted pod has come to rest

	mu         sync.Mutex // held for moments only
	pod        *corev1.Pod
	gone       bool
	failed     *podstate.Failure
	evicted    *podstate.Eviction // as in desired
	released   bool               // as in desired
	reclaimBy  time.Time          // until when the next eviction waits for this pod's resources; zero once they are free
	shutdownBy time.Time          // when its containers are killed because the machine shuts down; zero otherwise
	fresh      bool               // an object that the pod refers to has changed
	results    map[string]podstate.Health
	seen       sight             // for readers outside
	latest     *corev1.PodStatus // to be written
	sent       *corev1.PodStatus // the last that the writer has tried
	dirty      chan struct{}     // a token: latest is to be written

	ending     atomic.Bool                // the pod is terminating, for its probers
	allocation atomic.Pointer[allocation] // never nil

	// The worker's goroutine alone uses what follows.
	observed   podstate.Observed
	started    time.Time // as in desired
	deadline   time.Time
	graceFor   int64 // the grace that deadline was computed from
	status     *corev1.PodStatus
	probers    map[string]context.CancelFunc
	preStops   map[string]chan struct{} // by container ID; closed when the hook has returned
	background sync.WaitGroup           // probers and preStop hooks
	spec       *corev1.PodSpec          // at the last decision
	sizedFor   *corev1.Pod              // with the resources that were granted then
	renewAt    time.Time                // volumes are stale then
	restored   bool                     // what earlier kubelets knew has been merged into observed
	recorded   string                   // recordKey of the pod's record on disk
	compared   string                   // the object's version that was compared with status last
}

// step is an action under way.
type step struct {
	action   podstate.Action
	deadline time.Time // the pod's, when it began
	cancel   context.CancelFunc
	done     chan func(*worker)
	starting atomic.Bool // the runtime is starting its container
	cancelAt time.Time   // when it is canceled; zero while it is not interrupted
}

func newWorker(k *Kubelet, pod *corev1.Pod) *worker {
	w := &worker{
		kubelet: k, uid: pod.UID, pod: pod, created: time.Now(),
		wake: make(chan struct{}, 1), dirty: make(chan struct{}, 1), resting: make(chan struct{}),
		results: map[string]podstate.Health{}, probers: map[string]context.CancelFunc{}, preStops: map[string]chan struct{}{},
		observed: podstate.Observed{
			Sizes: map[string]string{}, Attempts: map[string]uint32{}, Crashes: map[string]podstate.Crash{},
			Retries: map[string]podstate.Retry{}, Stale: true,
		},
	}
	w.allocation.Store(allocationOf(pod))
	return w
}

// update gives the worker the API's newest object; nil means that the API has it no more.
func (w *worker) update(pod *corev1.Pod, last *corev1.Pod) {
	w.mu.Lock()
	if pod != nil {
		w.pod = pod
	} else {
		w.gone = true
		if last != nil {
			w.pod = last
		}
	}
	w.mu.Unlock()
	rungroup.Notify(w.wake)
}

// objectsChanged says that a ConfigMap or Secret of the pod is another one now.
func (w *worker) objectsChanged() {
	w.mu.Lock()
	w.fresh = true
	w.mu.Unlock()
	rungroup.Notify(w.wake)
}

// snapshot is what the worker knows, for the HTTP handler.
func (w *worker) snapshot() (*corev1.Pod, sight, *corev1.PodStatus) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.pod, w.seen, w.latest
}

// desire gathers what is wanted now, and the time of the end of a terminating pod. Changed objects are noted only when no step is in
// progress, since the step may have read them before the change.
func (w *worker) desire(now time.Time, idle bool) podstate.Desired {
	w.mu.Lock()
	d := podstate.Desired{Pod: w.pod, Gone: w.gone, Failed: w.failed, Evicted: w.evicted, Released: w.released, Halt: w.kubelet.halted()}
	shutdownBy := w.shutdownBy
	if w.fresh && idle {
		w.fresh = false
		w.observed.Stale = true
		delete(w.observed.Retries, podstate.StepVolumes)
		for name, r := range w.observed.Retries {
			// It may be a pull secret.
			if slices.Contains([]string{podstate.ReasonConfig, podstate.ReasonPull, podstate.ReasonPullBackOff}, r.Reason) {
				delete(w.observed.Retries, name)
			}
		}
	}
	maps.Copy(w.observed.Health, w.results)
	w.mu.Unlock()
	w.applyAllocation(&d)
	if !w.renewAt.IsZero() && !now.Before(w.renewAt) {
		w.observed.Stale, w.renewAt = true, time.Time{}
	}
	if start := cmp.Or(w.status, &d.Pod.Status).StartTime; w.started.IsZero() && start != nil {
		w.started = anchor(start.Time, now)
	}
	d.Started = w.started
	if f := podstate.Overdue(&d, now); f != nil {
		d.Failed = f
		w.mu.Lock()
		w.failed = f
		w.mu.Unlock()
		w.kubelet.event(d.Pod, corev1.EventTypeNormal, f.Reason, "%s", f.Message)
	}
	w.deadline, w.graceFor = podstate.Killing(&d, w.deadline, w.graceFor, now)
	d.Deadline, d.Shutdown = podstate.Earliest(w.deadline, shutdownBy), !shutdownBy.IsZero()
	if idle {
		w.resetBackOffs(&d.Pod.Spec)
	}
	w.ending.Store(d.Terminating() || d.Over())
	return d
}

// resetBackOffs lets a container whose image has been changed start at once.
func (w *worker) resetBackOffs(spec *corev1.PodSpec) {
	if old := w.spec; old != nil && old != spec {
		before := slices.Concat(old.InitContainers, old.Containers)
		for i, c := range slices.Concat(spec.InitContainers, spec.Containers) {
			if i < len(before) && before[i].Image != c.Image {
				delete(w.observed.Retries, c.Name)
				delete(w.observed.Crashes, c.Name)
			}
		}
	}
	w.spec = spec
}

// interrupted tells whether a step has lost its purpose.
func (s *step) interrupted(d *podstate.Desired) bool {
	switch s.action.Verb {
	case podstate.ActVolumes, podstate.ActRunSandbox, podstate.ActStart:
		return d.Terminating() || d.Over()
	case podstate.ActStop:
		return !d.Deadline.IsZero() && (s.deadline.IsZero() || d.Deadline.Before(s.deadline))
	}
	return false
}

// startLinger is how long a container that is being started gets to finish that when its pod terminates. A runtime reports a start that was
// canceled as a failure of the container, with exit code 128.
const startLinger = 5 * time.Second

// interrupt cancels the step, or returns when to call it again.
func (s *step) interrupt(now time.Time) time.Time {
	if s.cancelAt.IsZero() {
		s.cancelAt = now.Add(startLinger)
	}
	if s.starting.Load() && now.Before(s.cancelAt) {
		return s.cancelAt
	}
	s.cancel()
	return time.Time{}
}

// run is the shell around next: observe, decide, act, until nothing of the pod is left or ctx ends.
func (w *worker) run(ctx context.Context) {
	k := w.kubelet
	w.observed.Health = map[string]podstate.Health{}
	var writer sync.WaitGroup
	writeCtx, stopWriter := context.WithCancel(ctx)
	writer.Go(func() { w.write(writeCtx) })
	defer writer.Wait()
	defer stopWriter()
	ctx, cancel := context.WithCancel(ctx)
	defer w.background.Wait()
	defer cancel()
	defer k.objects.use(w.uid, nil)
	defer func() {
		if !w.isResting() {
			close(w.resting)
		}
	}()
	var current *step
	var failures int
	first := true
	for {
		now := time.Now()
		d := w.desire(now, current == nil)
		if current == nil { // a step in progress may still read the objects
			k.objects.use(w.uid, watched(&d))
		}
		var until time.Time
		if current != nil {
			if current.interrupted(&d) {
				until = current.interrupt(now)
			}
			w.publish(&d, now)
		} else if err := w.observe(ctx, &d); err != nil {
			if ctx.Err() != nil {
				return
			}
			failures++
			until = now.Add(min(time.Second<<min(failures-1, 5), 30*time.Second))
			k.logger.Warn("observe pod", zap.String("pod", d.Pod.Namespace+"/"+d.Pod.Name), zap.Error(err))
		} else {
			failures = 0
			if first {
				first = false
				w.adopt(&d)
				w.readmit(ctx, d.Pod)
			}
			a := k.machine.Next(&d, &w.observed, now)
			w.observed.BeginReplacements(a.Stops)
			w.publish(&d, now)
			w.remember(&d)
			w.syncProbers(ctx, &d)
			switch a.Verb {
			case podstate.ActWait:
				until = podstate.Earliest(a.Until, w.renewAt)
				if d.Halt && d.Terminating() && len(podstate.Standing(&w.observed)) == 0 && !w.isResting() {
					close(w.resting)
				}
			case podstate.ActDone:
				return
			default:
				current = w.begin(ctx, &d, a)
			}
		}
		timer := time.NewTimer(24 * time.Hour)
		if !until.IsZero() {
			timer.Reset(max(time.Until(until), 0))
		}
		var done chan func(*worker)
		if current != nil {
			done = current.done
		}
		select {
		case <-ctx.Done():
			timer.Stop()
			if current != nil {
				current.cancel()
				<-current.done
			}
			return
		case <-w.wake:
		case <-timer.C:
		case absorb := <-done:
			absorb(w)
			current.cancel()
			current = nil
		}
		timer.Stop()
	}
}

func (w *worker) isResting() bool { return rungroup.IsClosed(w.resting) }

// observe refreshes what the runtime says.
func (w *worker) observe(ctx context.Context, d *podstate.Desired) error {
	if w.kubelet.idPrefix.Load() == nil { // container IDs in the status need it
		if _, err := w.kubelet.runtimeVersion(ctx); err != nil {
			return err
		}
	}
	s, err := w.kubelet.look(ctx, string(w.uid), sight{w.observed.Sandboxes, w.observed.Containers})
	if err != nil {
		return err
	}
	known := w.observed.Containers
	if !w.restored {
		known, w.restored = w.restore(d, s), true
	}
	s.containers = recall(s, known, time.Now())
	noteInterruptions(d, s.containers)
	for i := range s.containers {
		c := &s.containers[i]
		if c.State == podstate.StateExited && c.Exited.IsZero() {
			c.Exited = anchor(c.Finished, time.Now())
		}
		if c.State == podstate.StateExited && !c.Heard {
			w.lastWords(ctx, c)
		}
	}
	w.observed.Sandboxes, w.observed.Containers = s.sandboxes, s.containers
	w.observed.CancelReplacements(d)
	w.mu.Lock()
	w.seen = s
	w.mu.Unlock()
	rungroup.Notify(w.kubelet.oomKills.wake)
	return nil
}

// adopt takes over what the API remembers about containers that ran before this agent: they keep their readiness until
// their probes say otherwise.
func (w *worker) adopt(d *podstate.Desired) {
	if podstate.IsStatic(d.Pod) && len(w.observed.Sandboxes) > 0 { // it has no status that tells its start
		w.started = anchor(w.observed.Sandboxes[0].Created, time.Now())
	}
	if w.observed.Current() != nil { // after a restart of the machine, volumes in memory are gone
		w.observed.Volumes = true // they were there when the sandbox was made; stale has them refreshed
	}
	for i := range w.observed.Containers {
		c := &w.observed.Containers[i]
		st, spec := podstate.StatusOf(&d.Pod.Status, c.Name), podstate.ContainerNamed(d.Pod, c.Name)
		if c.State != podstate.StateRunning || spec == nil || !probed(spec) || st == nil || !strings.HasSuffix(st.ContainerID, "://"+c.ID) {
			continue
		}
		h := w.observed.HealthOf(c, spec)
		if spec.StartupProbe != nil {
			h.Started = optional(st.Started)
			h.Ready = h.Started && spec.ReadinessProbe == nil
		}
		if spec.ReadinessProbe != nil {
			h.Ready = h.Started && st.Ready
		}
		w.observed.Health[c.ID] = h
		w.mu.Lock()
		w.results[c.ID] = h
		w.mu.Unlock()
	}
}

// syncProbers has a prober for each running container that has probes, and for no other.
func (w *worker) syncProbers(ctx context.Context, d *podstate.Desired) {
	want := map[string]bool{}
	s := w.observed.Current()
	if s != nil {
		for i := range w.observed.Containers {
			c := &w.observed.Containers[i]
			spec := podstate.ContainerNamed(d.Pod, c.Name)
			if c.State != podstate.StateRunning || c.Sandbox != s.ID || spec == nil || !probed(spec) {
				continue
			}
			want[c.ID] = true
			if w.probers[c.ID] != nil {
				continue
			}
			p := &prober{
				kubelet: w.kubelet, pod: d.Pod, spec: spec, container: *c, first: w.observed.HealthOf(c, spec), ending: w.ending.Load,
				report: func(id string, h podstate.Health) {
					w.mu.Lock()
					w.results[id] = h
					w.mu.Unlock()
					rungroup.Notify(w.wake)
				},
			}
			p.unhealthy = func(kind string, out probe.Result) {
				w.kubelet.event(p.pod, corev1.EventTypeWarning, "Unhealthy", "%s probe failed: %s", kind, out.Output)
			}
			p.errored = func(kind string, err error) {
				w.kubelet.event(p.pod, corev1.EventTypeWarning, "Unhealthy", "%s probe errored and has no result: %v", kind, err)
			}
			if len(s.IPs) > 0 {
				p.host = s.IPs[0]
			}
			probeCtx, cancel := context.WithCancel(ctx)
			w.probers[c.ID] = cancel
			w.background.Go(func() { p.run(probeCtx) })
		}
	}
	w.stopProbers(want)
	maps.DeleteFunc(w.preStops, func(id string, _ chan struct{}) bool {
		return !slices.ContainsFunc(w.observed.Containers, func(c podstate.Container) bool { return c.ID == id })
	})
	maps.DeleteFunc(w.observed.Sizes, func(id, _ string) bool {
		return !slices.ContainsFunc(w.observed.Containers, func(c podstate.Container) bool { return c.ID == id })
	})
	w.mu.Lock()
	for id := range w.results {
		if !slices.ContainsFunc(w.observed.Containers, func(c podstate.Container) bool { return c.ID == id }) {
			delete(w.results, id)
			delete(w.observed.Health, id)
		}
	}
	w.mu.Unlock()
}

func (w *worker) stopProbers(except map[string]bool) {
	for id, cancel := range w.probers {
		if !except[id] {
			cancel()
			delete(w.probers, id)
		}
	}
}
