package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"reflect"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/resume"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
)

// Delta is one step of [Typed.ListAndWatch].
type Delta[T kind.Instance] struct {
	Type   EventType // Reset, Synced, Added, Modified, Deleted or Undecodable
	Object T         // shared and read-only; nil for Reset and Synced; for Deleted, the last state
	Err    error     // why T cannot hold the object, which then has only its metadata; for Undecodable, and maybe for Deleted
}

// The event types that only a [Delta] has.
const (
	// Reset begins a list. Forget all objects: those that still exist follow as Added or Undecodable.
	Reset EventType = "RESET"

	// Synced ends a list.
	Synced EventType = "SYNCED"

	// Undecodable replaces Added or Modified for an object that does not fit the Go type. Once it does, it comes as Modified.
	Undecodable EventType = "UNDECODABLE"
)

// ListAndWatch returns an iterator over the objects of a kind and their changes. It yields Reset, each object as Added, and Synced, and
// then each change once and in order. After a broken connection, a failover or the server's timeout, it resumes with backoff. If it cannot,
// as after a restore or when the loop is so slow that the history is compacted, it begins again with Reset. So a loop that applies every
// Delta keeps an exact copy.
//
// An error that no retry can mend, such as Forbidden, an invalid selector, an unknown kind or that of ctx, is the last value. An outage
// yields an error every 30 seconds. If the loop continues then, so do the retries, and a Reset follows when the server is back. Once a list
// has succeeded, NotFound and Unauthorized are the last value only if they last that long, since a server that starts may return them.
//
// The options are [InNamespace], [Labels] and [Fields]. The client needs the verbs list and watch. Each loop has a watch of its own, which
// is closed when the loop ends.
func (t Typed[T]) ListAndWatch(ctx context.Context, opts ...Option) iter.Seq2[Delta[T], error] {
	return func(yield func(Delta[T], error) bool) {
		coreOf(t).listAndWatch(ctx, opts, func(d delta, err error) bool {
			obj, _ := d.object.(T)
			return yield(Delta[T]{Type: d.eventType, Object: obj, Err: d.err}, err)
		})
	}
}

// delta is Delta without its type.
type delta struct {
	eventType EventType
	object    kind.Instance
	err       error
}

// outagePatience outlasts an election or a restart of the control plane.
const outagePatience = 30 * time.Second

// errLoopEnded means that yield has returned false, and must not be called again.
var errLoopEnded = errors.New("the loop has ended")

// follower is one loop over ListAndWatch.
type follower struct {
	untyped
	list     *Request
	yield    func(delta, error) bool
	attempts *resume.Attempts
	position resume.Position
	listed   bool  // a list has succeeded
	final    error // ends the loop

	outage outage
}

// outage is the time since the loop was last known to be current.
type outage struct {
	since, due time.Time // due is when it is reported next
	cause      error     // of the last failure; nil if there has been none
	rejected   time.Time // since when all attempts have been rejected; zero if the last was not
	reported   bool
}

func newOutage() outage { return outage{since: time.Now(), due: time.Now().Add(outagePatience)} }

func (u untyped) listAndWatch(ctx context.Context, opts []Option, yield func(delta, error) bool) {
	_, inProcess := u.client.(Viewer)
	f := &follower{
		untyped: u, list: u.request(List, "", "", opts), yield: yield,
		attempts: resume.NewAttempts(u.client, inProcess), outage: newOutage(),
	}
	if f.final = f.checkRequest(); f.final == nil {
		f.run(undecodable.Allow(ctx, u.kind))
	}
	if !errors.Is(f.final, errLoopEnded) {
		yield(delta{}, f.final)
	}
}

func (f *follower) checkRequest() error {
	if f.client == nil || f.kind == nil {
		return errors.New("ListAndWatch needs the result of client.For with a client and a kind")
	}
	supported := &Request{Verb: List, Kind: f.kind, Namespace: f.list.Namespace}
	supported.List.LabelSelector, supported.List.FieldSelector = f.list.List.LabelSelector, f.list.List.FieldSelector
	if !reflect.DeepEqual(f.list, supported) {
		return fmt.Errorf("list and watch %s: the only options are InNamespace, Labels and Fields; for a revision, use Watch", f.kind)
	}
	return nil
}

// run returns once it has set f.final.
func (f *follower) run(ctx context.Context) {
	for f.final == nil {
		opened, err := f.attempt(ctx)
		switch {
		case f.final != nil:
		case ctx.Err() != nil:
			f.final = ctx.Err()
		case f.isFinal(err):
			f.final = err
		default:
			f.outage.cause = err
			delay := f.attempts.End(opened, f.position.Revision(), err)
			pausing, cancel := context.WithCancel(ctx)
			f.await(cancel, func() { f.attempts.Wait(pausing, delay) })
			cancel()
		}
	}
}

// isFinal takes the error of each attempt, and reports whether no retry can mend it.
func (f *follower) isFinal(err error) bool {
	if !isRejection(err) {
		f.outage.rejected = time.Time{}
		return false
	}
	if f.outage.rejected.IsZero() {
		f.outage.rejected = time.Now()
	}
	return !f.listed || !mayBeStarting(err) || time.Since(f.outage.rejected) >= outagePatience
}

// attempt follows one stream to its end, and reports whether there was one.
func (f *follower) attempt(ctx context.Context) (opened bool, err error) {
	ctx, timeout, cancel := f.attempts.Begin(ctx)
	defer cancel()

	// A loop that has been told of an outage learns of its end from the list.
	lists := f.attempts.MustList || f.outage.reported
	var view *View
	defer func() {
		if view != nil && view.Watcher != nil {
			_ = view.Watcher.Close()
		}
	}()
	f.await(cancel, func() { view, err = f.open(ctx, lists, timeout) })
	switch {
	case err != nil || f.final != nil:
		return false, err
	case lists:
		f.sendList(ctx, view)
	case f.outage.reported: // while the watch was being opened
		return false, resume.ErrUnusable
	}

	began, from := time.Now(), f.position.Revision()
	for err == nil && f.final == nil {
		if err = ctx.Err(); err == nil {
			err = f.sendNext(ctx, view.Watcher)
		}
	}

	advanced := f.position.Revision() > from
	if advanced {
		f.attempts.ResetBackoff() // or a connection that breaks often would leave the loop ever further behind
	}
	if lists || advanced || time.Since(began) >= resume.WorkingStream {
		f.outage = newOutage()
	}
	return true, err
}

func (f *follower) open(ctx context.Context, lists bool, timeoutSeconds *int64) (*View, error) {
	req := *f.list
	req.List.TimeoutSeconds = timeoutSeconds
	if lists {
		return Open(ctx, f.client, &req)
	}

	req.Verb, req.List.AllowWatchBookmarks = Watch, true
	req.List.ResourceVersion = FormatRevision(f.position.Resume())
	w, err := f.client.Watch(ctx, &req)
	if err != nil {
		return nil, err
	}
	return &View{Watcher: w}, nil
}

// await calls work in another goroutine, and reports the outage meanwhile, so that a request that hangs is not hidden either. If the loop
// ends first, even by a panic, await calls cancel and waits for work.
func (f *follower) await(cancel context.CancelFunc, work func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		work()
	}()
	finished := false
	defer func() {
		if !finished {
			cancel()
			<-done
		}
	}()

	for !finished && f.final == nil {
		select {
		case <-done:
			finished = true
		case <-time.After(time.Until(f.outage.due)):
			f.reportOutage()
		}
	}
}

func (f *follower) reportOutage() {
	cause := f.outage.cause
	if cause == nil {
		cause = errors.New("the server has not responded")
	}

	lasted := time.Since(f.outage.since).Round(time.Second)
	f.send(delta{}, fmt.Errorf("cannot list or watch %s for %v, still trying: %w", f.kind, lasted, cause))
	f.outage.reported, f.outage.due = true, time.Now().Add(outagePatience)
}

// sendList ignores the attempt's deadline, or a slow loop would never see the end of a list.
func (f *follower) sendList(ctx context.Context, view *View) {
	f.send(delta{eventType: Reset}, nil)
	for _, obj := range view.Items {
		if errors.Is(ctx.Err(), context.Canceled) {
			return
		}
		f.sendObject(Added, obj)
	}
	f.send(delta{eventType: Synced}, nil)

	f.position, f.listed = resume.After(view.Revision), true
	view.Items = nil // the stream can last for hours
}

// sendNext waits for an event. An error ends the stream.
func (f *follower) sendNext(ctx context.Context, w Watcher) error {
	e, err := w.Next(ctx)
	if err != nil {
		return err
	}
	if e.Type == Bookmark {
		return f.position.Bookmark(e.Revision)
	}
	if e.Object == nil {
		return fmt.Errorf("%w: a %s event has no object", resume.ErrUnusable, e.Type)
	}

	if e.Revision == 0 { // a client of the application's may leave it out
		if e.Revision, err = ParseRevision(e.Object.GetResourceVersion()); err != nil {
			return fmt.Errorf("%w: %w", resume.ErrUnusable, err)
		}
	}
	isNew, err := f.position.Event(string(e.Type), e.Object, e.Revision)
	if isNew {
		f.sendObject(e.Type, e.Object)
	}
	return err
}

func (f *follower) sendObject(eventType EventType, obj kind.Instance) {
	if f.final != nil {
		return
	}
	if _, f.final = f.checked(Watch, obj); f.final != nil {
		return
	}

	d := delta{eventType: eventType, object: obj}
	if undecodable.Is(obj) {
		d.err = undecodable.Reason(f.kind, obj)
		if eventType != Deleted {
			d.eventType = Undecodable
		}
	}
	f.send(d, nil)
}

func (f *follower) send(d delta, err error) {
	if f.final == nil && !f.yield(d, err) {
		f.final = errLoopEnded
	}
}

// isRejection reports whether the server has found the request itself wrong, and not just its time or its revision.
func isRejection(err error) bool {
	var status apierrors.APIStatus
	if !errors.As(err, &status) {
		return false
	}
	switch code := status.Status().Code; code {
	case http.StatusRequestTimeout, http.StatusGone, http.StatusTooManyRequests:
		return false
	default:
		return code >= 400 && code < 500
	}
}

// mayBeStarting reports whether a rejection can come from a server that has yet to load its CRDs or keys, or from a proxy in front of it.
func mayBeStarting(err error) bool { return apierrors.IsNotFound(err) || apierrors.IsUnauthorized(err) }
