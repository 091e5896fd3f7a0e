package explore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// actor is the author of a write.
type actor int

const (
	byCluster  actor = iota // the garbage collector, built-in controllers, nodes
	byTest                  // the scenario
	byProcess               // the code under test
	byIntruder              // a fault
)

// intruder is the name of the user who changes objects for a fault.
const intruder = "someone"

func actorOf(user authn.User) actor {
	if len(user.Extra[ExtraKey]) > 0 {
		return byProcess
	}
	switch user.Name {
	case authn.System("test").Name:
		return byTest
	case User().Name:
		return byProcess
	case authn.System(intruder).Name:
		return byIntruder
	}
	return byCluster
}

// id names an API object or an entry of the external state.
type id struct{ kind, namespace, name string }

// write is a stored change of an object.
type write struct {
	id
	at          time.Time
	revision    int64 // of the store; for the external state, the latest one
	actor       actor
	verb        client.Verb
	kind        *kind.Kind // nil for the external state
	subresource string
	old, new    kind.Instance // nil where there is none, and for subresources other than status
	uid         string
	previous    bool // it was made before an upgrade
}

func (w *write) isCreateByProcess() bool {
	return w.actor == byProcess && w.verb == client.Create && w.new != nil
}

func (w *write) isUpdate() bool { return w.old != nil && w.new != nil }

func (w *write) changesOwner() bool { return w.isUpdate() && ownerOf(w.old) != ownerOf(w.new) }

func (w *write) isDeletion() bool { return w.verb == client.Delete && w.old != nil }

func (w *write) removesLastFinalizer() bool {
	return w.isUpdate() && w.old.GetDeletionTimestamp() != nil && len(w.old.GetFinalizers()) > 0 && len(w.new.GetFinalizers()) == 0
}

// birth is the creation of an object.
type birth struct {
	id
	actor actor
	step  int
	at    time.Time
	owner string // a UID, or empty
}

// ownerOf returns the UID of an object's controller, or else of its first owner, or an empty string.
func ownerOf(obj kind.Instance) string {
	if ref := metav1.GetControllerOfNoCopy(obj); ref != nil {
		return string(ref.UID)
	}
	if refs := obj.GetOwnerReferences(); len(refs) > 0 {
		return string(refs[0].UID)
	}
	return ""
}

// creator returns the actor that created an object. The caller holds mu, or the run has ended.
func (r *Run) creator(uid string) actor {
	if b := r.births[uid]; b != nil {
		return b.actor
	}
	return byCluster
}

// Plugin returns the admission plugin with which the run sees all writes.
func (r *Run) Plugin() admission.Plugin {
	return admission.Plugin{Name: "Explore", Mutate: r.mutate, Validate: r.admit}
}

func (r *Run) mutate(_ context.Context, req *admission.Request) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.clientFor != nil && !background(req.Kind) && !rungroup.IsClosed(r.ended) {
		r.touched[req.Kind.GroupResource()] = true
		if actorOf(req.User) != byCluster {
			r.useCostly(req.Kind)
		}
		if req.Old != nil {
			r.recordBirth(string(req.Old.GetUID()))
		}
		r.holdPod(req)
	}
	return nil
}

func (r *Run) admit(ctx context.Context, req *admission.Request) error {
	r.mu.Lock()
	if r.clientFor == nil {
		r.progress.Add(1) // the control plane is starting
	}
	attached, h := r.clientFor != nil, r.hold
	r.mu.Unlock()
	isUnrecorded := !attached || req.DryRun || req.Verb == admission.Connect || background(req.Kind)
	if isUnrecorded {
		req.OnWritten(func(revision int64) {
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.clientFor == nil {
				r.revision = max(r.revision, revision)
			}
		})
		return nil
	}
	w := &write{id: id{req.Kind.Name, req.Namespace, req.Name}, actor: actorOf(req.User), verb: req.Verb, kind: req.Kind, subresource: req.Subresource}
	if h != nil && h.class == slowCluster && w.actor == byCluster {
		select {
		case <-h.lifted:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if req.Subresource == "" || req.Subresource == "status" {
		if w.old = req.Old; req.Object != nil {
			w.new = req.Kind.Copy(req.Object) // the server keeps using the original
		}
		obj := cmp.Or(w.old, w.new)
		w.namespace, w.name, w.uid = obj.GetNamespace(), obj.GetName(), string(obj.GetUID())
	}
	if w.verb == client.Create && w.new != nil {
		r.mu.Lock()
		r.creating[w.uid] = w
		r.mu.Unlock()
	}
	req.OnWritten(func(revision int64) { r.record(w, revision) })
	return nil
}

// recordBirth records the creation of a stored object and of its owners, unless it is already recorded. Others can write to the object
// before its creator records it. The caller holds mu.
func (r *Run) recordBirth(uid string) {
	w := r.creating[uid]
	if w == nil {
		return
	}
	delete(r.creating, uid)
	_, i := r.now()
	r.births[uid] = &birth{w.id, w.actor, i, time.Now(), ownerOf(w.new)}
	if prefix := w.new.GetGenerateName(); prefix != "" && len(w.name) == min(len(prefix), maxPrefix)+suffixLength {
		r.generated[w.name] = w.name[:len(w.name)-suffixLength] + "*"
	}
	r.recordBirth(ownerOf(w.new))
}

// add inserts a write in the order of the store, which is not always the order in which the writers return.
func (s *step) add(w *write) {
	i := len(s.writes)
	for i > 0 && s.writes[i-1].revision > w.revision {
		i--
	}
	s.writes = slices.Insert(s.writes, i, w)
}

func (r *Run) record(w *write, revision int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if rungroup.IsClosed(r.ended) {
		return
	}
	s, _ := r.now()
	w.at, w.revision, w.previous = time.Now(), revision, r.runsPrevious()
	s.add(w)
	r.revision, r.unchecked = max(r.revision, revision), true
	if len(r.invariants) > 0 {
		rungroup.Notify(r.wake)
	}
	r.kinds[w.kind.GroupResource()] = w.kind.Stored()
	r.recordBirth(w.uid)
	r.note(entry{write: w})
	r.guardForeign(w)
	r.guardTermination(w)
	switch w.actor {
	case byTest:
		r.noteChosen(w)
		if r.acting {
			s.actions = append(s.actions, r.action(w))
		}
		b, h := r.births[w.uid], r.hold
		deletesChild := w.verb == client.Delete && b != nil && b.actor == byProcess
		missesEvents := h != nil && h.class == missed
		if deletesChild && missesEvents && b.at.After(h.since) {
			r.abandon() // no informer notices an object that comes and goes between two lists
		}
	case byProcess:
		r.changes++
		r.latest = w
	}
}

// A generated name has a prefix of at most maxPrefix characters, and a random suffix.
const maxPrefix, suffixLength = 58, 5

// action describes a write of the test. If the object is not the test's own, that includes its incarnation and generation:
// marking a pod as ready means something else before the controller has replaced it.
func (r *Run) action(w *write) string {
	text := fmt.Sprint(w.verb, " ", r.nameOf(w.id), " ", w.subresource)
	if b := r.births[w.uid]; b == nil || b.actor == byTest || w.old == nil {
		return text
	}
	incarnation := 0
	for _, b := range r.births {
		if r.nameOf(b.id) == r.nameOf(w.id) {
			incarnation++
		}
	}
	return fmt.Sprint(text, " ", incarnation, " ", w.old.GetGeneration(), " ", w.old.GetDeletionTimestamp() != nil)
}

// changesSince returns the writes of the current step after a time that have changed more than timestamps and ignored
// fields, latest first, and at most limit of them. The caller holds mu.
func (r *Run) changesSince(since time.Time, limit int) []*write {
	s, _ := r.now()
	var out []*write
	for _, w := range slices.Backward(s.writes) {
		if !w.at.After(since) || len(out) == limit {
			break
		}
		if name := r.nameOf(w.id); !r.ignored(name, checkWrites) && (!w.isUpdate() || len(r.changedFields(w)) > 0) {
			out = append(out, w)
		}
	}
	return out
}

// failIfWriting ends the run if the process has changed an object at least least times during the last period. With
// least 0, any change by anyone counts.
func (r *Run) failIfWriting(period time.Duration, least int) {
	defer r.exitIfEnded()
	r.mu.Lock()
	defer r.mu.Unlock()
	byName := map[string][]*write{}
	for _, w := range r.changesSince(time.Now().Add(-period), -1) {
		if least == 0 || w.actor == byProcess {
			byName[r.nameOf(w.id)] = append(byName[r.nameOf(w.id)], w)
		}
	}
	var problems []problem
	for name, writes := range byName {
		if len(writes) >= least {
			text := fmt.Sprintf("keeps changing: %d times in the last %v, most recently by %s", len(writes), period, r.describe(writes[0]))
			problems = append(problems, problem{checkWrites, name, checkWrites, text})
		}
	}
	if len(problems) > 0 {
		r.fail(sorted(problems)...)
	}
}
