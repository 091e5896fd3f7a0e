package agentapi

import "context"

type freezeKey struct{}

// WithFreeze returns a context for an agent's Run with which a test can imitate a frozen process. The agent calls wait before it
// starts a unit, and whenever it checks whether Exclusive units may keep running. wait must return when its context is canceled.
func WithFreeze(ctx context.Context, wait func(context.Context)) context.Context {
	return context.WithValue(ctx, freezeKey{}, wait)
}

// WaitWhileFrozen calls the function of WithFreeze, if there is one.
func WaitWhileFrozen(ctx context.Context) {
	if wait, ok := ctx.Value(freezeKey{}).(func(context.Context)); ok {
		wait(ctx)
	}
}
