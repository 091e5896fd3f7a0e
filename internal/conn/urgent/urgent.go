package urgent

import "context"

type key struct{}

// Mark returns a context whose requests are urgent.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Marked reports whether the requests of ctx are urgent.
func Marked(ctx context.Context) bool { return ctx.Value(key{}) != nil }
