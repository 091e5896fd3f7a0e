package podstate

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

// HollowPod carries out the actions of a [Machine] with simulated containers, so the pod goes through the same statuses as under a
// kubelet. Probes and hooks succeed immediately, and volumes are always available. It is not safe for concurrent use.
type HollowPod struct {
	cfg       HollowConfig
	machine   Machine
	observed  Observed
	processes map[string]*hollowProcess // the live processes, by container ID
	starting  *hollowStart              // one at a time, as in the kubelet
	failed    *Failure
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
	ends time.Time // when it exits; zero if it does not exit by itself
	code int32     // its exit code
	told time.Time // when it was told to stop
}

type hollowStart struct {
	action  Action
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
		machine: Machine{Base: RestartDelay, Limit: RestartDelayMax, Reset: RestartDelayReset, Hash: HashOf},
		observed: Observed{
			Health: map[string]Health{}, Crashes: map[string]Crash{}, Attempts: map[string]uint32{}, Retries: map[string]Retry{}, Sizes: map[string]string{},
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
	d := Desired{Pod: pod, Failed: h.failed}
	if f := Overdue(&d, now); f != nil {
		h.failed, d.Failed = f, f
	}
	h.deadline, h.graceFor = Killing(&d, h.deadline, h.graceFor, now)
	d.Deadline = h.deadline
	var step HollowStep
	for {
		next := h.pass(&d, now)
		for i := range h.observed.Containers {
			if c := &h.observed.Containers[i]; c.Live() {
				h.observed.Health[c.ID] = Health{Started: true, Ready: ready}
			}
		}
		if !next.IsZero() && !next.After(now) {
			continue // it exited as soon as it was started
		}
		if h.starting != nil {
			step.Again = Earliest(next, h.starting.until)
			break
		}
		a := h.machine.Next(&d, &h.observed, now)
		if a.Verb == ActWait {
			step.Again = Earliest(next, a.Until)
			break
		}
		if a.Verb == ActDelete {
			step.Deleted = true
			break
		}
		if !h.perform(&d, a, now) {
			step.Again = Earliest(h.pass(&d, now), h.deadline)
			break
		}
	}
	previous := h.last
	if previous == nil {
		previous = &pod.Status
	}
	in := StatusInput{Desired: &d, Observed: &h.observed, Previous: previous, Prefix: "hollow://", Machine: &h.machine, simulated: true}
	if h.cfg.HostIP != "" {
		in.HostIPs = []string{h.cfg.HostIP}
	}
	status := in.Status(now)
	h.last = &status
	if limit := pod.Spec.ActiveDeadlineSeconds; limit != nil && !d.Over() {
		step.Again = Earliest(step.Again, status.StartTime.Add(time.Duration(*limit)*time.Second))
	}
	return step
}

// WriteStatus merges the status that a kubelet would report into the pod's current API status. It preserves fields that
// other components own.
func (h *HollowPod) WriteStatus(into *corev1.PodStatus) {
	if h.last != nil {
		MergeStatus(into, h.last)
	}
}

// pass applies the events that are due by now, and returns when the next process exits.
func (h *HollowPod) pass(d *Desired, now time.Time) (next time.Time) {
	for i := range h.observed.Containers {
		c := &h.observed.Containers[i]
		p := h.processes[c.ID]
		if p == nil || p.ends.IsZero() {
			continue
		}
		if p.ends.After(now) {
			next = Earliest(next, p.ends)
			continue
		}
		c.State, c.ExitCode, c.Finished, c.Message = StateExited, p.code, p.ends, p.Message
		delete(h.processes, c.ID)
		delete(h.observed.Health, c.ID)
	}
	s := h.starting
	switch {
	case s == nil:
	case d.Terminating() || d.Over():
		h.starting = nil
	case !s.until.After(now):
		h.starting = nil
		next = Earliest(next, h.started(s))
	}
	return next
}

// started completes a start, and returns when the process exits by itself.
func (h *HollowPod) started(s *hollowStart) time.Time {
	name := s.action.Container.Name
	if s.action.Delay > 0 {
		h.observed.Crashes[name] = Crash{s.action.Delay}
	}
	if s.process.PullError != "" {
		err := &StepError{ReasonPull, errors.New(s.process.PullError)}
		h.observed.Retries[name] = h.machine.Retry(h.observed.Retries[name], name, "Failed", err, s.until)
		return time.Time{}
	}
	c := Container{
		ID: h.newID(), Sandbox: s.action.Sandbox, Name: name, Attempt: s.action.Attempt, State: StateRunning, Hash: HashOf(s.action.Container),
		Image: s.action.Container.Image, ImageID: s.action.Container.Image, Created: s.until, Started: s.until,
	}
	if s.process.RunError != "" {
		c.State, c.Finished, c.ExitCode, c.Reason, c.Message = StateExited, s.until, 128, "StartError", s.process.RunError
		h.observed.Containers = append(h.observed.Containers, c)
		err := &StepError{ReasonRun, errors.New(s.process.RunError)}
		h.observed.Retries[name] = h.machine.Retry(h.observed.Retries[name], name, "Failed", err, s.until)
		return time.Time{}
	}
	delete(h.observed.Retries, name)
	p := &hollowProcess{HollowProcess: s.process}
	if p.Exits {
		p.ends, p.code = s.until.Add(p.After), p.Code
	}
	h.observed.Containers = append(h.observed.Containers, c)
	h.processes[c.ID] = p
	return p.ends
}

func (h *HollowPod) newID() string {
	h.ids++
	return strconv.Itoa(h.ids)
}

// perform carries out a step as a healthy runtime would. It returns false if the step takes time.
func (h *HollowPod) perform(d *Desired, a Action, now time.Time) bool {
	o := &h.observed
	switch a.Verb {
	case ActVolumes:
		o.Volumes, o.Stale = true, false
	case ActRunSandbox:
		ip := h.cfg.PodIP
		if d.Pod.Spec.HostNetwork {
			ip = h.cfg.HostIP
		}
		o.Sandboxes = append(o.Sandboxes, Sandbox{ID: h.newID(), Attempt: a.Attempt, Ready: true, Created: now, IPs: []string{ip}})
	case ActStart:
		p := h.cfg.Process(d.Pod, a.Container, int(a.Attempt))
		h.starting = &hollowStart{action: a, until: now.Add(p.StartTime), process: p}
	case ActStop:
		return h.stop(a.Stops, now)
	case ActStopSandbox:
		for i := range o.Sandboxes {
			o.Sandboxes[i].Ready = o.Sandboxes[i].Ready && !slices.Contains(a.IDs, o.Sandboxes[i].ID)
		}
	case ActRemove:
		if a.Container != nil {
			o.Crashes[a.Container.Name] = Crash{a.Delay}
			for _, c := range o.Containers {
				o.Attempts[c.Name] = c.Attempt + 1
			}
		}
		o.Containers = slices.DeleteFunc(o.Containers, func(c Container) bool { return slices.Contains(a.IDs, c.ID) })
	case ActRemoveSandbox:
		o.Sandboxes = slices.DeleteFunc(o.Sandboxes, func(s Sandbox) bool { return slices.Contains(a.IDs, s.ID) })
	case ActResize:
		o.Sizes[a.IDs[0]] = ResourcesHash(d.Pod, a.Container)
	case ActReport:
		o.Reported = true
	case ActClean:
		o.Cleaned = true
	case ActTearDown:
		o.TornDown = true
	case ActFree:
		o.Freed = true
	}
	return true
}

// stop tells processes to exit, and reports whether all of them have.
func (h *HollowPod) stop(stops []Stop, now time.Time) bool {
	all := true
	for _, s := range stops {
		p := h.processes[s.Container.ID]
		if p == nil {
			continue
		}
		if p.told.IsZero() {
			p.told = now
		}
		at, code := now.Add(s.Grace), int32(137)
		if end := p.told.Add(p.StopTime); !p.IgnoreTerm && s.Grace > 0 && !end.After(at) {
			at, code = end, p.TermCode
		}
		if p.ends.IsZero() || at.Before(p.ends) {
			p.ends, p.code = at, code
		}
		all = all && !p.ends.After(now)
	}
	return all
}
