package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/tunnel"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

// LeaderLease is the Lease in kube-system by which members elect the one that runs the controllers.
const LeaderLease = "keelson"

// leaderTimeout is longer than the leader's slowest response, which follows a refresh of the list of problems.
const leaderTimeout = 5 * time.Second

// ErrNotServed means that another member does not serve a path, usually because it runs an earlier release.
var ErrNotServed = errors.New("the other member does not serve this request")

// Link carries the requests that members send to each other, over the connections of their stores. Each feature registers its own paths,
// before the Link serves; from then on it is safe for concurrent use. Members of different releases exchange the queries and responses, so
// keep their JSON.
//
// The leader, here, is the member that runs the controllers. It alone has their state, so the others pass such requests on to it.
//
// The store authenticates the members. A Link authorizes nothing: the member that a user has reached does that, since members can have
// different authorizers.
type Link struct {
	Name    func() string // this member's
	Leads   func() bool   // whether this member runs the controllers
	Client  client.Client // reads LeaderLease
	Tunnels *tunnel.Hub   // nil without an HTTPS API

	routes map[string]func(*http.Request) (any, error)
}

// Handle serves a path to the other members. A request without a query has the zero Q.
func (l *Link) Handle[Q, R any](path string, serve func(context.Context, Q) (R, error)) {
	if l.routes == nil {
		l.routes = map[string]func(*http.Request) (any, error){}
	}
	l.routes[path] = func(r *http.Request) (any, error) {
		var q Q
		if query := r.URL.Query().Get("query"); query != "" {
			if err := json.Unmarshal([]byte(query), &q); err != nil {
				return nil, err
			}
		}
		return serve(r.Context(), q)
	}
}

// OnLeader registers a function that only the leader can run. It returns one that any member can call, which passes the query on if it
// has to.
func (l *Link) OnLeader[Q, R any](path string, serve func(context.Context, Q) (R, error)) func(context.Context, Q) (R, error) {
	l.Handle(path, func(ctx context.Context, q Q) (none R, _ error) {
		if !l.Leads() { // the sender's cache of the Lease is behind
			return none, errors.New("this member does not run the controllers")
		}
		return serve(ctx, q)
	})
	return func(ctx context.Context, q Q) (R, error) {
		if l.Leads() {
			return serve(ctx, q)
		}
		var response R
		err := l.AskLeader(ctx, path, q, &response)
		return response, err
	}
}

// AskLeader sends a query to the other member that runs the controllers, and decodes its response.
func (l *Link) AskLeader(ctx context.Context, path string, q, into any) error {
	lease, err := client.For(l.Client, kind.Lease).Get(ctx, "kube-system", LeaderLease, client.Cached())
	if err != nil || fleet.Holder(lease) == "" || fleet.Holder(lease) == l.Name() {
		return errors.New("no member has begun to run them")
	}
	query, err := json.Marshal(q)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	return l.Ask(ctx, fleet.Holder(lease), path+"?"+url.Values{"query": {string(query)}}.Encode(), into)
}

// Ask sends a request to another member, and decodes the response.
func (l *Link) Ask(ctx context.Context, name, target string, into any) error {
	if l.Tunnels == nil { // members without an HTTPS API accept no requests from each other
		return ErrNotServed
	}
	resp, err := l.Tunnels.AskMember(ctx, name, target)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	defer resp.Body.Close()

	switch resp.StatusCode {
	case http.StatusOK:
		return json.NewDecoder(resp.Body).Decode(into)
	case http.StatusNotFound:
		return ErrNotServed
	}
	return fmt.Errorf("%s responds with %s", name, resp.Status)
}

// ServeHTTP serves another member's Ask.
func (l *Link) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	serve := l.routes[r.URL.Path]
	if serve == nil {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	response, err := serve(r)
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	_ = json.NewEncoder(w).Encode(response) // the other member sees an error
}
