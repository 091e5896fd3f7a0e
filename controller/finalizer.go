package controller

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// Finalize manages a finalizer of obj, which it does not modify. Call it before creating the resources that cleanup deletes:
//
//	if deleted, err := controller.Finalize(ctx, buckets, b, "example.com/storage", deleteStorage); deleted || err != nil {
//		return controller.Result{}, err
//	}
//
// If obj is not being deleted, Finalize adds the finalizer. Otherwise it calls cleanup, removes the finalizer if cleanup
// succeeds, and reports true. It also reports true if obj is gone. cleanup must be idempotent, because it runs again after a crash or
// an error. Finalize reads the stored object, so even with a stale cache cleanup never runs for an object that is gone, and false
// means that the finalizer is in place. The error is a conflict if obj has changed meanwhile.
// To wait for something, cleanup returns [InProgress]. Finalize needs the verbs get and patch.
func Finalize[T kind.Instance](ctx context.Context, c client.Typed[T], obj T, finalizer string, cleanup func(context.Context, T) error) (deleted bool, err error) {
	return finalize(ctx, c, obj, finalizer, cleanup)
}

// finalize is Finalize with options for the get whose result is passed to cleanup.
func finalize[T kind.Instance](ctx context.Context, c client.Typed[T], obj T, finalizer string, cleanup func(context.Context, T) error,
	opts ...client.Option,
) (deleted bool, err error) {
	if ctx.Value(definedKey{}) == obj.GetUID() {
		return false, fmt.Errorf("finalizer %s would stay forever, since Define skips deleted objects: set Definition.Finalizer", finalizer)
	}
	if !slices.Contains(obj.GetFinalizers(), finalizer) {
		if obj.GetDeletionTimestamp() != nil {
			return true, nil
		}
		return setFinalizers(ctx, c, obj, append(slices.Clone(obj.GetFinalizers()), finalizer))
	}
	latest, err := c.Get(ctx, obj.GetNamespace(), obj.GetName(), opts...)
	switch {
	case err != nil || latest.GetUID() != obj.GetUID():
		return true, client.IgnoreNotFound(err)
	case !slices.Contains(latest.GetFinalizers(), finalizer):
		return finalize(ctx, c, latest, finalizer, cleanup, opts...)
	case latest.GetDeletionTimestamp() == nil:
		return false, nil
	}
	if err := cleanup(ctx, latest); err != nil {
		return true, fmt.Errorf("finalizer %s: %w", finalizer, err)
	}

	ctx, cancel := rungroup.Finishing(ctx)
	defer cancel()
	// cleanup may have written the object, for example its status.
	if latest, err = c.Get(ctx, obj.GetNamespace(), obj.GetName()); err != nil || latest.GetUID() != obj.GetUID() {
		return true, client.IgnoreNotFound(err)
	}
	_, err = setFinalizers(ctx, c, latest, slices.DeleteFunc(slices.Clone(latest.GetFinalizers()), func(f string) bool { return f == finalizer }))
	return true, err
}

// setFinalizers patches only the finalizers, so that fields that the Go type does not know are kept.
func setFinalizers[T kind.Instance](ctx context.Context, c client.Typed[T], obj T, finalizers []string) (gone bool, err error) {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"finalizers": finalizers, "resourceVersion": obj.GetResourceVersion()}})
	if err != nil {
		return false, err
	}
	_, err = c.Patch(ctx, obj.GetNamespace(), obj.GetName(), types.MergePatchType, patch)
	if err != nil && client.IgnoreNotFound(err) == nil {
		return true, nil
	}
	return false, err
}
