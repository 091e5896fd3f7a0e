package wire

import (
	"context"
	"net/http"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/private"
)

type privateHandler = private.Fields[struct {
	// Expiry limits what Config.Unavailable lets through: cached reads, dials, and streams that are already open. It returns a context that
	// is canceled, with a status as its cause, once the sender must no longer be served. Nil sets no limit. Set it before the first request.
	Expiry func(r *http.Request, sender authn.User, resource schema.GroupResource, subresource string) context.Context
}]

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
