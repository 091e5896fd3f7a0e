package explore

import (
	"maps"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// foreignChanges lists the labels and finalizers that another client can add after step i: a label to each new object, and a finalizer to
// each one that the next step deletes or makes the controller update.
func (r *Run) foreignChanges(i int) []fault {
	var out []fault
	objects := r.sharedObjects(r.steps[i].rest)
	for _, name := range slices.Sorted(maps.Keys(objects)) {
		uid := objects[name].uid
		if i == r.firstActiveStep(r.births[uid].step) && r.mayLabel(uid) {
			out = append(out, fault{foreignLabel, i, i, name})
		}
		if i+1 < len(r.steps) && slices.ContainsFunc(r.steps[i+1].writes, func(w *write) bool {
			return w.uid == uid && w.subresource == "" && (w.actor == byProcess || (w.actor == byTest && w.verb == client.Delete))
		}) {
			out = append(out, fault{foreignFinalizer, i, i, name})
		}
	}
	return out
}

// mayLabel reports whether another client labels an object. Some controllers own all labels of their children, as the EndpointSlice
// controller does. Their existing scenarios must keep passing.
func (r *Run) mayLabel(uid string) bool {
	return r.script != nil || slices.Contains(r.cfg.Only, foreignLabel) || r.creator(uid) == byTest
}

// races returns the classes of changes by another client that a request could discard: an update replaces everything, and a patch
// what it changes.
func (r *Run) races(q *request) (classes []string) {
	w := q.write
	updatesObject := w != nil && w.isUpdate() && w.subresource == ""
	if !updatesObject || q.occurrence > maxRepeats {
		return nil
	}
	if r.mayLabel(w.uid) && (q.verb == client.Update || !maps.Equal(w.old.GetLabels(), w.new.GetLabels())) {
		classes = append(classes, foreignLabel)
	}
	if w.old.GetDeletionTimestamp() == nil && (q.verb == client.Update || !slices.Equal(w.old.GetFinalizers(), w.new.GetFinalizers())) {
		classes = append(classes, foreignFinalizer)
	}
	return classes
}

// race adds the label or finalizer of a fault to the object of a request.
func (r *Run) race(f fault, req *client.Request) {
	change := addFinalizer
	if f.class == foreignLabel {
		change = func(obj kind.Instance) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.labeledInput = r.creator(string(obj.GetUID())) == byTest
			addLabel(obj)
		}
	}
	if req == nil || r.intrude(req.Kind, id{req.Kind.Name, req.Namespace, nameIn(req)}, "", change) != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.abandon()
	}
}

// firstActiveStep returns the first step from i on in which the process has written, or -1.
func (r *Run) firstActiveStep(i int) int {
	for ; i < len(r.steps); i++ {
		if slices.ContainsFunc(r.steps[i].writes, func(w *write) bool { return w.actor == byProcess }) {
			return i
		}
	}
	return -1
}

// sharedObjects returns the controller's children and the objects that the steps have created, by name.
func (r *Run) sharedObjects(s *snapshot) map[string]*object {
	out := r.owned(s)
	for _, o := range s.objects {
		isSample := o.api != nil && r.creator(o.uid) == byTest && r.births[o.uid].step > 0
		if isSample && !o.terminating() && !r.ignored(r.nameOf(o.id), "") {
			out[r.nameOf(o.id)] = o
		}
	}
	return out
}

// addForeign adds the label or finalizer of a fault. It reports whether that was possible.
func (r *Run) addForeign(f fault, s *snapshot) bool {
	r.mu.Lock()
	o := r.sharedObjects(s)[f.target]
	r.labeledInput = o != nil && f.class == foreignLabel && r.creator(o.uid) == byTest
	r.mu.Unlock()
	if o == nil {
		return false
	}
	change := addFinalizer
	if f.class == foreignLabel {
		change = addLabel
	}
	return r.intrude(o.apiKind, o.id, "", change) == nil
}

func addLabel(obj kind.Instance) {
	labels := map[string]string{touchedKey: "yes"}
	maps.Copy(labels, obj.GetLabels())
	obj.SetLabels(labels)
}

func addFinalizer(obj kind.Instance) { obj.SetFinalizers(append(obj.GetFinalizers(), touchedKey)) }

func hasFinalizer(obj kind.Instance) bool { return slices.Contains(obj.GetFinalizers(), touchedKey) }

// intrude updates an object as another client.
func (r *Run) intrude(k *kind.Kind, o id, subresource string, change func(kind.Instance)) error {
	c := r.clientFor(authn.System(intruder))
	for !rungroup.IsClosed(r.ended) {
		resp, err := c.Do(r.ctx, &client.Request{Verb: client.Get, Kind: k, Namespace: o.namespace, Name: o.name})
		if err != nil {
			return err
		}
		req := &client.Request{Verb: client.Update, Kind: k, Subresource: subresource, Namespace: o.namespace, Name: o.name}
		req.Object = k.Copy(resp.Object)
		change(req.Object)
		if _, err = c.Do(r.ctx, req); !apierrors.IsConflict(err) {
			return err
		}
	}
	return nil
}

// guardForeign acts as the other client when an object is written: it removes its finalizer a while after a deletion, and ends the run if
// the process removes what is not its own. The caller holds mu.
func (r *Run) guardForeign(w *write) {
	if w.old == nil {
		return
	}
	if w.verb == client.Delete && hasFinalizer(w.old) && w.old.GetDeletionTimestamp() == nil {
		time.AfterFunc(r.cfg.Quiet/3, func() { r.finalize(w) })
	}
	if w.actor != byProcess || w.new == nil {
		return
	}
	isInput := r.creator(w.uid) == byTest
	var lost string
	switch {
	case hasFinalizer(w.old) && !hasFinalizer(w.new):
		lost = "a finalizer that another client had added"
	case w.old.GetLabels()[touchedKey] != "" && w.new.GetLabels()[touchedKey] == "" && isInput == r.labeledInput:
		lost = "a label that another client had added"
	case w.old.GetAnnotations()[touchedKey] != "" && w.new.GetAnnotations()[touchedKey] == "" && isInput:
		lost = "an annotation that another client had just added"
	}
	if lost != "" && !r.ignored(r.nameOf(w.id), checkOverwritten) {
		r.fail(found(checkOverwritten, r.nameOf(w.id), "the controller's write has removed %s", lost))
	}
}

// finalize removes the other client's finalizer from a deleted object.
func (r *Run) finalize(deletion *write) {
	r.mu.Lock()
	var problems []problem
	for key, err := range r.failing {
		if strings.Contains(err.Error(), "no new finalizers can be added") {
			problems = append(problems, found(checkErrors, r.keyName(key), "fails for as long as the object is terminating: %v", err))
		}
	}
	if problems = r.reportable(problems); len(problems) > 0 {
		r.fail(problems...)
	}
	r.note(entry{text: "the other client removes its finalizer"})
	r.mu.Unlock()
	err := r.intrude(deletion.kind, deletion.id, "", func(obj kind.Instance) {
		obj.SetFinalizers(slices.DeleteFunc(obj.GetFinalizers(), func(f string) bool { return f == touchedKey }))
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	if client.IgnoreNotFound(err) != nil && !rungroup.IsClosed(r.ended) {
		r.abandon()
	}
}
