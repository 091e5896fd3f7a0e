package writes

import (
	"context"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Write is a request that has returned, and that may have changed objects even if it has failed.
type Write struct {
	Kind      *kind.Kind
	Namespace string
	Name      string // empty for the deletion of a collection
	Revision  int64  // of the object afterwards; 0 if that is unknown, or if the object may be gone
	Failed    bool   // it would have stored the object, and may have
}

type observerKey struct{}

// Observe returns a context whose writes are reported to a function, which must be safe for concurrent use.
func Observe(ctx context.Context, observer func(Write)) context.Context {
	return context.WithValue(ctx, observerKey{}, observer)
}

// ObserverOf returns the observer of a context, or nil.
func ObserverOf(ctx context.Context) func(Write) {
	observer, _ := ctx.Value(observerKey{}).(func(Write))
	return observer
}
