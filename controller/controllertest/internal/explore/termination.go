package explore

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// MayStop reports whether the containers of a pod that is being deleted may stop now.
func (r *Run) MayStop(pod *corev1.Pod) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.hold == nil || r.hold.class != podTerminating || !r.isServer(string(pod.UID))
}

// terminationFaults lists the faults that keep pods terminating: those that are deleted in step i anyway, or one that has started in it.
func (r *Run) terminationFaults(i int, started []*object) []fault {
	if r.script == nil || i == 0 {
		return nil
	}
	var out []fault
	if slices.ContainsFunc(r.steps[i].writes, func(w *write) bool { return w.verb == client.Delete && r.isServer(w.uid) }) {
		out = append(out, fault{class: podTerminating, step: i, last: i})
	}
	if len(started) > 0 {
		out = append(out, fault{class: podTerminating, step: i, last: i, target: r.nameOf(started[0].id)})
	}
	return out
}

// terminatePod deletes a pod in the foreground, so that its own children go first, and restarts the controller while the pod terminates.
// It reports whether that was possible.
func (r *Run) terminatePod(f fault, s *snapshot) bool {
	r.mu.Lock()
	pods := slices.DeleteFunc(r.readyPods(s), func(o *object) bool { return r.nameOf(o.id) != f.target })
	r.impose(f)
	r.liftAfter(r.holdTime(f, f.step))
	r.mu.Unlock()
	if len(pods) == 0 {
		return false
	}
	req := &client.Request{Verb: client.Delete, Kind: kind.Pod.Kind(), Namespace: pods[0].namespace, Name: pods[0].name}
	req.Delete.PropagationPolicy = new(metav1.DeletePropagationForeground)
	if _, err := r.clientFor(authn.System(intruder)).Do(r.ctx, req); err != nil {
		return false
	}
	r.sleep(r.cfg.Quiet / 8)
	r.restart()
	return true
}

// guardTermination ends the run if the process creates a child of a terminating pod again. The caller holds mu.
func (r *Run) guardTermination(w *write) {
	processCreates := w.actor == byProcess && w.old == nil && w.new != nil
	if !processCreates || !r.hasFired(podTerminating) {
		return
	}
	for _, owner := range w.new.GetOwnerReferences() {
		var deletion *write
		existed, gone := false, false
		for _, earlier := range r.writes() {
			switch {
			case earlier.verb != client.Delete || earlier.old == nil:
			case earlier.uid == string(owner.UID) && deletion == nil:
				deletion = earlier
			case earlier.uid == string(owner.UID):
				gone = true
			case r.nameOf(earlier.id) == r.nameOf(w.id):
				existed = true
			}
		}
		if owner.Kind != "Pod" || deletion == nil || gone {
			continue
		}
		if deletion.actor != byIntruder && time.Since(deletion.at) < time.Second { // a reconcile may have been in progress
			continue
		}
		p := found(checkRecreated, r.nameOf(w.id), "was created again while %s was being deleted", r.nameOf(deletion.id))
		if problems := r.reportable([]problem{p}); existed && len(problems) > 0 {
			r.fail(problems...)
		}
	}
}
