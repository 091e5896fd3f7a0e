package agent

import (
	"context"
	"errors"
	"path"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// The files in Task.TokenDir that tell a process how to reach the API. No audience contains an underscore.
const (
	addressFile = "_address"
	caFile      = "_ca.crt"
	pathFile    = "_path"
)

var errOnlyCalls = errors.New("agent: ClientFor: a unit's token serves only to call a kind.Handler with its Audience: " +
	"use Typed.Post or Typed.Stream, or else Task.Client")

// ClientFor returns a client that acts as the unit, with its current [Task.Token] for an audience in Needs.Tokens. It can only call the
// subresources whose kind.Handler has that Audience, as client.Typed.Post and Stream do. It reaches the control planes as the agent does.
func (t *Task[U]) ClientFor(audience string) client.Client {
	token := func() (string, error) { return t.Token(audience) }
	return &unitClient{anonymous: t.attempt.binding.link.identity.Anonymous, token: token}
}

// unitClient adds a unit's token to calls.
type unitClient struct {
	anonymous client.Client
	token     func() (string, error)
}

func (c *unitClient) Do(ctx context.Context, req *client.Request) (_ *client.Response, err error) {
	if req.Call == nil {
		return nil, errOnlyCalls
	}
	own := *req
	if private.Of(&own).Token, err = c.token(); err != nil {
		return nil, err
	}
	return c.anonymous.Do(ctx, &own)
}

func (c *unitClient) Watch(context.Context, *client.Request) (client.Watcher, error) {
	return nil, errOnlyCalls
}

// apiEndpoint describes how the processes of units reach the API.
type apiEndpoint struct{ address, cas string }

func (l *link) currentEndpoint() apiEndpoint {
	return apiEndpoint{address: l.identity.Address(), cas: l.identity.Bundle()}
}

// checkEndpoints is called after each heartbeat, because heartbeats are how the agent finds a working control plane.
func (a *Agent) checkEndpoints() {
	for w := range a.workers {
		rungroup.Notify(w.tokens.recheck)
	}
}

// endpointFiles returns the contents of the files that describe the API endpoint, by name.
func (b *binding) endpointFiles(e apiEndpoint) map[string]string {
	parent := path.Join("/apis", b.kind.Group, b.kind.Version)
	if b.kind.Namespaced {
		parent = path.Join(parent, "namespaces", b.key.Namespace)
	}
	return map[string]string{addressFile: e.address, caFile: e.cas, pathFile: path.Join(parent, b.kind.Plural, b.key.Name)}
}
