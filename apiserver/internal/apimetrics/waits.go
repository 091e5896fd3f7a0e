package apimetrics

import (
	"context"
	"sync/atomic"
	"time"
)

// Waits sums the time that one request waits for others, in a queue or for webhooks. The SLI metric leaves it out.
type Waits struct{ nanoseconds atomic.Int64 }

// Since adds the time since start. It does nothing on a nil Waits.
func (w *Waits) Since(start time.Time) {
	if w != nil {
		w.nanoseconds.Add(int64(time.Since(start)))
	}
}

type waitsKey struct{}

// WithWaits returns a context that carries w.
func WithWaits(ctx context.Context, w *Waits) context.Context {
	return context.WithValue(ctx, waitsKey{}, w)
}

// WaitsOf returns the Waits of the request that ctx belongs to, or nil.
func WaitsOf(ctx context.Context) *Waits {
	w, _ := ctx.Value(waitsKey{}).(*Waits)
	return w
}
