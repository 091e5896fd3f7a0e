package wire

import (
	"context"
	"net/http"

	"github.com/keelson-dev/keelson/apiserver/authn"
)

// routeFunc serves a request that is not part of the Kubernetes API. It authorizes the user itself. An error means that nothing was
// written yet, and is sent as a Status.
type routeFunc func(w http.ResponseWriter, r *http.Request, user authn.User) error

type routeKey struct{}

// WithRoute returns a request that a Handler authenticates and audits like any other, and then passes to route. It is rejected while
// Config.Unavailable returns an error, unless it asks for the list of problems.
func WithRoute(r *http.Request, route routeFunc) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), routeKey{}, route))
}

// routeOf returns the route of WithRoute, or nil.
func routeOf(r *http.Request) routeFunc {
	route, _ := r.Context().Value(routeKey{}).(routeFunc)
	return route
}
