package wire

import (
	"context"
	"net/http"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/unitcall"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
	"github.com/keelson-dev/keelson/internal/private"
)

type privateHandler = private.Fields[struct {
	// Expiry limits what Config.Unavailable lets through: cached reads, dials, and streams that are already open. It returns a context that
	// is canceled, with a status as its cause, once the sender must no longer be served. Nil sets no limit. Set it before the first request.
	// Hidden: it carries the hidden StaleLimits of apiserver.Server, which is how an application gets a handler with such a limit.
	Expiry func(r *http.Request, sender authn.User, resource schema.GroupResource, subresource string) context.Context

	// VerifyUnit serves kind.Handler.Audience. Nil means that there are no units. Set it before the first request.
	// Hidden: only the built-in agents get such tokens. An application verifies its own in Config.Authenticator.
	VerifyUnit unitcall.Verifier

	// IdentifiedByHost reports whether the application has chosen a request's user, whatever credentials it has. Nil means never.
	// Hidden: it recognizes the requests of apiserver.Server.HandlerFor, which is how an application chooses a user.
	IdentifiedByHost func(*http.Request) bool
}]

// available rejects a request for objects while Config.Unavailable returns an error. It closes the connection, so that a client behind a
// load balancer reaches another server with its next request.
func (h *Handler) available(w *response, r *http.Request, segments []string) error {
	if h.cfg.Unavailable == nil {
		return nil
	}
	err := h.cfg.Unavailable()
	if err == nil {
		return nil
	}
	p, resource := parseResource(segments)
	needsQuorum := routeOf(r) != nil && r.URL.Path != wellknown.ProblemsPath
	if !resource && r.URL.Path != wellknown.TransactionPath && !needsQuorum {
		return nil
	}
	d := h.served.Load().delegate(schema.GroupVersion{Group: p.group, Version: p.version})
	if d != nil && d.AlwaysReadable && r.Method == http.MethodGet {
		return nil
	}
	q := r.URL.Query()
	cached := r.Method == http.MethodGet && q.Get("resourceVersion") == "0" && !q.Has("watch")
	dial := p.subresource == duplex.DialSubresource && duplex.Requested(r) // the server decides, since a gateway's dial needs no quorum
	if resource && (cached || dial) {
		w.stale = true
		return nil
	}
	w.Header().Set("Connection", "close")
	return err
}

// expiry returns the context that limits a request. It depends on the sender, so that impersonating another user cannot extend it.
func (h *Handler) expiry(w *response, r *http.Request, p resourcePath) context.Context {
	expiry := private.Of(h).Expiry
	if expiry == nil {
		return context.Background()
	}
	return expiry(r, w.sender, schema.GroupResource{Group: p.group, Resource: p.resource}, p.subresource)
}

// untilExpiry returns a request that is canceled at its expiry. It is for responses that can last, other than the server's own watches.
func (h *Handler) untilExpiry(w *response, r *http.Request, p resourcePath) *http.Request {
	expiry := h.expiry(w, r, p)
	if expiry.Done() == nil {
		return r
	}
	ctx, cancel := context.WithCancel(r.Context())
	stop := context.AfterFunc(expiry, cancel)
	w.expiry = expiry
	w.unbind = func() {
		stop()
		cancel()
	}
	return r.WithContext(ctx)
}
