package apiserver

import (
	"context"
	"fmt"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// fences returns the keys that a write does not change, and that must not have changed since it was prepared.
func (c *call) fences(ctx context.Context) (fences []*entry, _ error) {
	lease, err := c.fenced(ctx)
	if lease != nil {
		fences = append(fences, lease)
	}
	if c.hold != nil {
		fences = append(fences, c.hold.fence)
	}
	for _, b := range c.beside {
		if b.hold != nil {
			fences = append(fences, b.hold.fence)
		}
	}
	return fences, err
}

// fenced is the Lease that a write depends on, nil if there is none. The transaction compares its version, so that a holder who renews at the same
// moment has to try again, and one who has lost it gets an error then.
func (c *call) fenced(ctx context.Context) (*entry, error) {
	f, ok := client.FenceOf(ctx)
	if !ok {
		return nil, nil
	}
	now := c.server.served.Load()
	if k, ok := now.kinds.Find(kind.Lease.Kind()); ok {
		if e := now.cache(k).get(now.cache(k).key(f.Namespace, f.Name)); e != nil {
			lease, ok := e.obj.(*coordinationv1.Lease)
			if ok && value(lease.Spec.HolderIdentity) == f.Holder && value(lease.Spec.LeaseTransitions) == f.Transitions {
				return e, nil
			}
		}
	}
	return nil, apierrors.NewForbidden(c.kind.GroupResource(), c.req.Name,
		fmt.Errorf("%q does not hold the lease %s/%s any more, on which this write depends "+
			"(if the lease is in another cluster, remove the fence from the context: see client.WithFence)", f.Holder, f.Namespace, f.Name))
}

func value[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
