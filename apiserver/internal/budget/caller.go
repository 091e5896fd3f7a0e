package budget

import (
	"context"
	"sync/atomic"
	"time"
)

// decodeTime is how long a handler that neither writes nor returns is charged for decoding its body. By then it waits for something else,
// and must not keep other requests from overdrawing the budget.
const decodeTime = 2 * time.Second

// Caller charges the work of a subresource's handler to the user who has called it. It is safe for concurrent use.
//
// A write never waits for memory that its own handler holds: the first one takes over the hold for decoding, and each closes its hold.
type Caller struct {
	budget   *Budget
	user     User
	decoding atomic.Pointer[Hold]
}

// Caller returns a Caller that has no memory yet.
func (b *Budget) Caller(u User) *Caller { return &Caller{budget: b, user: u} }

// Decode waits until the handler may use n bytes to decode its body. Call it once, and release when the handler has returned.
func (c *Caller) Decode(ctx context.Context, n int64) (release func(), err error) {
	h := c.budget.Open(c.user)
	if err := h.Charge(ctx, n); err != nil {
		h.Close()
		return nil, err
	}
	c.decoding.Store(h)
	end := func() { c.decoding.Swap(nil).Close() }
	timer := time.AfterFunc(decodeTime, end)
	return func() {
		timer.Stop()
		end()
	}, nil
}

// Write returns the context and the hold for one of the handler's writes. Requests that are made within that write share the hold.
func (c *Caller) Write(ctx context.Context) (context.Context, *Hold) {
	h := c.decoding.Swap(nil)
	if h == nil {
		h = c.budget.Open(c.user)
	}
	return With(ctx, h), h
}

// WithCaller returns the context for a handler. A context has either a Caller or a Hold, whichever was added last.
func WithCaller(ctx context.Context, c *Caller) context.Context {
	return context.WithValue(ctx, holdKey{}, c)
}

// CallerOf returns the Caller in a handler's context, or nil.
func CallerOf(ctx context.Context) *Caller {
	c, _ := ctx.Value(holdKey{}).(*Caller)
	return c
}
