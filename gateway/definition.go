package gateway

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/internal/assembly"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Definition is an application's gateway, as one of its app.Parts. Create it with [Define]. Its methods return a modified copy.
type Definition struct {
	holder
	part     assembly.Gateway
	handlers handlers
}

// holder gives package assembly the contents of a Definition, and keeps them out of this package's API.
type holder = assembly.Holder

// handlers are the application's functions in a Definition.
type handlers struct {
	route    func(*http.Request, client.Client) (Target, error)
	api      []apiHandler
	wrappers []func(http.Handler, client.Client) http.Handler
}

// Define returns a gateway to a kind of units. route is a [Route] that also receives the gateway's client. With this part, package cli
// provides the gateway command and the --gateway flag of the server command. Without that package, pass the parts to [NewServer].
//
// The part defines the ClusterRole "gateway", which permits dialing the units, and reading them, their sets and the kinds of
// [Definition.Reads]. The group keelson:gateways has that role. If the gateway needs more, add an app.Role for that group.
//
// The units' TCP ports are private, so that no client bypasses the route: see agent.Port.Public.
func Define(units kind.AnyType, route func(r *http.Request, c client.Client) (Target, error)) Definition {
	d := Definition{part: assembly.Gateway{Groups: []string{agentapi.GatewayGroup}}, handlers: handlers{route: route}}
	if units == nil || units.Kind() == nil || route == nil {
		return d.failed(errors.New("want a kind of units, in a variable that is set before the list of parts, and a route"))
	}
	d.part.Units = units.Kind()
	return d.held()
}

// Reads caches all objects of these kinds in the gateway's memory. The gateway's client serves a get or a list with client.Cached from that
// cache, even while the API server is unavailable, unless the list has a field selector or a limit. Other reads go to the API server.
//
// Until the gateway can read these kinds, it is not ready, and responds with 503. If it starts while there is no quorum, a member serves
// those reads until quorum is restored.
//
// For Secrets, use [Definition.ReadsSubset]. Reads rejects them, since they include the tokens with which machines join.
func (d Definition) Reads(kinds ...kind.AnyType) Definition {
	for _, t := range kinds {
		if t == nil || t.Kind() == nil {
			return d.failed(errors.New("a kind of Reads is not defined"))
		}
		d.part.Reads = append(slices.Clip(d.part.Reads), assembly.Grant{Kind: t.Kind(), Access: assembly.Cache})
	}
	return d.held()
}

// ReadsSubset is [Definition.Reads] for some objects of a kind. The gateway's role permits reading only those. Each name takes one watch.
//
// The cache serves a get of an object in the subset, and a list in its Namespace if it has no Names. Other reads go to the API server,
// which denies those outside the subset.
func (d Definition) ReadsSubset(t kind.AnyType, subset app.Subset) Definition {
	if t == nil || t.Kind() == nil {
		return d.failed(errors.New("the kind of ReadsSubset is not defined"))
	}
	grant := assembly.Grant{Kind: t.Kind(), Access: assembly.CacheSubset, Namespace: subset.Namespace, Names: slices.Clone(subset.Names)}
	d.part.Reads = append(slices.Clip(d.part.Reads), grant)
	return d.held()
}

// ForUsers also grants the gateway's role to these users, for gateways whose kubeconfig lacks the group keelson:gateways.
func (d Definition) ForUsers(names ...string) Definition {
	d.part.Users = slices.Concat(d.part.Users, names)
	return d.held()
}

// Handle adds an endpoint to the application's own API, with an http.ServeMux pattern. The API is served at ServerConfig.Domain, which is
// then required, and the route receives only the requests for subdomains. The request's URL has its Scheme and Host set.
//
// handle must return an error only before it has begun the response. An [*Error] becomes the response, and so does the cluster's
// BadRequest, Invalid, NotFound, AlreadyExists or Conflict, with its message. Any other error becomes 503, and is logged unless it is
// agent.ErrNoFreeUnit.
func (d Definition) Handle(pattern string, handle func(w http.ResponseWriter, r *http.Request, c client.Client) error) Definition {
	if handle == nil {
		return d.failed(fmt.Errorf("the function for %q is nil", pattern))
	}
	d.handlers.api = append(slices.Clip(d.handlers.api), apiHandler{pattern: pattern, handle: handle})
	return d.held()
}

// Wrap adds middleware, such as a login, in front of the route and the API. The middleware that is added first sees a request first. A
// ResponseWriter that it passes on must have an Unwrap method, or streams and WebSockets fail.
func (d Definition) Wrap(wrap func(next http.Handler, c client.Client) http.Handler) Definition {
	if wrap == nil {
		return d.failed(errors.New("the function of Wrap is nil"))
	}
	d.handlers.wrappers = append(slices.Clip(d.handlers.wrappers), wrap)
	return d.held()
}

// Kinds implements app.Part. A gateway defines no kinds: it only refers to kinds that are already served.
func (d Definition) Kinds() []*kind.Kind { return nil }

func (d Definition) failed(err error) Definition {
	d.part.Err = errors.Join(d.part.Err, err)
	return d.held()
}

func (d Definition) held() Definition {
	d.part.Handlers = d.handlers
	d.holder = assembly.Hold(d.part)
	return d
}
