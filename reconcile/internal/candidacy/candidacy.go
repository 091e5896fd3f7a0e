package candidacy

import (
	"context"
	"sync/atomic"
)

type key struct{}

// New returns the context in which a loop campaigns for one term, and the function that declares the loop unfit for that term.
func New(ctx context.Context) (_ context.Context, declareUnfit func()) {
	unfit := new(atomic.Bool)
	return context.WithValue(ctx, key{}, unfit), func() { unfit.Store(true) }
}

// Unfit reports whether the loop that has campaigned in ctx was declared unfit. It is false for a context that is not from [New].
func Unfit(ctx context.Context) bool {
	unfit, ok := ctx.Value(key{}).(*atomic.Bool)
	return ok && unfit.Load()
}
