package kind

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"

	authenticationv1 "k8s.io/api/authentication/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

// Handler serves a custom subresource, such as a log or an action. At least one of Get and Post is required.
//
// The server authorizes the request, finds the object and calls the function. It streams the returned reader, which
// may be nil, to the client, and closes it when the client is done, disconnects, or the server stops; ctx is canceled
// then too. An error from k8s.io/apimachinery/pkg/api/errors keeps its status code, and any other is a 500.
// Requests are audited, and admitted as CONNECT: see admission.Plugin.Call. Dry runs are rejected.
type Handler struct {
	// Get serves GET, which needs the verb get on the subresource. The response may last as long as the client reads.
	Get func(ctx context.Context, call Call) (io.ReadCloser, error)

	// Post serves POST, which needs the verb create on the subresource. Over HTTPS it times out after one minute, like other writes.
	Post func(ctx context.Context, call Call) (io.ReadCloser, error)

	ContentType string // of responses; empty means text/plain

	// Upgrade serves a POST that has a Call.Input, which needs the verb create and has no time limit. It must return before it
	// waits for input. Over HTTPS, the end of either direction closes the connection, so the content must mark its own end.
	Upgrade func(ctx context.Context, call Call) (io.ReadCloser, error)

	// Audience also lets units call the subresource, with their bearer token for this audience in agent.Needs.Tokens. They need no role,
	// although an authorizer can deny them. A unit may call only its own object. It is a DNS name in lowercase, and needs a control plane
	// with Agents.Runs. Empty means that no unit may call.
	Audience string

	// AnyObject lets each unit with a token for Audience call any object in its own namespace, or any object of a cluster-scoped kind. The
	// handler must then check Call.Unit. A kind that is not a kind of units needs it.
	AnyObject bool
}

// Call is a request to a [Handler]. A client sets Query, and Body or Input, and the server sets the rest.
type Call struct {
	Object Instance // the current object; shared and read-only
	User   authenticationv1.UserInfo
	Query  url.Values
	Body   []byte // of a POST; at most 3 MiB over HTTPS

	// Input is the data that the client sends while it reads the response. It is nil except for Handler.Upgrade.
	Input io.Reader

	// Unit is a copy of the unit that has called with its token for Handler.Audience, in the Go type and version of Agents.Runs. Its
	// binding was current once the request, with its Body, had arrived. It is nil for any other caller, regardless of User.
	Unit Instance
}

// checkHandlers returns the problems with the kind's handlers.
func (k *Kind) checkHandlers() (problems []string) {
	for _, name := range slices.Sorted(maps.Keys(k.Handlers)) {
		_, part := k.Parts[name]
		switch h, msgs := k.Handlers[name], validation.IsDNS1035Label(name); {
		case len(msgs) > 0:
			problems = append(problems, fmt.Sprintf("%q is not a valid subresource name: %s", name, msgs[0]))
		case part || slices.Contains([]string{"status", "scale", "history"}, name):
			problems = append(problems, fmt.Sprintf("the server serves the subresource %q itself: choose another name", name))
		case h.Get == nil && h.Post == nil:
			problems = append(problems, fmt.Sprintf("%q needs a Get or a Post function", name))
		case h.Audience != "" && len(validation.IsDNS1123Subdomain(h.Audience)) > 0:
			problems = append(problems, fmt.Sprintf("%q has the Audience %q, want a DNS name in lowercase", name, h.Audience))
		case h.AnyObject && h.Audience == "":
			problems = append(problems, fmt.Sprintf("%q has AnyObject, which needs an Audience", name))
		}
	}
	return problems
}

// inheritHandlers returns the storage version's handlers, which get objects in that version.
func (k *Kind) inheritHandlers(of map[string]Handler) map[string]Handler {
	type serve = func(context.Context, Call) (io.ReadCloser, error)
	convert := func(f serve) serve {
		if f == nil {
			return nil
		}
		return func(ctx context.Context, call Call) (_ io.ReadCloser, err error) {
			if call.Object, err = k.ToStored(ctx, call.Object); err != nil {
				return nil, err
			}
			return f(ctx, call)
		}
	}
	handlers := maps.Clone(of)
	for name, h := range of {
		h.Get, h.Post, h.Upgrade = convert(h.Get), convert(h.Post), convert(h.Upgrade)
		handlers[name] = h
	}
	return handlers
}
