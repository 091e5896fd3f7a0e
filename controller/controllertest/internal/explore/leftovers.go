package explore

import (
	"maps"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// defects judges a finished fault-free run by itself, apart from its failing reconciles.
func (r *Run) defects() []problem {
	return r.reportable(slices.Concat(r.leftovers(), r.createdTooLate(), r.needlessRollouts(), r.outdatedGenerations()))
}

// failures finds the reconciles that keep failing in a finished fault-free run. Before its end a reconcile may fail while it waits for
// the next step, but not because the API server rejects its writes.
func (r *Run) failures() []problem {
	var out []problem
	for i, s := range r.steps {
		for key, err := range s.rest.failing {
			isCreationStep := r.script != nil && i == r.script.created
			if i == len(r.steps)-1 || isRejection(err) || isCreationStep {
				out = append(out, found(checkErrors, r.keyName(key), "keeps failing after step %d: %v", i, err))
			}
		}
	}
	return r.reportable(out)
}

// isRejection reports whether an error means that the API server has rejected a write. Controllers often wrap only the text of an error.
func isRejection(err error) bool {
	return apierrors.IsAlreadyExists(err) || apierrors.IsConflict(err) || apierrors.IsInvalid(err) ||
		strings.Contains(err.Error(), invalidMark)
}

const invalidMark = `" is invalid: `

// leftovers finds what is stuck or orphaned at the end of a run.
func (r *Run) leftovers() []problem {
	var out []problem
	last, _ := r.now()
	disowned := map[string]bool{} // objects that the test has asked to orphan, by UID
	added := map[string]bool{}    // finalizers that the process has set
	for _, w := range r.writes() {
		if w.actor == byProcess && w.new != nil {
			for _, f := range w.new.GetFinalizers() {
				added[f] = added[f] || w.old == nil || !slices.Contains(w.old.GetFinalizers(), f)
			}
		}
	}
	for _, w := range r.writes() {
		if w.actor != byProcess && w.isUpdate() && len(w.old.GetOwnerReferences()) > len(w.new.GetOwnerReferences()) {
			disowned[w.uid] = true
		}
	}
	for _, o := range last.rest.objects {
		if o.terminating() && slices.ContainsFunc(o.api.GetFinalizers(), func(f string) bool { return added[f] }) {
			out = append(out, found(checkFinalizer, r.nameOf(o.id), "is stuck terminating, with the finalizers %v", o.api.GetFinalizers()))
		} else if owner := r.unresolvableOwner(o, last.rest); owner != nil {
			const text = "stays after the deletion of its owner %s: a cluster-scoped object cannot have a namespaced owner"
			out = append(out, found(checkOrphaned, r.nameOf(o.id), text, r.nameOf(owner.id)))
		} else if cause := r.orphanedBy(o, last.rest); cause != "" && !disowned[o.uid] && !r.mayStay(o, last.rest) {
			out = append(out, found(checkOrphaned, r.nameOf(o.id), "was created for %s, which is gone, and has no owner", cause))
		}
	}
	return out
}

// unresolvableOwner returns the deleted, namespaced owner of a cluster-scoped child, or nil. The garbage collector ignores such a child.
func (r *Run) unresolvableOwner(o *object, end *snapshot) *birth {
	if o.api == nil || o.namespace != "" || r.creator(o.uid) != byProcess {
		return nil
	}
	owner := r.births[ownerOf(o.api)]
	if owner == nil || owner.namespace == "" || slices.ContainsFunc(end.objects, func(other *object) bool { return other.id == owner.id }) {
		return nil
	}
	return owner
}

// mayStay reports whether an object of a derived scenario may outlive the samples: it holds data or the password for that, or is
// shared by all objects of the controller.
func (r *Run) mayStay(o *object, end *snapshot) bool {
	if r.script == nil || o.api == nil {
		return false
	}
	hasData := slices.ContainsFunc(end.objects, func(other *object) bool { return other.kind == claimKind })
	isShared := !r.derived(o.name) && !r.derived(strings.Join(slices.Collect(maps.Values(o.api.GetLabels())), " "))
	return slices.Contains(retainedKinds(), o.kind) || (o.kind == "Secret" && hasData) || (isShared && o.namespace == "")
}

// createdTooLate finds objects that the process has created for an owner whose last finalizer it had removed before, or has
// recreated while the garbage collector was deleting the owner's children. The garbage collector hides this, at the price of starting and
// stopping whatever the objects stand for. A new kind of child, such as a cleanup Job, is fine while the owner is terminating.
func (r *Run) createdTooLate() []problem {
	var out []problem
	released, deleted := map[string]id{}, map[string]id{} // by UID
	collected := map[string]bool{}                        // by the child's name and the owner's UID
	for _, w := range r.writes() {
		switch {
		case w.actor == byTest && w.isDeletion() && r.isSolitary(w):
			deleted[w.uid] = w.id
		case w.actor == byCluster && w.isDeletion():
			collected[r.nameOf(w.id)+ownerOf(w.old)] = true
		case w.actor != byProcess || w.new == nil:
		case w.removesLastFinalizer():
			released[w.uid] = w.id
		case w.old == nil:
			name := r.nameOf(w.id)
			for _, ref := range w.new.GetOwnerReferences() {
				uid := string(ref.UID)
				if owner, ok := released[uid]; ok {
					const text = "was created for %s after the controller had finished deleting that"
					out = append(out, found(checkOrphaned, name, text, r.nameOf(owner)))
				} else if owner, ok := deleted[uid]; ok && collected[name+uid] {
					out = append(out, found(checkRecreated, name, "was created again while %s was being deleted", r.nameOf(owner)))
				}
			}
		}
	}
	return out
}

// isSolitary reports whether no other write of the test came just before w, and may have started a reconcile that cannot know of w.
func (r *Run) isSolitary(w *write) bool {
	writes := r.writes()
	return !slices.ContainsFunc(writes[:slices.Index(writes, w)], func(other *write) bool {
		return other.actor == byTest && w.at.Sub(other.at) < time.Second
	})
}

// orphanedBy returns the deleted object of the test for which the process has created o, if o has no owner. That is an
// object which the test wrote in the step of the creation: one that o is named after, or any if none of their kinds is left.
func (r *Run) orphanedBy(o *object, end *snapshot) string {
	b := r.births[o.uid]
	isChild := b != nil && b.actor == byProcess && b.step != 0
	hasOwner := o.api != nil && len(o.api.GetOwnerReferences()) > 0
	if !isChild || o.terminating() || hasOwner {
		return ""
	}
	cause, left := "", false
	for _, w := range r.steps[b.step].writes {
		if w.actor != byTest || w.kind == nil {
			continue
		}
		namesake, sameKind := false, false
		for _, other := range end.objects {
			if born := r.births[other.uid]; born != nil && born.actor == byTest && other.kind == w.id.kind {
				sameKind, namesake = true, namesake || other.id == w.id
			}
		}
		if born := r.births[w.uid]; born == nil || born.actor != byTest {
			return ""
		}
		if !namesake && (mentions(o.name, w.name) || strings.Contains(o.name, w.uid)) {
			return r.nameOf(w.id)
		}
		cause, left = r.nameOf(w.id), left || sameKind
	}
	if left {
		return ""
	}
	return cause
}
