package origin

import "context"

// DeletionLogger is the name of the logger that records which user deleted a unit.
const DeletionLogger = "deletions"

type (
	controllerKey struct{}
	reasonKey     struct{}
)

// WithController names the controller that makes the requests.
func WithController(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, controllerKey{}, name)
}

// WithReason adds why a request is made, as a clause about its object.
func WithReason(ctx context.Context, reason string) context.Context {
	return context.WithValue(ctx, reasonKey{}, reason)
}

// Of returns the controller and the reason in a context. Either may be empty.
func Of(ctx context.Context) (controller, reason string) {
	controller, _ = ctx.Value(controllerKey{}).(string)
	reason, _ = ctx.Value(reasonKey{}).(string)
	return controller, reason
}
