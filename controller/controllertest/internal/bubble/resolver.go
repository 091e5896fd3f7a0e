package bubble

import (
	"context"
	"errors"
	"net"
)

// InitResolver has the package net create the channels that it creates at its first lookup. If a controller looked up its application
// first, they would belong to that run's bubble, and using them in the next run would end the process. Nothing is sent.
func InitResolver(ctx context.Context) {
	dial := func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
	_, _ = (&net.Resolver{PreferGo: true, Dial: dial}).LookupHost(ctx, "localhost")
	_, _ = net.DefaultResolver.LookupPort(ctx, "tcp", "http") // for the channel that limits calls to the C library
}
