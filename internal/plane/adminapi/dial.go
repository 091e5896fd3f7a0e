package adminapi

import (
	"context"
	"net"
)

type (
	dialKey  struct{}
	dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)
)

// WithDial returns a context with which a test runs a command over a simulated network.
func WithDial(ctx context.Context, dial dialFunc) context.Context {
	return context.WithValue(ctx, dialKey{}, dial)
}

// DialOf returns the function of WithDial, or nil.
func DialOf(ctx context.Context) dialFunc {
	dial, _ := ctx.Value(dialKey{}).(dialFunc)
	return dial
}
