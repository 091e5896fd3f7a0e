package explore

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// unreadyLimit is how long a fault keeps pods unready, in multiples of Config.Quiet.
const unreadyLimit = 3

// podSet selects which of the controller's pods fail their readiness probes.
type podSet int

const (
	noPods  podSet = iota
	newPods        // those that have not been ready yet
	allPods
)

// heldPod is a pod that its kubelet considers ready.
type heldPod struct {
	id
	since metav1.Time
}

func isReady(obj kind.Instance) bool {
	pod, ok := obj.(*corev1.Pod)
	return ok && pod.DeletionTimestamp == nil && slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}

func setReady(pod *corev1.Pod, ready bool, since metav1.Time) {
	status, reason := corev1.ConditionFalse, "ContainersNotReady"
	if ready {
		status, reason = corev1.ConditionTrue, ""
	}
	for i := range pod.Status.Conditions {
		if c := &pod.Status.Conditions[i]; c.Type == corev1.PodReady || c.Type == corev1.ContainersReady {
			c.Status, c.Reason, c.Message, c.LastTransitionTime = status, reason, "", since
		}
	}
	for i := range pod.Status.ContainerStatuses {
		pod.Status.ContainerStatuses[i].Ready = ready
	}
}

// lineage returns the UIDs of an object and of its direct and indirect owners. The caller holds mu, or the run has ended.
func (r *Run) lineage(uid string) []string {
	var out []string
	for ; r.births[uid] != nil && !slices.Contains(out, uid); uid = r.births[uid].owner {
		out = append(out, uid)
	}
	return out
}

// isServer reports whether an object is a pod that the process has caused, other than through a Job.
func (r *Run) isServer(uid string) bool {
	caused := false
	for _, ancestor := range r.lineage(uid) {
		if r.births[ancestor].kind == "Job" {
			return false
		}
		caused = caused || r.creator(ancestor) == byProcess
	}
	return caused && r.births[uid].kind == "Pod"
}

// readyPods returns the servers of a snapshot that are ready.
func (r *Run) readyPods(s *snapshot) []*object {
	return slices.DeleteFunc(slices.Clone(s.objects), func(o *object) bool { return !isReady(o.api) || !r.isServer(o.uid) })
}

// podFaults lists the faults of the pods that a kubelet has made ready in step i.
func (r *Run) podFaults(i int) []fault {
	s := r.steps[i]
	started := slices.DeleteFunc(r.readyPods(s.rest), func(o *object) bool {
		return !slices.ContainsFunc(s.writes, func(w *write) bool { return w.uid == o.uid && w.actor == byCluster && isReady(w.new) })
	})
	out := append(r.terminationFaults(i, started), r.nodeFaults(i, started)...)
	if i == 0 || len(started) == 0 {
		return out
	}
	out = append(out, fault{class: podSlow, step: i, last: i}, fault{class: podUnready, step: i, last: i})
	owners := map[string]bool{}
	for _, o := range started {
		if b := r.births[o.uid]; b.actor == byCluster && !owners[b.owner] { // deleteOwned covers the controller's own pods
			owners[b.owner] = true
			out = append(out, fault{podReplaced, i, i, r.nameOf(o.id)})
		}
	}
	return out
}

// holdPod keeps a kubelet from reporting a pod as ready. The caller holds mu.
func (r *Run) holdPod(req *admission.Request) {
	if r.unready == noPods || !isReadinessReport(req) {
		return
	}
	uid := string(req.Old.GetUID())
	if (r.unready == newPods && isReady(req.Old)) || !r.isServer(uid) {
		return
	}
	if _, ok := r.held[uid]; !ok {
		r.held[uid] = heldPod{r.births[uid].id, metav1.Now().Rfc3339Copy()}
	}
	setReady(req.Object.(*corev1.Pod), false, r.held[uid].since)
}

func isReadinessReport(req *admission.Request) bool {
	return req.Subresource == "status" && isReady(req.Object) && actorOf(req.User) == byCluster
}

// releasePods lets the held pods become ready. The caller holds mu.
func (r *Run) releasePods() {
	held := r.held
	r.unready, r.held = noPods, map[string]heldPod{}
	go r.writeReadiness(held, true)
}

func (r *Run) writeReadiness(pods map[string]heldPod, ready bool) {
	for _, uid := range slices.Sorted(maps.Keys(pods)) {
		// The pod may be gone by now.
		_ = r.intrude(kind.Pod.Kind(), pods[uid].id, "status", func(obj kind.Instance) {
			if pod := obj.(*corev1.Pod); string(pod.UID) == uid && pod.Status.Phase == corev1.PodRunning {
				setReady(pod, ready, metav1.Now().Rfc3339Copy())
			}
		})
	}
}

// failPods makes all servers unready for a while, and ends the run if their owner's status never shows it. It reports whether
// there were any.
func (r *Run) failPods(s *snapshot) bool {
	r.mu.Lock()
	for _, o := range r.readyPods(s) {
		r.held[o.uid] = heldPod{o.id, metav1.Now().Rfc3339Copy()}
	}
	pods := maps.Clone(r.held)
	r.mu.Unlock()
	r.writeReadiness(pods, false)
	r.failIfLasting(r.falseReadiness)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lift()
	return len(pods) > 0
}

// failIfLasting waits, and ends the run if check still finds problems when they have had time to heal. It holds mu while it calls check.
func (r *Run) failIfLasting(check func(*snapshot) []problem) {
	var problems []problem
	for waited := 0; waited == 0 || (len(problems) > 0 && waited < graceLimit); waited += unreadyLimit {
		r.sleep(unreadyLimit * r.cfg.Quiet)
		r.drain()
		now := r.snapshot()
		r.mu.Lock()
		problems = check(now)
		r.mu.Unlock()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(problems) > 0 {
		r.fail(problems...)
	}
}

// falseReadiness finds objects of the test that claim to be ready while their pods are held. The caller holds mu.
func (r *Run) falseReadiness(s *snapshot) []problem {
	owners := map[string]bool{}
	for uid := range r.held {
		for _, owner := range r.lineage(uid) {
			owners[owner] = r.creator(owner) == byTest
		}
	}
	var out []problem
	for _, o := range s.objects {
		if !owners[o.uid] {
			continue
		}
		if claim := r.statusOf(o.apiKind, o.api).readinessClaim(); claim != "" {
			const text = "%s, although none of its pods has been ready for %v"
			out = append(out, found(checkReadiness, r.nameOf(o.id), text, claim, graceLimit*r.cfg.Quiet))
		}
	}
	return r.reportable(out)
}

// replacePod deletes a pod, which its workload controller then replaces. It reports whether that was possible.
func (r *Run) replacePod(name string, s *snapshot) bool {
	r.mu.Lock()
	pods := slices.DeleteFunc(r.readyPods(s), func(o *object) bool { return r.nameOf(o.id) != name })
	r.mu.Unlock()
	return len(pods) > 0 && client.For(r.clientFor(authn.System(intruder)), kind.Pod).Delete(r.ctx, pods[0].namespace, pods[0].name) == nil
}

// lastPodDeletion returns the write with which the process has deleted the last ready server in step i, or nil.
func (r *Run) lastPodDeletion(i int) *write {
	ready := map[string]bool{}
	for j, s := range r.steps[:i+1] {
		for _, w := range s.writes {
			deletedByProcess := w.actor == byProcess && w.verb == client.Delete
			isLastReady := ready[w.uid] && len(ready) == 1
			switch {
			case isReady(w.new) && r.isServer(w.uid):
				ready[w.uid] = true
			case isLastReady && j == i && deletedByProcess:
				return w
			default:
				delete(ready, w.uid)
			}
		}
	}
	return nil
}
