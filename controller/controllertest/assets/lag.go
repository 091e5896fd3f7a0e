package main

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// The delays before a change takes effect. The library applies changes immediately, so a test that does not wait would wrongly pass.
const (
	// policyLag is just under the second at which kube-apiserver reloads its admission policies: sleeping that long is enough on both.
	policyLag = 900 * time.Millisecond

	// kube-apiserver needs about one write for a webhook configuration to reach its informer, and a few to accept the names of a CRD.
	// These count write delays.
	webhookLagWrites = 3
	crdLagWrites     = 10
)

// addLags makes admission policies, webhook configurations and new CRDs take effect late, unless writeDelay is 0.
func addLags(cfg *apiserver.Config, writeDelay time.Duration) {
	if writeDelay == 0 {
		return
	}
	lags := map[*kind.Kind]time.Duration{
		kind.ValidatingAdmissionPolicy.Kind(): policyLag, kind.ValidatingAdmissionPolicyBinding.Kind(): policyLag,
		kind.MutatingAdmissionPolicy.Kind(): policyLag, kind.MutatingAdmissionPolicyBinding.Kind(): policyLag,
		kind.ValidatingWebhookConfiguration.Kind(): webhookLagWrites * writeDelay,
		kind.MutatingWebhookConfiguration.Kind():   webhookLagWrites * writeDelay,
	}
	plugins := cfg.AdmissionFrom
	cfg.AdmissionFrom = func(self client.Client) []admission.Plugin {
		return append(plugins(laggingClient{self.(localClient), lags}), delayNewCRDs(crdLagWrites*writeDelay))
	}
}

// delayNewCRDs holds back the server's own updates of a CRD's status until the latest CRD has existed for lag.
func delayNewCRDs(lag time.Duration) admission.Plugin {
	var due atomic.Pointer[time.Time]
	crds, server := crd.Type().Kind(), authn.System("apiserver").Name
	return admission.Plugin{Name: "DelayNewCRDs", Validate: func(_ context.Context, r *admission.Request) error {
		switch at := due.Load(); {
		case !r.Kind.Is(crds):
		case r.Verb == client.Create:
			due.Store(new(time.Now().Add(lag)))
		case r.Subresource == "status" && r.User.Name == server && at != nil:
			time.Sleep(time.Until(*at))
		}
		return nil
	}}
}

// localClient is the client that the server gives to admission plugins.
type localClient interface {
	client.Client
	client.Getter
	client.Viewer
}

// laggingClient delays the changes of some kinds in its views.
type laggingClient struct {
	localClient

	lags map[*kind.Kind]time.Duration
}

func (c laggingClient) View(ctx context.Context, req *client.Request) (*client.View, error) {
	view, err := c.localClient.View(ctx, req)
	if err != nil {
		return nil, err
	}
	for k, lag := range c.lags {
		if k.Is(req.Kind) {
			w := &laggingWatcher{source: view.Watcher, arrived: make(chan struct{}, 1), revision: view.Revision}
			go w.collect(ctx, lag)
			view.Watcher = w
		}
	}
	return view, nil
}

// laggingWatcher is a client.Watcher and client.Poller that holds each event back.
type laggingWatcher struct {
	source  client.Watcher
	arrived chan struct{} // has a value if the queue may have grown

	mu       sync.Mutex
	queue    []heldEvent // in the order in which they are due; an error is the last, and stays
	revision int64       // of the last event that was returned
}

type heldEvent struct {
	event client.Event
	err   error
	due   time.Time
}

// collect reads the source until it fails, which it does when it is closed or the server stops.
func (w *laggingWatcher) collect(ctx context.Context, lag time.Duration) {
	for {
		e, err := w.source.Next(ctx)
		w.mu.Lock()
		w.queue = append(w.queue, heldEvent{e, err, time.Now().Add(lag)})
		w.mu.Unlock()
		rungroup.Notify(w.arrived)
		if err != nil {
			return
		}
	}
}

// nextDue returns when the first event is due, if there is one.
func (w *laggingWatcher) nextDue() (time.Time, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == 0 {
		return time.Time{}, false
	}
	return w.queue[0].due, true
}

func (w *laggingWatcher) Pending() bool {
	due, ok := w.nextDue()
	return ok && !due.After(time.Now())
}

func (w *laggingWatcher) Poll(context.Context) (client.Event, bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == 0 || w.queue[0].due.After(time.Now()) {
		return client.Event{Revision: w.revision}, false, nil
	}
	first := w.queue[0]
	if first.err != nil {
		return client.Event{}, false, first.err
	}
	w.queue, w.revision = w.queue[1:], first.event.Revision
	return first.event, true, nil
}

func (w *laggingWatcher) Wait(ctx context.Context) error {
	var timeout <-chan time.Time
	if due, ok := w.nextDue(); ok {
		timeout = time.After(time.Until(due))
	}
	select {
	case <-timeout:
	case <-w.arrived:
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (w *laggingWatcher) Next(ctx context.Context) (client.Event, error) {
	for {
		if e, ok, err := w.Poll(ctx); ok || err != nil {
			return e, err
		}
		if err := w.Wait(ctx); err != nil {
			return client.Event{}, err
		}
	}
}

func (w *laggingWatcher) Close() error { return w.source.Close() }
