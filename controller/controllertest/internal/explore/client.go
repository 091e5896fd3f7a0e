package explore

import (
	"context"
	"errors"
	"strings"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Wrap returns the client of the process. Its informers behave as if the API server were on another machine.
func (p *Process) Wrap(c client.Client) client.Client {
	g := &gated{p, c}
	if s, ok := c.(client.Streamer); ok {
		return struct {
			*gated
			client.Streamer
		}{g, s}
	}
	return g
}

type gated struct {
	process *Process
	inner   client.Client
}

// background reports whether objects of a kind are written constantly, and are irrelevant to the result.
func background(k *kind.Kind) bool {
	return (k.Name == "Event" && (k.Group == "" || k.Group == "events.k8s.io")) || k.Is(kind.Lease.Kind())
}

// wroteBackground records an Event or a Lease that the process has written.
func (p *Process) wroteBackground(obj kind.Instance) {
	p.locked(func(r *Run) {
		s, _ := r.now()
		if lease, ok := obj.(*coordinationv1.Lease); ok && lease.Spec.HolderIdentity != nil && len(lease.OwnerReferences) == 0 {
			r.renewed(p)
		} else if event := eventOf(obj); event.Type == corev1.EventTypeWarning {
			s.warnings = append(s.warnings, event.Message)
			s.warned = s.warned || troubleWords.MatchString(event.Reason+" "+event.Message)
		}
	})
}

// eventOf returns the type, reason, message and subject of an Event of either API group. They are empty for other objects.
func eventOf(obj kind.Instance) *corev1.Event {
	switch e := obj.(type) {
	case *corev1.Event:
		return e
	case *eventsv1.Event:
		return &corev1.Event{Type: e.Type, Reason: e.Reason, Message: e.Note, InvolvedObject: e.Regarding}
	}
	return &corev1.Event{}
}

func nameIn(req *client.Request) string {
	if req.Name == "" && req.Object != nil {
		return req.Object.GetName()
	}
	return req.Name
}

// name returns the address of a request without its occurrence.
func (c *gated) name(req *client.Request) string {
	r := c.process.run
	r.mu.Lock()
	defer r.mu.Unlock()
	object := id{req.Kind.Name, req.Namespace, nameIn(req)}
	if object.name == "" && req.Object != nil {
		object.name = req.Object.GetGenerateName() + "*"
	}
	verb := string(req.Verb)
	if req.PatchType == types.ApplyPatchType {
		verb = "apply"
	}
	return strings.TrimSpace(verb + " " + r.nameOf(object) + " " + req.Subresource)
}

func (c *gated) Do(ctx context.Context, req *client.Request) (resp *client.Response, err error) {
	c.process.need(req, req.Verb)
	switch {
	case background(req.Kind):
		// A crashed process cannot release its Lease. Its Events do no harm, and client-go would print each failure.
		if err := c.process.alive(); err != nil && req.Kind.Name != "Event" {
			return nil, err
		}
		if resp, err = c.inner.Do(ctx, req); err == nil && req.Verb != client.Get && resp.Object != nil {
			c.process.wroteBackground(resp.Object)
		}
		return resp, err
	case req.Verb == client.List && req.List.ResourceVersion != "": // of an informer
		if resp, err := c.staleList(ctx, req); resp != nil || err != nil {
			return resp, err
		}
		return c.inner.Do(ctx, req)
	}
	err = c.process.serve(ctx, c.name(req), req, func() (err error) {
		resp, err = c.inner.Do(ctx, req)
		return err
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// Transact implements client.Transactor. A transaction is addressed by its first request.
func (c *gated) Transact(ctx context.Context, reqs ...*client.Request) (resp []*client.Response, err error) {
	if len(reqs) == 0 {
		return client.Transact(ctx, c.inner)
	}
	for _, req := range reqs {
		c.process.need(req, req.Verb)
	}
	err = c.process.serve(ctx, c.name(reqs[0]), reqs[0], func() (err error) {
		resp, err = client.Transact(ctx, c.inner, reqs...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// History implements client.Historian.
func (c *gated) History(ctx context.Context, req *client.Request) ([]client.Version, error) {
	if h, ok := c.inner.(client.Historian); ok {
		return h.History(ctx, req)
	}
	return nil, client.ErrNotHere
}

// Explain implements client.Explainer.
func (c *gated) Explain(ctx context.Context, req *client.Request) (*client.Explanation, error) {
	return client.Explain(ctx, c.inner, req)
}

// staleList passes the list of an informer through the gate. If the cache should be stale, it returns the old objects.
func (c *gated) staleList(ctx context.Context, req *client.Request) (*client.Response, error) {
	r := c.process.run
	r.mu.Lock()
	w := waiter{notBefore: r.relistAt}
	var revision int64
	if r.hold != nil && !background(req.Kind) {
		revision = r.hold.revision
		r.fresh = r.fresh || (revision != 0 && req.List.ResourceVersion == "")
	}
	r.mu.Unlock()
	if err := c.process.await(ctx, req.Kind.Name+req.Namespace+req.List.LabelSelector+req.List.FieldSelector, w); err != nil || revision == 0 {
		return nil, err
	}
	list := &client.Request{Verb: client.List, Kind: req.Kind, Namespace: req.Namespace, WantForms: req.WantForms, List: metav1.ListOptions{
		LabelSelector: req.List.LabelSelector, FieldSelector: req.List.FieldSelector,
		ResourceVersion: client.FormatRevision(revision), ResourceVersionMatch: metav1.ResourceVersionMatchExact,
	}}
	resp, err := c.inner.Do(ctx, list)
	if err != nil && !errors.Is(err, context.Canceled) { // the store has forgotten that revision
		r.mu.Lock()
		r.abandon()
		r.mu.Unlock()
	}
	return resp, err
}

// watchFrom watches what req selects after a revision.
func (c *gated) watchFrom(ctx context.Context, req *client.Request, revision int64) (client.Watcher, error) {
	watch := *req
	watch.Verb, watch.List.AllowWatchBookmarks = client.Watch, true
	watch.List.ResourceVersion, watch.List.ResourceVersionMatch, watch.List.SendInitialEvents = client.FormatRevision(revision), "", nil
	return c.inner.Watch(ctx, &watch)
}

// View implements client.Viewer, which distinguishes the lists of Keelson's informers from those of reconcilers.
func (c *gated) View(ctx context.Context, req *client.Request) (*client.View, error) {
	c.process.need(req, client.List, client.Watch)
	old, err := c.staleList(ctx, req)
	if err != nil {
		return nil, err
	}
	var view *client.View
	if old == nil {
		view, err = client.Open(ctx, c.inner, req)
	} else {
		view = &client.View{Items: old.Items, Revision: old.Revision}
		view.Watcher, err = c.watchFrom(ctx, req, old.Revision)
	}
	if err != nil {
		return nil, err
	}
	return &client.View{Items: view.Items, Revision: view.Revision, Watcher: c.process.follow(view.Watcher, req.Kind, nil, false)}, nil
}

func (c *gated) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	listing := req.List.SendInitialEvents != nil && *req.List.SendInitialEvents
	c.process.need(req, client.Watch)
	var old *client.Response
	err := c.process.alive()
	if listing {
		c.process.need(req, client.List) // which an informer falls back to
		old, err = c.staleList(ctx, req)
	}
	if err != nil {
		return nil, err
	}
	if old == nil {
		w, err := c.inner.Watch(ctx, req)
		if err != nil {
			return nil, err
		}
		return c.process.follow(w, req.Kind, nil, listing), nil
	}
	w, err := c.watchFrom(ctx, req, old.Revision)
	if err != nil {
		return nil, err
	}
	var initial []arrival
	for _, obj := range old.Items {
		initial = append(initial, arrival{Event: client.Event{Type: client.Added, Object: obj, Revision: old.Revision}})
	}
	initial = append(initial, arrival{Event: client.Event{Type: client.Bookmark, Revision: old.Revision, InitialEventsEnd: true}})
	return c.process.follow(w, req.Kind, initial, false), nil
}
