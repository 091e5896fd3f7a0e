package podstate

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Verb is the type of an action.
type Verb int

const (
	ActWait          Verb = iota // until something changes, or until the action's time
	ActVolumes                   // prepare or refresh the pod's volumes
	ActRunSandbox                // create a sandbox
	ActStart                     // pull, create and start a container
	ActResize                    // change the resources of a running container
	ActStop                      // stop containers
	ActStopSandbox               // stop sandboxes
	ActRemove                    // remove exited containers
	ActRemoveSandbox             // remove a stopped sandbox without containers
	ActReport                    // write the last status before the pod is deleted
	ActClean                     // remove everything the pod has on the node
	ActFree                      // the same, for a pod that has ended and is still in the API
	ActTearDown                  // remove the volumes and the cgroup of a pod that has ended
	ActDelete                    // tell the API that the pod is gone
	ActDone                      // nothing is left: forget the pod
)

// Action is the one next step for a pod.
type Action struct {
	Verb      Verb
	Until     time.Time         // ActWait: when to check again; zero means never
	Attempt   uint32            // ActRunSandbox, ActStart
	Sandbox   string            // ActStart
	Container *corev1.Container // ActStart, ActResize; ActRemove: the container whose exit restarts all, if any
	Target    string            // ActStart: the container whose processes this one sees; may be empty
	Init      bool              // ActStart: it is an init container
	Stops     []Stop            // ActStop
	IDs       []string          // ActStopSandbox, ActRemove, ActRemoveSandbox, ActResize
	Delay     time.Duration     // with Container: its restart delay from now on
}

// Stop is one container to stop.
type Stop struct {
	Container Container
	Grace     time.Duration // from SIGTERM (or the preStop hook) to SIGKILL
	Reason    string        // for the event
	Message   string
	Replace   bool            // it must be restarted, whatever its exit code
	PodEnds   bool            // all containers of the pod are being stopped
	HookDone  <-chan struct{} // closed when the preStop hook has returned; nil if it has not been started
}

// Machine holds the parameters of Next.
type Machine struct {
	Base, Limit, Reset time.Duration // restart delays
	Hash               func(*corev1.Container) string
}

// Next decides the next step for a pod. It is pure: equal arguments give equal results.
func (m *Machine) Next(d *Desired, o *Observed, now time.Time) Action {
	if d.Terminating() {
		return m.terminate(d, o, now)
	}
	if _, ended := o.outcome(d.Pod); ended || d.Over() {
		return m.finish(d, o, now)
	}
	if c := o.restartsAll(d.Pod); c != nil {
		return m.restartAll(d, o, c, now)
	}
	if stops := m.strays(d, o); len(stops) > 0 {
		return gated(o, StepStop, now, Action{Verb: ActStop, Stops: stops})
	}
	s := o.Current()
	if s == nil {
		return m.sandbox(o, now)
	}
	a, ok := m.containers(d, o, s, now)
	if ok {
		return a
	}
	if ids := garbage(o, s); len(ids) > 0 {
		return gated(o, StepClean, now, Action{Verb: ActRemove, IDs: ids, Until: a.Until})
	}
	if ids := emptied(o, s); len(ids) > 0 {
		return gated(o, StepClean, now, Action{Verb: ActRemoveSandbox, IDs: ids, Until: a.Until})
	}
	if ids := slices.DeleteFunc(Standing(o), func(id string) bool { return id == s.ID }); len(ids) > 0 {
		if a = gated(o, StepStop, now, Action{Verb: ActStopSandbox, IDs: ids, Until: a.Until}); a.Verb != ActWait {
			return a
		}
	}
	if o.Stale {
		return gated(o, StepVolumes, now, Action{Verb: ActVolumes, Until: a.Until})
	}
	return a
}

// gated returns a, or a wait action if the step has failed recently.
func gated(o *Observed, step string, now time.Time, a Action) Action {
	if r := o.Retries[step]; r.Until.After(now) {
		return wait(Earliest(r.Until, a.Until))
	}
	a.Until = time.Time{}
	return a
}

func wait(until time.Time) Action { return Action{Verb: ActWait, Until: until} }

// Earliest returns the earlier of two times, where zero means never.
func Earliest(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// sandbox creates a sandbox for the pod. It first stops the old sandboxes and prepares the volumes.
func (m *Machine) sandbox(o *Observed, now time.Time) Action {
	var attempt uint32
	for _, s := range o.Sandboxes {
		attempt = max(attempt, s.Attempt+1)
	}
	if ids := Standing(o); len(ids) > 0 {
		return gated(o, StepStop, now, Action{Verb: ActStopSandbox, IDs: ids})
	}
	if !o.Volumes {
		return gated(o, StepVolumes, now, Action{Verb: ActVolumes})
	}
	return gated(o, StepSandbox, now, Action{Verb: ActRunSandbox, Attempt: attempt})
}

// strays returns the containers that should not run: those of a sandbox other than the current one, older instances of a container that has
// a newer one, and containers whose state the runtime cannot determine.
func (m *Machine) strays(d *Desired, o *Observed) []Stop {
	s := o.Current()
	var out []Stop
	for i := range o.Containers {
		c := &o.Containers[i]
		if !c.Live() {
			continue
		}
		var why string
		switch {
		case c.State == StateUnknown:
			why = "the runtime reports its state as unknown"
		case s == nil || c.Sandbox != s.ID || o.Latest(c.Name).ID != c.ID:
			why = "its sandbox has been replaced"
		default:
			continue
		}
		out = append(out, Stop{Container: *c, Grace: Grace(d.Pod), Reason: "Killing", Message: "Stopping container " + c.Name + ": " + why})
	}
	return out
}

// Grace returns the pod's termination grace period, which is at least a second.
func Grace(pod *corev1.Pod) time.Duration {
	if s := pod.Spec.TerminationGracePeriodSeconds; s != nil {
		return time.Duration(max(*s, 1)) * time.Second
	}
	return 30 * time.Second
}

// containers returns the next action for the containers in the sandbox. If there is nothing to do now, it returns a wait action and false.
func (m *Machine) containers(d *Desired, o *Observed, s *Sandbox, now time.Time) (Action, bool) {
	until := d.activeUntil()
	a, ok := m.ephemeral(d, o, s, now)
	if ok {
		return a, true
	}
	until = Earliest(until, a.Until)
	initialized := o.initialized(d.Pod)
	for i := range d.Pod.Spec.InitContainers {
		spec := &d.Pod.Spec.InitContainers[i]
		if initialized && !Sidecar(spec) {
			continue
		}
		a, ok, passed := m.one(d, o, s, spec, true, now)
		if ok {
			return a, true
		}
		until = Earliest(until, a.Until)
		if !passed && !initialized {
			return wait(until), false
		}
	}
	if !initialized {
		return wait(until), false
	}
	for i := range d.Pod.Spec.Containers {
		a, ok, _ := m.one(d, o, s, &d.Pod.Spec.Containers[i], false, now)
		if ok {
			return a, true
		}
		until = Earliest(until, a.Until)
	}
	return wait(until), false
}

// one returns the next action for one container and true. Otherwise it returns a wait action, false, and whether the containers after it
// may proceed.
func (m *Machine) one(d *Desired, o *Observed, s *Sandbox, spec *corev1.Container, init bool, now time.Time) (a Action, ok, passed bool) {
	c := o.in(s, spec.Name)
	again := init // a new sandbox runs the init containers again
	if c == nil && !again {
		c = o.Latest(spec.Name) // it exited in an earlier sandbox
	}
	start := Action{Verb: ActStart, Sandbox: s.ID, Container: spec, Init: init, Attempt: m.attempt(d, o, spec.Name)}
	switch {
	case c == nil:
		a = gated(o, spec.Name, now, start)
		return a, a.Verb != ActWait, false
	case c.State == StateCreated:
		// The kubelet that created it exited before starting it, or failed to. Its environment may be outdated, so it is re-created.
		a = gated(o, spec.Name, now, Action{Verb: ActRemove, IDs: []string{c.ID}})
		return a, a.Verb != ActWait, false
	case c.Live():
		h := o.HealthOf(c, spec)
		if st, unfit := m.unfit(d, c, spec, h); unfit && (!init || Sidecar(spec)) { // an init container finishes with its old image
			a = gated(o, StepStop, now, Action{Verb: ActStop, Stops: []Stop{st}})
			return a, a.Verb != ActWait, false
		}
		if a, ok := m.resize(d, o, c, spec, now); ok {
			return a, a.Verb != ActWait, false
		}
		return wait(time.Time{}), false, Sidecar(spec) && c.State == StateRunning && h.Started
	}
	if init && !Sidecar(spec) && c.ExitCode == 0 {
		return wait(time.Time{}), false, true
	}
	if !Sidecar(spec) && !c.restarts(d.Pod, spec) {
		return wait(time.Time{}), false, false
	}
	delay := m.delay(o, c)
	if until := c.restartAt(delay); delay > 0 && until.After(now) {
		return wait(until), false, false
	}
	start.Delay = min(max(2*delay, m.Base), m.Limit)
	a = gated(o, spec.Name, now, start)
	return a, a.Verb != ActWait, false
}

// delay returns how long an exited container waits for its restart. The first restart is immediate.
func (m *Machine) delay(o *Observed, c *Container) time.Duration {
	if !c.Started.IsZero() && c.Finished.Sub(c.Started) >= m.Reset {
		return 0
	}
	return o.Crashes[c.Name].Delay
}

// unfit reports whether a running container must be stopped, and why.
func (m *Machine) unfit(d *Desired, c *Container, spec *corev1.Container, h Health) (Stop, bool) {
	st := Stop{Container: *c, Grace: Grace(d.Pod), Reason: "Killing"}
	switch {
	case c.Hash != "" && c.Hash != m.Hash(spec):
		st.Message, st.Replace = fmt.Sprintf("Container %s definition changed", c.Name), true
	case h.Failed:
		if h.Graceful != nil {
			st.Grace = time.Duration(max(*h.Graceful, 1)) * time.Second
		}
		st.Message, st.Replace = fmt.Sprintf("Container %s %s", c.Name, h.Message), restartPolicyOf(d.Pod, spec) != corev1.RestartPolicyNever
	default:
		return Stop{}, false
	}
	if st.Replace {
		st.Message += ", will be restarted"
	}
	return st, true
}

// attempt returns the number of a container's next instance. It uses the API's count if the runtime has forgotten the container.
func (m *Machine) attempt(d *Desired, o *Observed, name string) uint32 {
	if c := o.Latest(name); c != nil {
		return c.Attempt + 1
	}
	next := o.Attempts[name]
	if st := StatusOf(&d.Pod.Status, name); st != nil && hasStarted(st) {
		next = max(next, uint32(st.RestartCount)+1)
	}
	return next
}

func hasStarted(st *corev1.ContainerStatus) bool {
	return (st.ContainerID != "" && st.State.Waiting == nil) || st.LastTerminationState.Terminated != nil
}

// garbage returns the containers that are no longer needed: those that were created in an earlier sandbox and never started, and exited
// ones older than the last two with their name, which are kept for "logs --previous".
func garbage(o *Observed, s *Sandbox) []string {
	seen := map[string]int{}
	var out []string
	for i := range slices.Backward(o.Containers) {
		c := &o.Containers[i]
		seen[c.Name]++
		neverStarts := c.State == StateCreated && c.Sandbox != s.ID
		if (seen[c.Name] > 2 && !c.Live()) || neverStarts {
			out = append(out, c.ID)
		}
	}
	return out
}

// emptied returns the stopped sandboxes that no longer hold a container.
func emptied(o *Observed, s *Sandbox) []string {
	var out []string
	for _, old := range o.Sandboxes {
		used := slices.ContainsFunc(o.Containers, func(c Container) bool { return c.Sandbox == old.ID })
		if old.ID != s.ID && !used {
			out = append(out, old.ID)
		}
	}
	return out
}

// finish winds down a pod that has ended permanently. It stops the containers that still run (sidecars, or all if the pod was given up) and
// then the sandbox, and then removes the volumes and the cgroup. Containers stay for their logs until the pod is deleted.
func (m *Machine) finish(d *Desired, o *Observed, now time.Time) Action {
	limit := Grace(d.Pod)
	if d.Evicted != nil {
		limit = min(limit, d.Evicted.Grace)
	}
	if d.Shutdown {
		limit = min(limit, max(d.Deadline.Sub(now), 0))
	}
	if stops := m.remaining(d, o, limit); len(stops) > 0 {
		return gated(o, StepStop, now, Action{Verb: ActStop, Stops: stops})
	}
	if ids := Standing(o); len(ids) > 0 {
		return gated(o, StepStop, now, Action{Verb: ActStopSandbox, IDs: ids})
	}
	if d.Released && !o.Freed {
		return gated(o, StepClean, now, Action{Verb: ActFree})
	}
	// A pod that a shutdown has failed starts again after the reboot unless the API has recorded the failure, and needs its volumes then.
	if !o.TornDown && (!d.Shutdown || Terminal(&d.Pod.Status)) {
		return gated(o, StepTearDown, now, Action{Verb: ActTearDown})
	}
	return wait(time.Time{})
}

// terminate stops the containers within the remaining grace period, stops the sandboxes, reports the last status, removes everything on the
// node, and finally deletes the API object.
func (m *Machine) terminate(d *Desired, o *Observed, now time.Time) Action {
	if stops := m.remaining(d, o, max(d.Deadline.Sub(now), 0)); len(stops) > 0 {
		return gated(o, StepStop, now, Action{Verb: ActStop, Stops: stops})
	}
	if ids := Standing(o); len(ids) > 0 {
		return gated(o, StepStop, now, Action{Verb: ActStopSandbox, IDs: ids})
	}
	if !d.Gone && d.Pod.DeletionTimestamp == nil {
		return wait(time.Time{}) // halted: the API's pod stays, and starts again with the next kubelet
	}
	if !d.Gone && !o.Reported {
		return Action{Verb: ActReport}
	}
	// Once the object is gone, its volumes may be deleted and its devices reallocated. Other leftovers need not keep it.
	deletesFirst := o.Unheld && !d.Gone && !o.Deleted
	if !o.Cleaned && !deletesFirst {
		return gated(o, StepClean, now, Action{Verb: ActClean})
	}
	if !d.Gone && !o.Deleted {
		return gated(o, StepDelete, now, Action{Verb: ActDelete})
	}
	if d.Gone && o.Cleaned {
		return Action{Verb: ActDone}
	}
	return wait(time.Time{})
}

// remaining returns the containers to stop now: first the regular containers together, then the sidecars from last to first, and then
// anything else that runs under the pod's name. Once the grace period is over, the order no longer holds.
func (m *Machine) remaining(d *Desired, o *Observed, grace time.Duration) []Stop {
	stopOf := func(c *Container) Stop {
		return Stop{Container: *c, Grace: grace, Reason: "Killing", Message: "Stopping container " + c.Name, PodEnds: true}
	}
	sidecars := map[string]bool{}
	for i := range d.Pod.Spec.InitContainers {
		if Sidecar(&d.Pod.Spec.InitContainers[i]) {
			sidecars[d.Pod.Spec.InitContainers[i].Name] = true
		}
	}
	var out []Stop
	for i := range o.Containers {
		if c := &o.Containers[i]; c.Live() && (!sidecars[c.Name] || grace == 0) {
			out = append(out, stopOf(c))
		}
	}
	if len(out) > 0 {
		return out
	}
	for i := range slices.Backward(d.Pod.Spec.InitContainers) {
		for j := range o.Containers {
			if c := &o.Containers[j]; c.Live() && c.Name == d.Pod.Spec.InitContainers[i].Name {
				out = append(out, stopOf(c))
			}
		}
		if len(out) > 0 {
			return out
		}
	}
	return nil
}

// Standing returns the sandboxes that are not stopped.
func Standing(o *Observed) []string {
	var out []string
	for _, s := range o.Sandboxes {
		if s.Ready || s.Dead {
			out = append(out, s.ID)
		}
	}
	return out
}

// StatusOf finds a container's status in a pod's status.
func StatusOf(st *corev1.PodStatus, name string) *corev1.ContainerStatus {
	for _, list := range [][]corev1.ContainerStatus{st.ContainerStatuses, st.InitContainerStatuses, st.EphemeralContainerStatuses} {
		for i := range list {
			if list[i].Name == name {
				return &list[i]
			}
		}
	}
	return nil
}
