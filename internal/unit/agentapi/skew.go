package agentapi

import (
	"context"
	"time"
)

type skewKey struct{}

// WithClockSkew returns a context for the Join of an agent or node with which a test can imitate a wrong wall clock. skew is called
// whenever the machine checks a certificate, and returns how far its clock is ahead.
func WithClockSkew(ctx context.Context, skew func() time.Duration) context.Context {
	return context.WithValue(ctx, skewKey{}, skew)
}

// WallClock returns time.Now, shifted as WithClockSkew specifies.
func WallClock(ctx context.Context) func() time.Time {
	if skew, ok := ctx.Value(skewKey{}).(func() time.Duration); ok {
		return func() time.Time { return time.Now().Add(skew()) }
	}
	return time.Now
}
