package urgent

import "context"

type key struct{}

// Mark returns a context whose requests are urgent.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Marked reports whether the requests of ctx are urgent.
func Marked(ctx context.Context) bool { return ctx.Value(key{}) != nil }

type optionalKey struct{}

// MarkOptional returns a context for requests that must not disturb the urgent ones. The client stays with a server that fails them.
func MarkOptional(ctx context.Context) context.Context {
	return context.WithValue(ctx, optionalKey{}, true)
}

// IsOptional reports whether ctx is from MarkOptional.
func IsOptional(ctx context.Context) bool { return ctx.Value(optionalKey{}) != nil }
