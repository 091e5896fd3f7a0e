package wire

import (
	"context"
	"net/http"

	"github.com/keelson-dev/keelson/internal/collection/syncmap"
)

// drainer ends the requests that last as long as their clients want: all of them on Drain, and those that an http.Server has accepted when
// it shuts down. Shutdown would wait for them forever.
type drainer struct {
	all      context.Context
	drain    context.CancelFunc
	byServer syncmap.Map // *http.Server to a child of all
}

// stream returns the context of a stream, given that of its request.
func (d *drainer) stream(request context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(request)
	stop := context.AfterFunc(d.lifetime(request), cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// lifetime returns the context that ends when the streams of a request's server must.
func (d *drainer) lifetime(request context.Context) context.Context {
	server, ok := request.Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return d.all
	}
	if known, ok := d.byServer.Load(server); ok {
		return known.(context.Context)
	}
	ctx, cancel := context.WithCancel(d.all)
	known, loaded := d.byServer.LoadOrStore(server, ctx)
	if loaded {
		cancel()
	} else {
		server.RegisterOnShutdown(cancel)
	}
	return known.(context.Context)
}
