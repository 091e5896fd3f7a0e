package kubelet

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// desired is what is wanted of a pod: the API's object and what this agent decided about it.
type desired struct {
	pod      *corev1.Pod // read-only; for a pod known from the runtime alone, what its labels tell
	gone     bool        // the API has no such pod (any more)
	halt     bool        // the agent stops all pods (StopPods); the API still wants it
	deadline time.Time   // when a terminating pod's containers are killed; zero while it isn't terminating
	started  time.Time   // the pod's start on the monotonic clock; zero if unknown
	failed   *failure    // this agent refused or gave up the pod
	evicted  *eviction   // it was given up for its resources
	shutdown bool        // it failed because the machine shuts down, and ends by deadline
	released bool        // the disk that it holds is needed once it has ended

	resizePending *failure                           // why pod has other resources than the API's object
	devices       map[string][]corev1.ResourceStatus // of device plugins, by container
}

// failure is why a pod failed as a whole.
type failure struct{ reason, message string }

func (d *desired) terminating() bool {
	return d.gone || d.halt || d.pod.DeletionTimestamp != nil
}

// activeUntil is when the pod's activeDeadlineSeconds are over; zero means never.
func (d *desired) activeUntil() time.Time {
	limit, start := d.pod.Spec.ActiveDeadlineSeconds, d.started
	if start.IsZero() && d.pod.Status.StartTime != nil {
		start = d.pod.Status.StartTime.Time
	}
	if limit == nil || start.IsZero() {
		return time.Time{}
	}
	return start.Add(time.Duration(*limit) * time.Second)
}

// over tells whether the pod was found to have ended for good earlier.
func (d *desired) over() bool {
	return d.failed != nil || d.pod.Status.Phase == corev1.PodSucceeded || d.pod.Status.Phase == corev1.PodFailed
}

// sidecar tells whether an init container keeps running beside the containers (KEP-753).
func sidecar(c *corev1.Container) bool {
	return c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways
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

// observed is what is known about a pod on this node.
type observed struct {
	sandboxes  []sandbox   // oldest first
	containers []container // of all sandboxes, by attempt; includes those that the runtime has forgotten

	// What the worker remembers beside the runtime.
	health   map[string]health // by container id
	sizes    map[string]string // by container id: resourcesHash of what it was given since it started
	crashes  map[string]crash  // by container name
	attempts map[string]uint32 // by container name: the number of the next instance, when all were removed to start anew
	retries  map[string]retry  // by container name, or one of the steps below
	volumes  bool              // prepared at least once since the agent started
	stale    bool              // volumes have to be rendered again
	reported bool              // the last status was written, or could not be
	tornDown bool              // the volumes and the cgroup of the ended pod are removed
	freed    bool              // the disk that the ended pod held was given back
	unheld   bool              // cleaning was tried, and no driver has a volume or a device of the pod any more
	cleaned  bool              // nothing of the pod is left on the node
	deleted  bool              // the API was told to forget the pod
}

// Names of steps in observed.retries that belong to the pod and not to a container. Container names can't hold a colon.
const (
	stepVolumes = "step:volumes"
	stepSandbox = "step:sandbox"
	stepStop    = "step:stop"
	stepClean   = "step:clean"
	stepDelete  = "step:delete"

	stepTearDown = "step:teardown"
)

type sandbox struct {
	id      string
	attempt uint32
	ready   bool
	dead    bool // not ready, and not known to have been stopped: it may still hold addresses and host ports
	created time.Time
	ips     []string
}

type containerState int

const (
	stateCreated containerState = iota
	stateRunning
	stateExited
	stateUnknown
)

type container struct {
	id, sandbox, name string
	attempt           uint32
	state             containerState
	hash              string // of what the container was created from; empty when unknown
	size              string // resourcesHash of that; empty when unknown
	image, imageID    string
	created           time.Time
	started, finished time.Time
	exited            time.Time // finished on the monotonic clock; zero if unknown
	exitCode          int32
	reason, message   string
	heard             bool // message has what the container has left
	logPath           string
	lost              bool // the runtime no longer has it
	interrupted       bool // StopPods terminated it
	replaced          bool // the kubelet stopped it in order to start another instance
}

// live tells whether a process of the container may exist.
func (c *container) live() bool { return c.state == stateRunning || c.state == stateUnknown }

// restartAt is when a container that exited has waited for delay.
func (c *container) restartAt(delay time.Duration) time.Time {
	return cmp.Or(c.exited, c.finished).Add(delay)
}

// health is what probes found about one container.
type health struct {
	started  bool   // no startup probe, or it succeeded
	ready    bool   // no readiness probe, or it succeeded last
	failed   bool   // the liveness or startup probe gave up
	message  string // why it failed
	graceful *int64 // the failed probe's own grace period
}

// crash remembers a container's restarts.
type crash struct{ delay time.Duration }

// retry says that a step failed, and when it may be tried again.
type retry struct {
	until           time.Time
	delay           time.Duration
	reason, message string
}

// current is the sandbox that the pod's containers belong into: the newest, if it is ready.
func (o *observed) current() *sandbox {
	if n := len(o.sandboxes); n > 0 && o.sandboxes[n-1].ready {
		return &o.sandboxes[n-1]
	}
	return nil
}

// host is the pod's address, for hooks.
func (o *observed) host() string {
	if n := len(o.sandboxes); n > 0 && len(o.sandboxes[n-1].ips) > 0 {
		return o.sandboxes[n-1].ips[0]
	}
	return ""
}

// latest is the newest instance of a container in any sandbox.
func (o *observed) latest(name string) *container {
	for i := range slices.Backward(o.containers) {
		if o.containers[i].name == name {
			return &o.containers[i]
		}
	}
	return nil
}

// in is the newest instance of a container in one sandbox.
func (o *observed) in(s *sandbox, name string) *container {
	if s == nil {
		return nil
	}
	for i := range slices.Backward(o.containers) {
		if o.containers[i].name == name && o.containers[i].sandbox == s.id {
			return &o.containers[i]
		}
	}
	return nil
}

// before is the instance that preceded c.
func (o *observed) before(c *container) *container {
	found := false
	for i := range slices.Backward(o.containers) {
		if o.containers[i].name != c.name {
			continue
		}
		if found {
			return &o.containers[i]
		}
		found = o.containers[i].id == c.id
	}
	return nil
}

// healthOf gives a container's health; without a verdict of its probes it is healthy when it has none.
func (o *observed) healthOf(c *container, spec *corev1.Container) health {
	if h, ok := o.health[c.id]; ok {
		return h
	}
	return health{started: spec.StartupProbe == nil, ready: spec.StartupProbe == nil && spec.ReadinessProbe == nil}
}

// initialized tells whether the init containers of the current sandbox have done their work.
func (o *observed) initialized(pod *corev1.Pod) bool {
	s := o.current()
	for i := range pod.Spec.Containers {
		name := pod.Spec.Containers[i].Name
		if s != nil && o.in(s, name) != nil || s == nil && o.latest(name) != nil {
			return true
		}
	}
	return s != nil && len(o.unprepared(pod)) == 0
}

// unprepared names the init containers that have not done their work in the current sandbox.
func (o *observed) unprepared(pod *corev1.Pod) []string {
	s := o.current()
	var out []string
	for i := range pod.Spec.InitContainers {
		spec := &pod.Spec.InitContainers[i]
		c := o.in(s, spec.Name)
		done := c != nil && c.state == stateExited && c.exitCode == 0
		if sidecar(spec) {
			done = c != nil && c.state == stateRunning && o.healthOf(c, spec).started
		}
		if !done {
			out = append(out, spec.Name)
		}
	}
	return out
}

// outcome reports whether the pod has finished, and its phase if so. Containers that still run, such as sidecars, are stopped then.
func (o *observed) outcome(pod *corev1.Pod) (corev1.PodPhase, bool) {
	if o.restartsAll(pod) != nil {
		return "", false
	}
	if phase, ok := o.completed(pod); ok {
		return phase, true
	}
	if o.current() == nil && runsOnce(pod) && o.began(pod) {
		return corev1.PodFailed, true // a new sandbox would run the pod from its beginning
	}
	return "", false
}

// began reports whether a container or init container other than a sidecar has been started.
func (o *observed) began(pod *corev1.Pod) bool {
	return slices.ContainsFunc(o.containers, func(c container) bool {
		spec := containerNamed(pod, c.name)
		return c.state != stateCreated && spec != nil && !sidecar(spec) && !isEphemeral(pod, c.name)
	})
}

// completed reports whether all containers have exited and none is to be restarted, or an init container has failed permanently.
func (o *observed) completed(pod *corev1.Pod) (corev1.PodPhase, bool) {
	for i := range pod.Spec.InitContainers {
		spec := &pod.Spec.InitContainers[i]
		c := o.latest(spec.Name)
		if c != nil && !sidecar(spec) && c.state == stateExited && c.exitCode != 0 && !restartsContainer(pod, spec, c.exitCode) {
			return corev1.PodFailed, true
		}
	}
	phase := corev1.PodSucceeded
	for i := range pod.Spec.Containers {
		c := o.latest(pod.Spec.Containers[i].Name)
		if c == nil || c.state != stateExited || c.restarts(pod, &pod.Spec.Containers[i]) {
			return "", false
		}
		if c.exitCode != 0 {
			phase = corev1.PodFailed
		}
	}
	return phase, len(pod.Spec.Containers) > 0
}
