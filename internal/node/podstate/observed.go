package podstate

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Observed is the known state of a pod on this node.
type Observed struct {
	Sandboxes  []Sandbox   // oldest first
	Containers []Container // of all sandboxes, by attempt; includes those that the runtime has forgotten

	// The state that the worker keeps in addition to the runtime's.
	Health   map[string]Health // by container id
	Sizes    map[string]string // by container ID: ResourcesHash of the resources applied since it started
	Crashes  map[string]Crash  // by container name
	Attempts map[string]uint32 // by container name: the next instance's number, after all were removed for a restart
	Retries  map[string]Retry  // by container name, or one of the steps below
	Volumes  bool              // prepared at least once since the kubelet started
	Stale    bool              // volumes have to be rendered again
	Reported bool              // the last status was written, or could not be
	TornDown bool              // the volumes and the cgroup of the ended pod are removed
	Freed    bool              // the ended pod's disk space was released
	Unheld   bool              // cleaning was tried, and no driver has a volume or a device of the pod any more
	Cleaned  bool              // nothing of the pod is left on the node
	Deleted  bool              // the API was told to forget the pod
}

// Names of steps in Observed.Retries that belong to the pod and not to a container. Container names can't hold a colon.
const (
	StepVolumes = "step:volumes"
	StepSandbox = "step:sandbox"
	StepStop    = "step:stop"
	StepClean   = "step:clean"
	StepDelete  = "step:delete"

	StepTearDown = "step:teardown"
)

// Sandbox is one sandbox of a pod.
type Sandbox struct {
	ID      string
	Attempt uint32
	Ready   bool
	Dead    bool // not ready, and not known to have been stopped: it may still hold addresses and host ports
	Created time.Time
	IPs     []string
}

// ContainerState is the state of a container in the runtime.
type ContainerState int

const (
	StateCreated ContainerState = iota
	StateRunning
	StateExited
	StateUnknown
)

// Container is one instance of a container.
type Container struct {
	ID, Sandbox, Name string
	Attempt           uint32
	State             ContainerState
	Hash              string // of the spec from which the container was created; empty if unknown
	Size              string // ResourcesHash of that spec; empty if unknown
	Image, ImageID    string
	Created           time.Time
	Started, Finished time.Time
	Exited            time.Time // Finished on the monotonic clock; zero if unknown
	ExitCode          int32
	Reason, Message   string
	Heard             bool // Message holds the container's termination message
	LogPath           string
	Lost              bool // the runtime no longer has it
	Interrupted       bool // StopPods terminated it
	Replaced          bool // the kubelet stopped it in order to start another instance
}

// Live reports whether a process of the container may exist.
func (c *Container) Live() bool { return c.State == StateRunning || c.State == StateUnknown }

// restartAt returns when an exited container has waited for delay.
func (c *Container) restartAt(delay time.Duration) time.Time {
	return cmp.Or(c.Exited, c.Finished).Add(delay)
}

// Health holds the probe results of one container.
type Health struct {
	Started  bool   // no startup probe, or it succeeded
	Ready    bool   // no readiness probe, or it succeeded last
	Failed   bool   // the liveness or startup probe gave up
	Message  string // why it failed
	Graceful *int64 // the failed probe's own grace period
}

// Crash remembers a container's restarts.
type Crash struct{ Delay time.Duration }

// Retry records that a step failed, and when it may be retried.
type Retry struct {
	Until           time.Time
	Delay           time.Duration
	Reason, Message string
}

// Current returns the sandbox that the pod's containers belong in: the newest, if it is ready.
func (o *Observed) Current() *Sandbox {
	if n := len(o.Sandboxes); n > 0 && o.Sandboxes[n-1].Ready {
		return &o.Sandboxes[n-1]
	}
	return nil
}

// Host returns the pod's address, for hooks.
func (o *Observed) Host() string {
	if n := len(o.Sandboxes); n > 0 && len(o.Sandboxes[n-1].IPs) > 0 {
		return o.Sandboxes[n-1].IPs[0]
	}
	return ""
}

// Latest returns the newest instance of a container in any sandbox.
func (o *Observed) Latest(name string) *Container {
	for i := range slices.Backward(o.Containers) {
		if o.Containers[i].Name == name {
			return &o.Containers[i]
		}
	}
	return nil
}

// in returns the newest instance of a container in one sandbox.
func (o *Observed) in(s *Sandbox, name string) *Container {
	if s == nil {
		return nil
	}
	for i := range slices.Backward(o.Containers) {
		if o.Containers[i].Name == name && o.Containers[i].Sandbox == s.ID {
			return &o.Containers[i]
		}
	}
	return nil
}

// Before returns the instance that preceded c.
func (o *Observed) Before(c *Container) *Container {
	found := false
	for i := range slices.Backward(o.Containers) {
		if o.Containers[i].Name != c.Name {
			continue
		}
		if found {
			return &o.Containers[i]
		}
		found = o.Containers[i].ID == c.ID
	}
	return nil
}

// HealthOf returns a container's health. Without a probe result, a container is healthy if it has no probes.
func (o *Observed) HealthOf(c *Container, spec *corev1.Container) Health {
	if h, ok := o.Health[c.ID]; ok {
		return h
	}
	return Health{Started: spec.StartupProbe == nil, Ready: spec.StartupProbe == nil && spec.ReadinessProbe == nil}
}

// initialized reports whether the init containers of the current sandbox have completed.
func (o *Observed) initialized(pod *corev1.Pod) bool {
	s := o.Current()
	for i := range pod.Spec.Containers {
		name := pod.Spec.Containers[i].Name
		created := (s != nil && o.in(s, name) != nil) || (s == nil && o.Latest(name) != nil)
		if created {
			return true
		}
	}
	return s != nil && len(o.unprepared(pod)) == 0
}

// unprepared returns the names of the init containers that have not completed in the current sandbox.
func (o *Observed) unprepared(pod *corev1.Pod) []string {
	s := o.Current()
	var out []string
	for i := range pod.Spec.InitContainers {
		spec := &pod.Spec.InitContainers[i]
		c := o.in(s, spec.Name)
		done := c != nil && c.State == StateExited && c.ExitCode == 0
		if Sidecar(spec) {
			done = c != nil && c.State == StateRunning && o.HealthOf(c, spec).Started
		}
		if !done {
			out = append(out, spec.Name)
		}
	}
	return out
}

// outcome reports whether the pod has finished, and its phase if so. Containers that still run, such as sidecars, are stopped then.
func (o *Observed) outcome(pod *corev1.Pod) (corev1.PodPhase, bool) {
	if o.restartsAll(pod) != nil {
		return "", false
	}
	if phase, ok := o.completed(pod); ok {
		return phase, true
	}
	if o.Current() == nil && RunsOnce(pod) && o.began(pod) {
		return corev1.PodFailed, true // a new sandbox would run the pod from its beginning
	}
	return "", false
}

// began reports whether a container or init container other than a sidecar has been started.
func (o *Observed) began(pod *corev1.Pod) bool {
	return slices.ContainsFunc(o.Containers, func(c Container) bool {
		spec := ContainerNamed(pod, c.Name)
		return c.State != StateCreated && spec != nil && !Sidecar(spec) && !IsEphemeral(pod, c.Name)
	})
}

// completed reports whether all containers have exited and none is to be restarted, or an init container has failed permanently.
func (o *Observed) completed(pod *corev1.Pod) (corev1.PodPhase, bool) {
	for i := range pod.Spec.InitContainers {
		spec := &pod.Spec.InitContainers[i]
		c := o.Latest(spec.Name)
		failed := c != nil && !Sidecar(spec) && c.State == StateExited && c.ExitCode != 0
		if failed && !RestartsContainer(pod, spec, c.ExitCode) {
			return corev1.PodFailed, true
		}
	}
	phase := corev1.PodSucceeded
	for i := range pod.Spec.Containers {
		c := o.Latest(pod.Spec.Containers[i].Name)
		if c == nil || c.State != StateExited || c.restarts(pod, &pod.Spec.Containers[i]) {
			return "", false
		}
		if c.ExitCode != 0 {
			phase = corev1.PodFailed
		}
	}
	return phase, len(pod.Spec.Containers) > 0
}

// The status of a container that disappeared from the runtime while it ran, as in Kubernetes.
const (
	ExitLost   = 137
	ReasonLost = "ContainerStatusUnknown"
)

// Vanish marks a container whose exit was never observed.
func (c *Container) Vanish(now time.Time) {
	c.State, c.ExitCode, c.Finished = StateExited, ExitLost, now
	c.Reason, c.Message = ReasonLost, "the container runtime no longer has a record of how the container exited"
}

// GiveUp marks a container in an unknown state as failed once it has been stopped, as Kubernetes does. The runtime may never report an
// exit, and one with code 0 may only be the response to SIGTERM.
func (o *Observed) GiveUp(id string, now time.Time) {
	if i := slices.IndexFunc(o.Containers, func(c Container) bool { return c.ID == id }); i >= 0 {
		o.Containers = slices.Clone(o.Containers) // readers of the worker's snapshot share the slice
		o.Containers[i].Vanish(now)
	}
}
