package dashboard

import (
	"errors"
	"net/http"

	"github.com/keelson-dev/keelson/apiserver/authn"
)

// Config adapts the dashboard to an application. The zero value is the dashboard of New.
type Config struct {
	// User replaces the dashboard's login with the application's. It returns the user who has made a request, or false if there is none.
	// The viewer has that user's RBAC permissions, and the control plane need not listen. If nil, viewers log in with a bearer token.
	User func(*http.Request) (authn.User, bool)
}

// impersonator is implemented by keelson.Cluster and controlplane.ControlPlane.
type impersonator interface {
	HandlerFor(authn.User) http.Handler
}

// NewWithConfig is like New, with a configuration.
func NewWithConfig(api http.Handler, cfg Config) (http.Handler, error) {
	if _, ok := api.(impersonator); cfg.User != nil && !ok {
		return nil, errors.New("dashboard: with Config.User, the API must be a *keelson.Cluster or a *controlplane.ControlPlane")
	}
	return newHandler(api, cfg), nil
}
