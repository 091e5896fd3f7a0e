package systemobjects

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// get returns an object and whether it exists. An object that cannot be decoded is deleted, so that it is created
// again.
func get[T kind.Instance](ctx context.Context, c client.Client, t kind.Type[T], namespace, name string) (obj T, found bool, err error) {
	stored, err := client.GetReadable(ctx, c, t.Kind(), namespace, name)
	obj, found = stored.(T)
	return obj, found, err
}

// create creates an object unless it exists. It reads first, because admission would reject a create before the API
// server notices that the object exists.
func create(ctx context.Context, c client.Client, k *kind.Kind, obj kind.Instance) error {
	stored, err := client.GetReadable(ctx, c, k, obj.GetNamespace(), obj.GetName())
	if err == nil && stored == nil {
		_, err = c.Do(ctx, &client.Request{Verb: client.Create, Kind: k, Namespace: obj.GetNamespace(), Name: obj.GetName(), Object: obj})
	}
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("%s %s: %w", k, obj.GetName(), err)
	}
	return nil
}

// upsert creates an object that set fills in, or applies set to the stored object. It writes nothing if set changes nothing.
func upsert[T kind.Instance](ctx context.Context, c client.Client, t kind.Type[T], namespace, name string, set func(T) error) error {
	_, found, err := get(ctx, c, t, namespace, name)
	if err == nil && !found {
		obj := t.New()
		obj.SetNamespace(namespace)
		obj.SetName(name)
		if err = set(obj); err == nil {
			_, err = client.For(c, t).Create(ctx, obj)
		}
		found = apierrors.IsAlreadyExists(err)
	}
	if found {
		_, err = client.For(c, t).Mutate(ctx, namespace, name, set)
	}
	return err
}
