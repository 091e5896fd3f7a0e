package agentapi

import "context"

type fullDiskKey struct{}

// WithFullDisk returns a context for an agent's Run with which a test can fill the agent's disk. While full returns true, the agent finds
// no free space, and cannot write the state and logs of units. full is called concurrently.
func WithFullDisk(ctx context.Context, full func() bool) context.Context {
	return context.WithValue(ctx, fullDiskKey{}, full)
}

// FullDisk returns the function of WithFullDisk, or one that returns false.
func FullDisk(ctx context.Context) func() bool {
	if full, ok := ctx.Value(fullDiskKey{}).(func() bool); ok {
		return full
	}
	return func() bool { return false }
}
