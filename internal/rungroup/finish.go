package rungroup

import (
	"context"
	"time"
)

// finishTimeout is how long the context of Finishing outlasts its parent.
const finishTimeout = 10 * time.Second

type leaseKey struct{}

// WithLease returns a context for work that is permitted only until held is done. That is later than the start of an orderly stop.
func WithLease(ctx, held context.Context) context.Context {
	return context.WithValue(ctx, leaseKey{}, held)
}

// Finishing returns the context for recording or undoing what a function of the application has done with ctx. Without that step, the next
// start would repeat the work. The context has the values of ctx, including its fence, and outlasts ctx by a few seconds, counted from this
// call at the earliest. It never outlasts the lease of [WithLease], because not every server enforces fences.
func Finishing(ctx context.Context) (context.Context, context.CancelFunc) {
	finishing, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stopTimeout := context.AfterFunc(ctx, func() {
		Sleep(finishing, finishTimeout)
		cancel()
	})

	held, leased := ctx.Value(leaseKey{}).(context.Context)
	if !leased {
		held = context.Background()
	}
	stopLease := context.AfterFunc(held, cancel)
	if held.Err() != nil { // AfterFunc would cancel only after the caller has begun its write
		cancel()
	}
	return finishing, func() {
		stopTimeout()
		stopLease()
		cancel()
	}
}
