package agenttest

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
)

// failoverClient is the administrator's client of several members. It calls them in their own processes, since an HTTPS client would
// make each test wait for timeouts to learn which member the test itself has cut off.
type failoverClient struct{ fleet *Fleet }

var (
	_ client.Transactor = failoverClient{}
	_ client.Historian  = failoverClient{}
	_ client.Explainer  = failoverClient{}
)

func (c failoverClient) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	return forward(ctx, c.fleet, func(ctx context.Context, to client.Client) (*client.Response, error) { return to.Do(ctx, req) })
}

func (c failoverClient) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	return forward(ctx, c.fleet, func(ctx context.Context, to client.Client) (client.Watcher, error) {
		w, err := to.Watch(ctx, req)
		if err != nil {
			return nil, err
		}
		return failoverWatcher{Watcher: w, stream: ctx}, nil
	})
}

func (c failoverClient) Transact(ctx context.Context, reqs ...*client.Request) ([]*client.Response, error) {
	return forward(ctx, c.fleet, func(ctx context.Context, to client.Client) ([]*client.Response, error) {
		return client.Transact(ctx, to, reqs...)
	})
}

func (c failoverClient) History(ctx context.Context, req *client.Request) ([]client.Version, error) {
	return forward(ctx, c.fleet, func(ctx context.Context, to client.Client) ([]client.Version, error) {
		return to.(client.Historian).History(ctx, req)
	})
}

func (c failoverClient) Explain(ctx context.Context, req *client.Request) (*client.Explanation, error) {
	return forward(ctx, c.fleet, func(ctx context.Context, to client.Client) (*client.Explanation, error) {
		return client.Explain(ctx, to, req)
	})
}

// forward sends a request to the current member, and interrupts it when that member is stopped or cut off.
func forward[R any](ctx context.Context, f *Fleet, send func(context.Context, client.Client) (R, error)) (R, error) {
	var none R
	if err := f.checkQuorum(nil); err != nil { // the member would wait for as long as ctx lets it, which may be forever
		return none, apierrors.NewServiceUnavailable("agenttest: " + err.Error())
	}
	m := f.currentMember()
	lost := apierrors.NewServiceUnavailable("agenttest: " + m.name + " was stopped or cut off during the request")
	reach := m.reach.Load()
	if reach == nil {
		return none, lost
	}

	// The context outlives the call, since it also bounds a watch or the body of a response.
	ctx, interrupt := context.WithCancelCause(ctx)
	release := context.AfterFunc(reach, func() { interrupt(lost) })
	context.AfterFunc(ctx, func() { release() })
	result, err := send(ctx, m.ControlPlane().Client())
	if err != nil && reach.Err() != nil {
		return none, lost
	}
	return result, err
}

// failoverWatcher ends with 503 when its member is lost, so that its reader resumes at the next one.
type failoverWatcher struct {
	client.Watcher
	stream context.Context
}

func (w failoverWatcher) Next(ctx context.Context) (client.Event, error) {
	event, err := w.Watcher.Next(ctx)
	if cause := context.Cause(w.stream); err != nil && apierrors.IsServiceUnavailable(cause) {
		return client.Event{}, cause
	}
	return event, err
}

// currentMember returns the member that the fleet's client uses. It moves to the next that can be reached only when it has to, so a member
// that returns has time to catch up.
func (f *Fleet) currentMember() *Member {
	from := int(f.current.Load())
	for i := range f.members {
		if at := (from + i) % len(f.members); f.members[at].reach.Load() != nil {
			f.current.Store(int32(at))
			return f.members[at]
		}
	}
	return f.members[from]
}
