package storageversion

import "context"

type waitingKey struct{}

// OnWait returns a context with which a migration calls waiting when it begins to wait for other members. They are upgraded only
// after this one has reported that it is ready, so that report must not wait for the migration.
func OnWait(ctx context.Context, waiting func()) context.Context {
	return context.WithValue(ctx, waitingKey{}, waiting)
}

// ReportWait calls the function that was passed to OnWait, if there is one.
func ReportWait(ctx context.Context) {
	if waiting, ok := ctx.Value(waitingKey{}).(func()); ok {
		waiting()
	}
}
