package client

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
)

// Fence says who holds a Lease. A write whose context has one happens only as long as that is so: the server compares it in the transaction that
// writes. So a process that was stopped for a while and does not know yet that another has taken over can't write into the other's work.
// Keelson's server does that, in process and over HTTPS; other servers ignore it.
type Fence struct {
	Namespace, Name string // of the Lease
	Holder          string // its spec.holderIdentity
	Transitions     int32  // its spec.leaseTransitions, because a holder may lose a Lease and get it back
}

type fenceKey struct{}

// WithFence is a context for writes that depend on a Lease. A controller.Manager with leader election gives such a one to all that it runs.
// The zero Fence removes the fence of ctx, which is needed to write to a cluster other than that of the Lease.
func WithFence(ctx context.Context, f Fence) context.Context {
	return context.WithValue(ctx, fenceKey{}, f)
}

// FenceOf finds the fence of a context.
func FenceOf(ctx context.Context) (Fence, bool) {
	f, ok := ctx.Value(fenceKey{}).(Fence)
	return f, ok && f != Fence{}
}

// String is such as "holder=a&name=keelson&namespace=kube-system&transitions=3".
func (f Fence) String() string {
	return url.Values{"namespace": {f.Namespace}, "name": {f.Name}, "holder": {f.Holder}, "transitions": {strconv.Itoa(int(f.Transitions))}}.Encode()
}

// ParseFence reads what String writes.
func ParseFence(s string) (Fence, error) {
	q, err := url.ParseQuery(s)
	if err != nil {
		return Fence{}, fmt.Errorf("fence %q: %w", s, err)
	}
	f := Fence{Namespace: q.Get("namespace"), Name: q.Get("name"), Holder: q.Get("holder")}
	n, err := strconv.ParseInt(q.Get("transitions"), 10, 32)
	if err != nil || f.Namespace == "" || f.Name == "" || f.Holder == "" {
		return Fence{}, fmt.Errorf("fence %q: want the namespace, name, holder and transitions of a Lease, as %q", s, Fence{"kube-system", "keelson", "a", 3})
	}
	f.Transitions = int32(n)
	return f, nil
}
