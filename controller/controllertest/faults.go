package controllertest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// Fault says which requests go wrong, and how. Empty fields select every request.
type Fault struct {
	Verb        client.Verb
	Kind        *kind.Kind
	Subresource string
	Namespace   string
	Name        string
	Count       int // how many requests; 0 means all until Stop

	Delay     time.Duration // first wait this long, or until the request's context ends
	Err       error         // then fail with this; nil with Conflict and LoseReply false means that a delay is all
	Conflict  bool          // then fail with a 409 conflict
	LoseReply bool          // do what is asked and then fail, as when a connection breaks before the answer
}

// ErrLostReply is what a request with LoseReply fails with unless Fault.Err says otherwise. Over HTTP it breaks the connection.
var ErrLostReply error = lostReply{}

type lostReply struct{}

func (lostReply) Error() string { return "injected: the connection broke before the answer" }

func (lostReply) Is(err error) bool { return err == http.ErrAbortHandler }

// Faults disturbs the clients that go through it. It is safe for concurrent use. The zero value disturbs nothing yet.
type Faults struct {
	mu        sync.Mutex
	active    []*Injection
	streams   map[*stream]struct{}
	suspended time.Time                     // until then; see Suspend
	lag       time.Duration                 // see SetLag
	created   map[schema.GroupResource]bool // kinds of which clients have created objects
}

// Injection is a fault in force.
type Injection struct {
	faults *Faults
	fault  Fault
	hits   int
	over   bool
}

// Inject puts a fault in force, before those that already are: the first that fits a request counts.
func (f *Faults) Inject(fault Fault) *Injection {
	i := &Injection{faults: f, fault: fault}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.active = append([]*Injection{i}, f.active...)
	return i
}

// Err returns an error for each injected fault that no request can match, or nil. The control planes of [New] and
// managertest.New fail the test with it when the test ends.
func (f *Faults) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	verbs := []client.Verb{client.Get, client.List, client.Watch, client.Create, client.Update, client.Patch, client.Delete, client.DeleteCollection}
	var all []error
	for _, i := range f.active {
		var why string
		switch w := i.fault; {
		case i.hits > 0:
		case w.Verb != "" && !slices.Contains(verbs, w.Verb):
			why = fmt.Sprintf("its Verb is %q: want one of %v; server-side apply is a patch", w.Verb, verbs)
		case w.Kind != nil && !w.Kind.Namespaced && w.Namespace != "" && !w.Kind.Is(kind.Namespace.Kind()):
			why = fmt.Sprintf("its Namespace is %q, and %s is cluster-scoped", w.Namespace, w.Kind.Name)
		case w.Subresource != strings.ToLower(strings.Trim(w.Subresource, "/")):
			why = fmt.Sprintf("its Subresource is %q: want a name in lower case, such as status", w.Subresource)
		case strings.Contains(w.Name, "/"):
			why = fmt.Sprintf("its Name is %q: want the name alone, and the namespace in Namespace", w.Name)
		}
		if why != "" {
			all = append(all, errors.New("a Fault can never match: "+why))
		}
	}
	return errors.Join(all...)
}

// Hits is how many requests the fault has met: assert on it, so that the test shows that the fault happened.
func (i *Injection) Hits() int {
	i.faults.mu.Lock()
	defer i.faults.mu.Unlock()
	return i.hits
}

// Stop ends the fault.
func (i *Injection) Stop() {
	i.faults.mu.Lock()
	defer i.faults.mu.Unlock()
	i.over = true
}

// EndWatches ends every open watch with err: io.EOF as a server does in order, a 410 status (Expired) for a watch that
// fell behind, anything else for a broken connection. It returns how many there were.
func (f *Faults) EndWatches(err error) int {
	f.mu.Lock()
	open := f.streams
	f.streams = nil
	f.mu.Unlock()
	for s := range open {
		s.end(err)
	}
	return len(open)
}

// Expired is the error of a watch or list that asks for history that the server no longer has.
func Expired() error {
	return apierrors.NewResourceExpired("injected: that revision has been compacted")
}

// Wrap gives c with faults. The result is a client.Viewer and a client.Streamer if c is. Transactions, histories and explanations go through
// it, too: each request of a transaction meets its own faults, before any of them is sent.
func (f *Faults) Wrap(c client.Client) client.Client {
	plain := &faulty{f, c}
	v, views := c.(client.Viewer)
	s, streams := c.(client.Streamer)
	switch {
	case views && streams:
		return struct {
			*faulty
			viewing
			client.Streamer
		}{plain, viewing{f, v}, s}
	case views:
		return struct {
			*faulty
			viewing
		}{plain, viewing{f, v}}
	case streams:
		return struct {
			*faulty
			client.Streamer
		}{plain, s}
	}
	return plain
}

// meet finds the fault for a request and counts it.
func (f *Faults) meet(req *client.Request, verb client.Verb) (Fault, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	name := req.Name
	if name == "" && req.Object != nil {
		name = req.Object.GetName()
	}
	for _, i := range f.active {
		w := i.fault
		if i.over || w.Verb != "" && w.Verb != verb || w.Subresource != "" && w.Subresource != req.Subresource ||
			w.Namespace != "" && w.Namespace != req.Namespace || w.Name != "" && w.Name != name ||
			w.Kind != nil && w.Kind.GroupVersionResource() != req.Kind.GroupVersionResource() {
			continue
		}
		i.hits++
		i.over = w.Count > 0 && i.hits >= w.Count
		return w, true
	}
	return Fault{}, false
}

// disturb does what comes before the request; lost says that its answer shall be lost.
func (f *Faults) disturb(ctx context.Context, req *client.Request, verb client.Verb) (lost bool, err error) {
	if verb == client.Create && req.Subresource == "" {
		f.noteCreated(req.Kind.GroupResource())
	}
	if f.awake() {
		return false, ErrLostReply
	}
	fault, ok := f.meet(req, verb)
	if !ok {
		return false, nil
	}
	if fault.Delay > 0 && !rungroup.Sleep(ctx, fault.Delay) {
		return false, ctx.Err()
	}
	err = fault.Err
	switch {
	case fault.Conflict:
		err = apierrors.NewConflict(req.Kind.GroupResource(), req.Name, errors.New("injected"))
	case fault.LoseReply && err == nil:
		err = ErrLostReply
	}
	return fault.LoseReply, err
}

type faulty struct {
	faults *Faults
	inner  client.Client
}

func (c *faulty) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	lost, err := c.faults.disturb(ctx, req, req.Verb)
	if err != nil && !lost {
		return nil, err
	}
	resp, doErr := c.inner.Do(ctx, req)
	if lost {
		return nil, err
	}
	return resp, doErr
}

// Transact implements client.Transactor.
func (c *faulty) Transact(ctx context.Context, reqs ...*client.Request) ([]*client.Response, error) {
	var lost error
	for _, req := range reqs {
		late, err := c.faults.disturb(ctx, req, req.Verb)
		if err != nil && !late {
			return nil, err
		}
		lost = errors.Join(lost, err)
	}
	resp, err := client.Transact(ctx, c.inner, reqs...)
	if lost != nil {
		return nil, lost
	}
	return resp, err
}

// History implements client.Historian.
func (c *faulty) History(ctx context.Context, req *client.Request) ([]client.Version, error) {
	h, ok := c.inner.(client.Historian)
	if !ok {
		return nil, client.ErrNotHere
	}
	if _, err := c.faults.disturb(ctx, req, client.Get); err != nil {
		return nil, err
	}
	return h.History(ctx, req)
}

// Explain implements client.Explainer.
func (c *faulty) Explain(ctx context.Context, req *client.Request) (*client.Explanation, error) {
	if _, err := c.faults.disturb(ctx, req, req.Verb); err != nil {
		return nil, err
	}
	return client.Explain(ctx, c.inner, req)
}

func (c *faulty) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	if _, err := c.faults.disturb(ctx, req, client.Watch); err != nil {
		return nil, err
	}
	w, err := c.inner.Watch(ctx, req)
	if err != nil {
		return nil, err
	}
	return c.faults.follow(w, req.Kind.GroupResource(), req.List.SendInitialEvents != nil && *req.List.SendInitialEvents), nil
}

// viewing is a view with faults: it counts as the list and the watch that it replaces.
type viewing struct {
	faults *Faults
	inner  client.Viewer
}

func (c viewing) View(ctx context.Context, req *client.Request) (*client.View, error) {
	for _, verb := range []client.Verb{client.List, client.Watch} {
		if _, err := c.faults.disturb(ctx, req, verb); err != nil {
			return nil, err
		}
	}
	v, err := c.inner.View(ctx, req)
	if err != nil {
		return nil, err
	}
	out := *v
	out.Watcher = c.faults.follow(v.Watcher, req.Kind.GroupResource(), false)
	return &out, nil
}

// stream is a watcher that EndWatches can end.
type stream struct {
	faults *Faults
	inner  client.Watcher
	kind   schema.GroupResource
	ended  context.Context
	end    context.CancelCauseFunc

	arrivals chan arrival // from the first Next on
	next     *arrival     // that Next waits to tell
	listing  bool         // what comes is what there was when it began, which is never late
}

// follow makes w's stream of a kind; listing says that it begins with what there is.
func (f *Faults) follow(w client.Watcher, kind schema.GroupResource, listing bool) client.Watcher {
	ended, end := context.WithCancelCause(context.Background())
	s := &stream{faults: f, inner: w, kind: kind, ended: ended, end: end, listing: listing}
	f.mu.Lock()
	if f.streams == nil {
		f.streams = map[*stream]struct{}{}
	}
	f.streams[s] = struct{}{}
	f.mu.Unlock()
	p, tells := w.(client.Progresser)
	live, polls := w.(client.Poller)
	switch {
	case tells && polls:
		return struct {
			*stream
			polling
			client.Progresser
		}{s, polling{s, live}, p}
	case tells:
		return struct {
			*stream
			client.Progresser
		}{s, p}
	}
	return s
}

// polling reads a stream without waiting.
type polling struct {
	stream *stream
	inner  client.Poller
}

func (p polling) Pending() bool {
	return p.stream.faults.asleep() <= 0 && (p.stream.ended.Err() != nil || p.inner.Pending())
}

func (p polling) Poll(ctx context.Context) (client.Event, bool, error) {
	if p.stream.ended.Err() != nil {
		return client.Event{}, false, context.Cause(p.stream.ended)
	}
	return p.inner.Poll(ctx)
}

func (p polling) Wait(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.stream.ended, cancel)()
	err := p.inner.Wait(ctx)
	p.stream.faults.awake()
	if p.stream.ended.Err() != nil {
		return nil // Poll says why
	}
	return err
}

func (s *stream) Next(ctx context.Context) (client.Event, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ended, cancel)()
	event, err := s.arrive(ctx)
	s.faults.awake()
	if s.ended.Err() != nil {
		return client.Event{}, context.Cause(s.ended)
	}
	return event, err
}

func (s *stream) Close() error {
	s.faults.mu.Lock()
	delete(s.faults.streams, s)
	s.faults.mu.Unlock()
	s.end(io.ErrClosedPipe)
	return s.inner.Close()
}
