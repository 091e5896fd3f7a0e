package kubelet

import (
	"errors"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// HollowProcess describes how a container of a [HollowPod] behaves. The zero value starts immediately and runs until it
// is stopped.
type HollowProcess struct {
	StartTime time.Duration // time taken to pull the image and create the container
	PullError string        // if set, the image pull fails with this message
	RunError  string        // if set, the start fails with this message, as for a missing executable
	Exits     bool          // exit with Code once the container has run for After
	After     time.Duration
	Code      int32

	StopTime   time.Duration // time from SIGTERM to exit, limited by the grace period
	TermCode   int32         // exit code after SIGTERM
	IgnoreTerm bool          // ignore SIGTERM and run until killed

	Message string // termination message
}

// HollowPod simulates a pod on a simulated node. It runs the kubelet's own decision logic against a simulated container
// runtime, so the pod goes through the same statuses as under a real kubelet. It uses no goroutines, files or
// processes, so one simulation can hold tens of thousands of pods.
//
// Probes and lifecycle hooks succeed immediately, volumes are always available, and the node never runs out of
// resources. Where these matter, use a [Kubelet] with the fake runtime from package runtimetest.
//
// A HollowPod is not safe for concurrent use.
type HollowPod struct {
	cfg       HollowConfig
	machine   machine
	observed  observed
	processes map[string]*hollowProcess // by container id, those that live
	starting  *hollowStart              // one at a time, as in an agent
	failed    *failure
	deadline  time.Time
	graceFor  int64
	last      *corev1.PodStatus
	ids       int
}

// HollowConfig configures the addresses and container behavior of a [HollowPod].
type HollowConfig struct {
	HostIP, PodIP string

	// Process is called each time a container starts and returns its behavior. If Process is nil, every container
	// behaves as the zero HollowProcess.
	Process func(pod *corev1.Pod, container *corev1.Container, attempt int) HollowProcess
}

type hollowProcess struct {
	HollowProcess
	ends time.Time // zero: not by itself
	code int32     // then
	told time.Time // to end
}

type hollowStart struct {
	action  action
	until   time.Time
	process HollowProcess
}

// NewHollowPod returns a HollowPod that has not started any containers.
func NewHollowPod(cfg HollowConfig) *HollowPod {
	if cfg.Process == nil {
		cfg.Process = func(*corev1.Pod, *corev1.Container, int) HollowProcess { return HollowProcess{} }
	}
	return &HollowPod{
		cfg:     cfg,
		machine: machine{base: restartDelay, limit: restartDelayMax, reset: restartDelayReset, hash: hashOf},
		observed: observed{
			health: map[string]health{}, crashes: map[string]crash{}, attempts: map[string]uint32{}, retries: map[string]retry{}, sizes: map[string]string{},
		},
		processes: map[string]*hollowProcess{},
	}
}

// HollowStep is the result of [HollowPod.Live].
type HollowStep struct {
	Again   time.Time // when to call Live again if the Pod does not change first; zero means never
	Deleted bool      // cleanup is complete: write the status, then delete the Pod with grace period 0
}

// Live advances the simulation to now. The pod argument is the current API object, and ready specifies whether its
// running containers are ready.
func (h *HollowPod) Live(pod *corev1.Pod, ready bool, now time.Time) HollowStep {
	d := desired{pod: pod, failed: h.failed}
	if f := overdue(&d, now); f != nil {
		h.failed, d.failed = f, f
	}
	h.deadline, h.graceFor = killing(&d, h.deadline, h.graceFor, now)
	d.deadline = h.deadline
	var step HollowStep
	for {
		next := h.pass(&d, now)
		for i := range h.observed.containers {
			if c := &h.observed.containers[i]; c.live() {
				h.observed.health[c.id] = health{started: true, ready: ready}
			}
		}
		if !next.IsZero() && !next.After(now) {
			continue // it has ended as soon as it was started
		}
		if h.starting != nil {
			step.Again = earliest(next, h.starting.until)
			break
		}
		a := h.machine.next(&d, &h.observed, now)
		if a.verb == actWait {
			step.Again = earliest(next, a.until)
			break
		}
		if a.verb == actDelete {
			step.Deleted = true
			break
		}
		if !h.perform(&d, a, now) {
			step.Again = earliest(h.pass(&d, now), h.deadline)
			break
		}
	}
	previous := h.last
	if previous == nil {
		previous = &pod.Status
	}
	in := statusInput{desired: &d, observed: &h.observed, previous: previous, prefix: "hollow://", machine: &h.machine, simulated: true}
	if h.cfg.HostIP != "" {
		in.hostIPs = []string{h.cfg.HostIP}
	}
	status := in.status(now)
	h.last = &status
	if limit := pod.Spec.ActiveDeadlineSeconds; limit != nil && !d.over() {
		step.Again = earliest(step.Again, status.StartTime.Add(time.Duration(*limit)*time.Second))
	}
	return step
}

// WriteStatus merges the status that a kubelet would report into the pod's current API status. It preserves fields that
// other components own.
func (h *HollowPod) WriteStatus(into *corev1.PodStatus) {
	if h.last != nil {
		mergeStatus(into, h.last)
	}
}

// pass has happen what has happened by now, and says when the next process ends.
func (h *HollowPod) pass(d *desired, now time.Time) (next time.Time) {
	for i := range h.observed.containers {
		c := &h.observed.containers[i]
		p := h.processes[c.id]
		if p == nil || p.ends.IsZero() {
			continue
		}
		if p.ends.After(now) {
			next = earliest(next, p.ends)
			continue
		}
		c.state, c.exitCode, c.finished, c.message = stateExited, p.code, p.ends, p.Message
		delete(h.processes, c.id)
		delete(h.observed.health, c.id)
	}
	s := h.starting
	switch {
	case s == nil:
	case d.terminating() || d.over():
		h.starting = nil
	case !s.until.After(now):
		h.starting = nil
		next = earliest(next, h.started(s))
	}
	return next
}

// started is the end of a start, and says when the process ends by itself.
func (h *HollowPod) started(s *hollowStart) time.Time {
	name := s.action.container.Name
	if s.action.delay > 0 {
		h.observed.crashes[name] = crash{s.action.delay}
	}
	if s.process.PullError != "" {
		err := &stepError{reasonPull, errors.New(s.process.PullError)}
		h.observed.retries[name] = h.machine.retry(h.observed.retries[name], name, "Failed", err, s.until)
		return time.Time{}
	}
	c := container{
		id: h.newID(), sandbox: s.action.sandbox, name: name, attempt: s.action.attempt, state: stateRunning, hash: hashOf(s.action.container),
		image: s.action.container.Image, imageID: s.action.container.Image, created: s.until, started: s.until,
	}
	if s.process.RunError != "" {
		c.state, c.finished, c.exitCode, c.reason, c.message = stateExited, s.until, 128, "StartError", s.process.RunError
		h.observed.containers = append(h.observed.containers, c)
		err := &stepError{reasonRun, errors.New(s.process.RunError)}
		h.observed.retries[name] = h.machine.retry(h.observed.retries[name], name, "Failed", err, s.until)
		return time.Time{}
	}
	delete(h.observed.retries, name)
	p := &hollowProcess{HollowProcess: s.process}
	if p.Exits {
		p.ends, p.code = s.until.Add(p.After), p.Code
	}
	h.observed.containers = append(h.observed.containers, c)
	h.processes[c.id] = p
	return p.ends
}

func (h *HollowPod) newID() string {
	h.ids++
	return strconv.Itoa(h.ids)
}

// perform does a step as a runtime without trouble would. It is false when the step takes time.
func (h *HollowPod) perform(d *desired, a action, now time.Time) bool {
	o := &h.observed
	switch a.verb {
	case actVolumes:
		o.volumes, o.stale = true, false
	case actRunSandbox:
		ip := h.cfg.PodIP
		if d.pod.Spec.HostNetwork {
			ip = h.cfg.HostIP
		}
		o.sandboxes = append(o.sandboxes, sandbox{id: h.newID(), attempt: a.attempt, ready: true, created: now, ips: []string{ip}})
	case actStart:
		p := h.cfg.Process(d.pod, a.container, int(a.attempt))
		h.starting = &hollowStart{action: a, until: now.Add(p.StartTime), process: p}
	case actStop:
		return h.stop(a.stops, now)
	case actStopSandbox:
		for i := range o.sandboxes {
			o.sandboxes[i].ready = o.sandboxes[i].ready && !slices.Contains(a.ids, o.sandboxes[i].id)
		}
	case actRemove:
		if a.container != nil {
			o.crashes[a.container.Name] = crash{a.delay}
			for _, c := range o.containers {
				o.attempts[c.name] = c.attempt + 1
			}
		}
		o.containers = slices.DeleteFunc(o.containers, func(c container) bool { return slices.Contains(a.ids, c.id) })
	case actRemoveSandbox:
		o.sandboxes = slices.DeleteFunc(o.sandboxes, func(s sandbox) bool { return slices.Contains(a.ids, s.id) })
	case actResize:
		o.sizes[a.ids[0]] = resourcesHash(d.pod, a.container)
	case actReport:
		o.reported = true
	case actClean:
		o.cleaned = true
	case actTearDown:
		o.tornDown = true
	case actFree:
		o.freed = true
	}
	return true
}

// stop tells processes to end, and is true when all of them have.
func (h *HollowPod) stop(stops []stop, now time.Time) bool {
	all := true
	for _, s := range stops {
		p := h.processes[s.container.id]
		if p == nil {
			continue
		}
		if p.told.IsZero() {
			p.told = now
		}
		at, code := now.Add(s.grace), int32(137)
		if end := p.told.Add(p.StopTime); !p.IgnoreTerm && s.grace > 0 && !end.After(at) {
			at, code = end, p.TermCode
		}
		if p.ends.IsZero() || at.Before(p.ends) {
			p.ends, p.code = at, code
		}
		all = all && !p.ends.After(now)
	}
	return all
}
