package client

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Typed is a client for one kind.
type Typed[T kind.Instance] struct {
	client Client
	kind   *kind.Kind
}

// For gives c's typed face for one kind.
func For[T kind.Instance](c Client, t kind.Type[T]) Typed[T] { return Typed[T]{c, t.Kind()} }

// Page is the answer to a list.
type Page[T kind.Instance] struct {
	Items    []T
	Revision int64  // a watch from here continues the list
	Continue string // token for the next page; empty when this is the last
}

// Get reads one object. It is shared and read-only.
func (t Typed[T]) Get(ctx context.Context, namespace, name string, opts ...Option) (T, error) {
	return as[T](coreOf(t).get(ctx, namespace, name, opts))
}

// List reads objects, of all namespaces unless InNamespace is given. They are shared and read-only.
func (t Typed[T]) List(ctx context.Context, opts ...Option) (Page[T], error) {
	resp, err := coreOf(t).list(ctx, opts)
	if err != nil {
		return Page[T]{}, err
	}
	page := Page[T]{Items: make([]T, len(resp.Items)), Revision: resp.Revision, Continue: resp.Continue}
	for i, item := range resp.Items {
		obj, ok := item.(T)
		if !ok {
			return Page[T]{}, fmt.Errorf("list %s: item %d is a %T, want a %T", t.kind, i, item, obj)
		}
		page.Items[i] = obj
	}
	return page, nil
}

// Watch follows changes, after the present state, which comes first as Added events, or from FromRevision. It is one stream;
// [Typed.ListAndWatch] is typed, and resumes by itself.
func (t Typed[T]) Watch(ctx context.Context, opts ...Option) (Watcher, error) {
	return coreOf(t).watch(ctx, opts)
}

// Create writes a new object and returns it as stored.
func (t Typed[T]) Create(ctx context.Context, obj T, opts ...Option) (T, error) {
	return as[T](coreOf(t).create(ctx, obj, opts))
}

// Update replaces an object. Its resourceVersion must be the stored one (409 Conflict otherwise); only some built-in kinds accept an
// empty one. Stored fields that T lacks are erased; [Typed.Mutate] keeps them.
func (t Typed[T]) Update(ctx context.Context, obj T, opts ...Option) (T, error) {
	return as[T](coreOf(t).update(ctx, "", obj, opts))
}

// UpdateStatus replaces an object's status, including the fields that T lacks.
func (t Typed[T]) UpdateStatus(ctx context.Context, obj T, opts ...Option) (T, error) {
	return as[T](coreOf(t).update(ctx, "status", obj, opts))
}

// Mutate reads an object, lets change alter a copy, and writes it, again from the start after a conflict, up to 64
// times with growing pauses, some ten seconds in all; then the conflict is the error. When change alters nothing, nothing
// is written. An error from change is returned as it is.
//
// Mutate needs the verbs get and update. It writes only what change has changed, so stored fields that T lacks are kept, unless change
// removes the pointer, map entry or list item that contains them. A changed list item keeps them only if it has the same merge key:
// that of the tag listMapKeys or patchMergeKey, a condition's type, or the key by which the object's managedFields list the items.
// A zero value that the stored object lacks is written only as part of a changed status, or if the object is invalid without it.
func (t Typed[T]) Mutate(ctx context.Context, namespace, name string, change func(T) error, opts ...Option) (T, error) {
	return as[T](coreOf(t).mutate(ctx, "", namespace, name, func(obj kind.Instance) error { return change(obj.(T)) }, opts))
}

// MutateStatus is Mutate for the status.
func (t Typed[T]) MutateStatus(ctx context.Context, namespace, name string, change func(T) error, opts ...Option) (T, error) {
	return as[T](coreOf(t).mutate(ctx, "status", namespace, name, func(obj kind.Instance) error { return change(obj.(T)) }, opts))
}

// Patch applies a patch.
func (t Typed[T]) Patch(ctx context.Context, namespace, name string, pt types.PatchType, data []byte, opts ...Option) (T, error) {
	return as[T](coreOf(t).patch(ctx, namespace, name, pt, data, opts))
}

// Delete deletes an object. That it does not exist is a NotFound error.
func (t Typed[T]) Delete(ctx context.Context, namespace, name string, opts ...Option) error {
	return coreOf(t).delete(ctx, Delete, namespace, name, opts)
}

// DeleteAll deletes what the options select.
func (t Typed[T]) DeleteAll(ctx context.Context, opts ...Option) error {
	return coreOf(t).delete(ctx, DeleteCollection, "", "", opts)
}

// Scale sets the replica count of an object of a kind that has the scale subresource.
func (t Typed[T]) Scale(ctx context.Context, namespace, name string, replicas int32, opts ...Option) error {
	return coreOf(t).scale(ctx, namespace, name, replicas, opts)
}

func coreOf[T kind.Instance](t Typed[T]) untyped {
	var zero T
	return untyped{client: t.client, kind: t.kind, zero: zero}
}

// as converts a result of untyped, which is a T or nil.
func as[T kind.Instance](obj kind.Instance, err error) (T, error) {
	typed, _ := obj.(T)
	return typed, err
}

// Bind assigns a pod to a node.
func Bind(ctx context.Context, c Client, pod *corev1.Pod, node string) error {
	_, err := c.Do(ctx, &Request{
		Verb: Create, Kind: kind.Pod.Kind(), Subresource: "binding", Namespace: pod.Namespace, Name: pod.Name,
		Object: &corev1.Binding{
			ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID},
			Target:     corev1.ObjectReference{Kind: "Node", Name: node},
		},
	})
	return err
}

// IgnoreNotFound is nil for a NotFound error and err for any other: for whoever only wants an object gone, or changed
// if it is still there.
func IgnoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
