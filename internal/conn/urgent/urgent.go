// Package urgent marks the API requests that an application's users wait for. While one is open, an HTTPS client probes its server, and
// leaves a frozen one within seconds. Other requests do without, since probes from every agent would add to an overload.
package urgent

import "context"

type key struct{}

// Mark returns a context whose requests are urgent.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Marked reports whether the requests of ctx are urgent.
func Marked(ctx context.Context) bool { return ctx.Value(key{}) != nil }
