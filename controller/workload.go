package controller

import (
	"context"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// WriteStatus changes an object's status if it is still that object. That it is gone is no error.
func WriteStatus[T kind.Instance](ctx context.Context, c client.Client, t kind.Type[T], obj T, change func(now T)) error {
	_, err := client.For(c, t).MutateStatus(ctx, obj.GetNamespace(), obj.GetName(), func(now T) error {
		if now.GetUID() == obj.GetUID() {
			change(now)
		}
		return nil
	})
	return client.IgnoreNotFound(err)
}
