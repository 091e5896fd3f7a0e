package client

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// CreateOrUpdate is [Typed.Mutate] for an object that may not exist. In that case change gets a new object that has only the
// namespace and name, and the result is created. change may run several times, and must not rename the object.
func (t Typed[T]) CreateOrUpdate(ctx context.Context, namespace, name string, change func(T) error, opts ...Option) (T, error) {
	return as[T](coreOf(t).createOrUpdate(ctx, namespace, name, func(obj kind.Instance) error { return change(obj.(T)) }, opts))
}

func (u untyped) createOrUpdate(ctx context.Context, namespace, name string, change func(kind.Instance) error,
	opts []Option,
) (kind.Instance, error) {
	var failed error // change's own errors are returned as they are, whatever their status
	checked := func(obj kind.Instance) error {
		if failed = change(obj); failed == nil && (obj.GetNamespace() != namespace || obj.GetName() != name) {
			failed = fmt.Errorf("create or update %s %q in namespace %q: the function renamed the object to %q in %q",
				u.kind, name, namespace, obj.GetName(), obj.GetNamespace())
		}
		return failed
	}
	for tries := 1; ; tries++ {
		out, err := u.mutate(ctx, "", namespace, name, checked, opts)
		if failed != nil || !apierrors.IsNotFound(err) {
			return out, err
		}
		obj := u.kind.New()
		obj.SetNamespace(namespace)
		obj.SetName(name)
		if err := checked(obj); err != nil {
			return out, err
		}
		if out, err = u.create(ctx, obj, opts); !apierrors.IsAlreadyExists(err) || tries == mutateTries || !pause(ctx, tries) {
			return out, err
		}
	}
}
