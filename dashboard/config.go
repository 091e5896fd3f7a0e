package dashboard

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Config adapts the dashboard to an application. The zero value is the dashboard of New.
type Config struct {
	// Title names the application in the sidebar and the browser's tab. Empty means "Keelson".
	Title string

	// Links are shown at the end of the sidebar.
	Links []Link

	// Health overrides, for some kinds, the health that is derived from columns and conditions. Create the elements with [HealthOf].
	Health []HealthCheck

	// User replaces the dashboard's login with the application's. It returns the user who has made a request, or false if there is none.
	// The viewer has that user's RBAC permissions, and the control plane need not listen. If nil, viewers log in with a bearer token.
	User func(*http.Request) (authn.User, bool)
}

// Link leads to another page, such as the application's manual or its metrics.
type Link struct{ Title, URL string }

// Health is an application's assessment of an object.
type Health struct {
	Level   Level
	State   string // a word or two, such as "Full"
	Message string // what is wrong; may be empty
}

// Level is the severity of a state. The overview lists objects at LevelWarning and LevelFailing.
type Level int

// The levels, which are gray, green, amber and red.
const (
	LevelUnknown Level = iota
	LevelHealthy
	LevelWarning
	LevelFailing
)

// HealthCheck assesses the objects of one kind.
type HealthCheck struct {
	kind  *kind.Kind
	check func(kind.Instance) Health
}

// HealthOf returns a check that assesses a kind with a function, which must be quick and safe for concurrent use. The dashboard still
// reports a deletion, a status that is older than the spec, a lost agent, and problems such as a controller that keeps failing.
func HealthOf[T kind.Instance](k kind.Type[T], check func(T) Health) HealthCheck {
	if check == nil {
		return HealthCheck{kind: k.Kind()}
	}
	return HealthCheck{k.Kind(), func(obj kind.Instance) Health { return check(obj.(T)) }}
}

// judge returns the health of an object in JSON.
func (c *HealthCheck) judge(object []byte) (h health) {
	failed := func(why any) health {
		return health{warning, "Unknown", fmt.Sprint("The application's health check failed: ", why)}
	}
	defer func() {
		if panicked := recover(); panicked != nil {
			h = failed(panicked)
		}
	}()
	obj, err := c.kind.DecodeJSON(object, false)
	if err != nil {
		return failed(err)
	}
	found := c.check(obj)
	if found.Level < LevelUnknown || found.Level > LevelFailing {
		return failed(fmt.Sprintf("%d is not a level", found.Level))
	}
	if found.State == "" {
		found.State = [...]string{"", "Healthy", "Warning", "Failing"}[found.Level]
	}
	return health{tone(found.Level), found.State, found.Message}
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
	for i, l := range cfg.Links {
		u, err := url.Parse(l.URL)
		isPathOrHTTP := err == nil && l.URL != "" && (u.Scheme == "" || u.Scheme == "http" || u.Scheme == "https")
		if l.Title == "" || !isPathOrHTTP {
			return nil, fmt.Errorf("dashboard: Config.Links[%d] is %q: want a title, and a path or an HTTP URL", i, l)
		}
	}
	checked := map[string]bool{}
	for i, c := range cfg.Health {
		if c.kind == nil || c.check == nil || checked[c.kind.String()] {
			return nil, fmt.Errorf("dashboard: Config.Health[%d]: want the result of HealthOf with a function, once for each kind", i)
		}
		checked[c.kind.String()] = true
	}
	return newHandler(api, cfg), nil
}
