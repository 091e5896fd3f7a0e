package agentapi

import "context"

type crashKey struct{}

// WithCrash returns a context for an agent's Run with which a test can imitate a crash. If cause returns an error when the agent stops
// its units, that error is the cause of their contexts.
func WithCrash(ctx context.Context, cause func() error) context.Context {
	return context.WithValue(ctx, crashKey{}, cause)
}

// Crashed calls the function of WithCrash, if there is one.
func Crashed(ctx context.Context) error {
	if cause, ok := ctx.Value(crashKey{}).(func() error); ok {
		return cause()
	}
	return nil
}
