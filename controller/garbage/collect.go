package garbage

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
)

// Reconcile implements controller.Reconciler for an object of a kind.
func (w *watched) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	obj, ok := w.objects.Get(key.Namespace, key.Name)
	if !ok {
		return controller.Result{}, nil
	}
	var again bool
	var err error
	switch {
	case orphaning(obj):
		err = w.orphan(ctx, obj)
	case deletingDependents(obj):
		again, err = w.deleteDependents(ctx, obj)
	case obj.GetDeletionTimestamp() == nil && len(obj.GetOwnerReferences()) > 0:
		var states []ownerState
		if states, again, err = w.collector.states(ctx, obj); err == nil {
			err = w.collect(ctx, obj, states)
		}
	}
	if again && err == nil {
		return controller.Result{RequeueAfter: pollPeriod}, nil
	}
	return controller.Result{}, client.IgnoreNotFound(err)
}

// collect deletes an object without owners, or removes its references to owners that are gone.
func (w *watched) collect(ctx context.Context, seen kind.Instance, states []ownerState) error {
	if !slices.ContainsFunc(states, func(s ownerState) bool { return s != solid }) {
		return nil
	}
	obj, err := w.typed().Get(ctx, seen.GetNamespace(), seen.GetName())
	if err != nil || obj.GetUID() != seen.GetUID() || obj.GetDeletionTimestamp() != nil {
		return err
	}
	if !sameOwners(obj.GetOwnerReferences(), seen.GetOwnerReferences()) {
		if states, _, err = w.collector.states(ctx, obj); err != nil {
			return err
		}
	}
	var found findings
	if slices.Contains(states, waiting) {
		if found, err = w.collector.search(ctx, obj.GetUID(), obj.GetNamespace(), obj.GetResourceVersion()); err != nil {
			return err
		}
	}
	a := decide(obj, states, len(found.dependents) > 0)
	switch {
	case a.trim:
		return w.setOwners(ctx, obj, a.keep)
	case !a.remove:
		return nil
	}
	w.collector.logger.Debug("delete", zap.Stringer("kind", w.kind), zap.Stringer("key", controller.KeyOf(obj)),
		zap.String("propagation", string(a.policy)), logctx.Field(ctx))
	ctx = origin.WithReason(ctx, "its owner was deleted")
	return w.typed().Delete(ctx, obj.GetNamespace(), obj.GetName(), client.IfUID(obj.GetUID()), ifRevision(obj.GetResourceVersion()), client.Propagation(a.policy))
}

// ifRevision makes a deletion fail if the object has changed.
func ifRevision(version string) client.Option {
	return func(r *client.Request) {
		if r.Delete.Preconditions == nil {
			r.Delete.Preconditions = &metav1.Preconditions{}
		}
		r.Delete.Preconditions.ResourceVersion = &version
	}
}

func (w *watched) typed() client.Typed[kind.Instance] {
	return client.For(w.collector.client, kind.Untyped(w.kind))
}

// states looks up the owners of an object, asking the server for those that seem absent. unwatched reports an owner that exists but is not in its
// view, so that no event may tell of its deletion.
func (c *collector) states(ctx context.Context, obj kind.Instance) (out []ownerState, unwatched bool, err error) {
	out = make([]ownerState, len(obj.GetOwnerReferences()))
	for i, ref := range obj.GetOwnerReferences() {
		state, polled, err := c.owner(ctx, obj, ref)
		if err == nil && state == absent {
			state, err = c.unlessOrphaned(ctx, ref.UID)
		}
		if err != nil {
			return nil, false, err
		}
		out[i], unwatched = state, unwatched || polled
	}
	return out, unwatched, nil
}

// owner looks up one owner of obj.
func (c *collector) owner(ctx context.Context, obj kind.Instance, ref metav1.OwnerReference) (state ownerState, unwatched bool, err error) {
	id := identityOf(ref, obj.GetNamespace())
	if elsewhere, ok := c.absents.has(id); ok {
		if elsewhere {
			c.misplaced(obj, ref)
		}
		return absent, false, nil
	}
	_, vanished := c.vanished.has(id)
	w, key, ok := c.find(ref, obj.GetNamespace())
	if !ok {
		if vanished {
			return absent, false, nil
		}
		// The reference is invalid whether or not the owner exists, and the owner's cache may be behind that of obj.
		if _, namespaced := c.namespaced(ref); namespaced && obj.GetNamespace() == "" {
			c.misplaced(obj, ref)
		}
		return solid, false, nil
	}
	w.awaitSync(ctx)
	if owner, ok := w.objects.Get(key.Namespace, key.Name); ok && owner.GetUID() == ref.UID {
		return stateOf(owner), false, nil
	}
	owner, err := w.typed().Get(ctx, key.Namespace, key.Name)
	switch {
	case err == nil && owner.GetUID() == ref.UID:
		return stateOf(owner), true, nil
	case apierrors.IsNotFound(err) && !vanished && !names(err, key.Name): // the kind is not served at the moment
		return solid, true, nil
	case err != nil && !apierrors.IsNotFound(err):
		return solid, true, err
	}
	elsewhere := c.elsewhere(ref, obj.GetNamespace())
	c.absents.add(id, elsewhere)
	if elsewhere {
		c.misplaced(obj, ref)
	}
	return absent, false, nil
}

func stateOf(owner kind.Instance) ownerState {
	if deletingDependents(owner) {
		return waiting
	}
	return solid
}

// names reports whether an error is about the object with this name, and not about its route.
func names(err error, name string) bool {
	var status apierrors.APIStatus
	return errors.As(err, &status) && !apierrors.IsUnexpectedServerError(err) && status.Status().Details != nil && status.Status().Details.Name == name
}

// elsewhere reports whether the object that a reference means is in another namespace than the reference.
func (c *collector) elsewhere(ref metav1.OwnerReference, namespace string) bool {
	w, ok := c.namespaced(ref)
	return ok && slices.ContainsFunc(w.objects.List(), func(o kind.Instance) bool {
		return o.GetUID() == ref.UID && o.GetNamespace() != namespace
	})
}

// namespaced returns the kind of a reference, if it is watched and namespaced.
func (c *collector) namespaced(ref metav1.OwnerReference) (*watched, bool) {
	gv, err := schema.ParseGroupVersion(ref.APIVersion)
	if err != nil {
		return nil, false
	}
	w, ok := c.graph.Load().byKind[schema.GroupKind{Group: gv.Group, Kind: ref.Kind}]
	return w, ok && w.kind.Namespaced
}

// misplaced tells the user why an object goes although its owner is there, or will never go with it: an owner is cluster-scoped or in the
// namespace of its dependents.
func (c *collector) misplaced(obj kind.Instance, ref metav1.OwnerReference) {
	c.events.Event(obj, corev1.EventTypeWarning, "OwnerRefInvalidNamespace", "ownerRef [%s/%s, namespace: %s, name: %s, uid: %s] does not exist in namespace %q",
		ref.APIVersion, ref.Kind, obj.GetNamespace(), ref.Name, ref.UID, obj.GetNamespace())
}

// deleteDependents has an object's dependents deleted, and lets the object go when none holds it any more. again is set when it waits for a
// dependent whose deletion no view will report.
func (w *watched) deleteDependents(ctx context.Context, obj kind.Instance) (again bool, err error) {
	found, err := w.collector.search(ctx, obj.GetUID(), obj.GetNamespace(), obj.GetResourceVersion())
	if err != nil {
		return false, err
	}
	held := false
	for _, d := range found.dependents {
		held = held || holds(d.obj, obj.GetUID()) && !w.collector.circle(obj, d.obj)
		switch {
		case d.obj.GetDeletionTimestamp() != nil:
		case slices.Contains(found.stalled, d.kind): // its controller does not see it
			states, _, err := w.collector.states(ctx, d.obj)
			if err == nil {
				err = d.kind.collect(ctx, d.obj, states)
			}
			if client.IgnoreNotFound(err) != nil {
				return false, err
			}
		default:
			d.kind.controller.Enqueue(controller.KeyOf(d.obj))
		}
	}
	if held {
		return len(found.stalled) > 0, nil // otherwise the last of them wakes this one
	}
	return false, w.removeFinalizer(ctx, obj, metav1.FinalizerDeleteDependents)
}

// circle reports whether obj waits for a dependent that itself waits for obj, perhaps through others. Then neither
// may wait.
func (c *collector) circle(obj, dependent kind.Instance) bool {
	if !deletingDependents(dependent) {
		return false
	}
	seen := map[types.UID]bool{}
	for todo := []kind.Instance{obj}; len(todo) > 0; {
		now := todo[0]
		todo = todo[1:]
		if now.GetUID() == dependent.GetUID() {
			return true
		}
		if seen[now.GetUID()] {
			continue
		}
		seen[now.GetUID()] = true
		for _, ref := range now.GetOwnerReferences() {
			w, key, ok := c.find(ref, now.GetNamespace())
			if !ok {
				continue
			}
			if owner, ok := w.objects.Get(key.Namespace, key.Name); ok && owner.GetUID() == ref.UID && deletingDependents(owner) {
				todo = append(todo, owner)
			}
		}
	}
	return false
}

func (w *watched) removeFinalizer(ctx context.Context, seen kind.Instance, finalizer string) error {
	obj, err := w.typed().Get(ctx, seen.GetNamespace(), seen.GetName())
	if err != nil || obj.GetUID() != seen.GetUID() || !slices.Contains(obj.GetFinalizers(), finalizer) {
		return err
	}
	return w.patch(ctx, obj, map[string]any{
		"finalizers": slices.DeleteFunc(slices.Clone(obj.GetFinalizers()), func(f string) bool { return f == finalizer }),
	})
}

func (w *watched) setOwners(ctx context.Context, obj kind.Instance, refs []metav1.OwnerReference) error {
	return w.patch(ctx, obj, map[string]any{"ownerReferences": refs})
}

// patch changes the metadata of an object that is still as given.
func (w *watched) patch(ctx context.Context, obj kind.Instance, metadata map[string]any) error {
	metadata["uid"], metadata["resourceVersion"] = obj.GetUID(), obj.GetResourceVersion()
	data, err := json.Marshal(map[string]any{"metadata": metadata})
	if err != nil {
		return err
	}
	_, err = w.typed().Patch(ctx, obj.GetNamespace(), obj.GetName(), types.MergePatchType, data)
	return err
}
