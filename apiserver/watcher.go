package apiserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/watch"
)

// rightsEvery is how often a watch's user is asked for the right to it again. Upstream never asks.
const rightsEvery = time.Minute

// leastFarewell is the longest time-out, in seconds, that ends without a last bookmark: upstream sends it so long before.
const leastFarewell = 2

// maxTimeout is the longest time-out of a watch, in seconds: a year.
const maxTimeout = 365 * 24 * 60 * 60

// errClosed ends a watch that its reader closed.
var errClosed = errors.New("the watch was closed")

// watcher is a cursor over a kind's log and a filter. Next belongs to one reader, everything else to anybody.
type watcher struct {
	call   *call
	sel    *selector
	log    changeLog
	cursor changeCursor
	ctx    context.Context // bounds the stream, as client.Client promises
	period context.Context // ends the stream when the quorum is lost

	// the reader's
	initial    []*entry // still to be sent as ADDED
	endInitial bool     // then this bookmark
	start      int64    // the revision of initial
	batch      []watch.Event[change]
	next       client.Event // taken from batch, when peeked
	peeked     bool
	upTo       int64 // everything up to here is in batch or was sent
	owed       int64 // a bookmark of at least this revision is to be sent; 0 means none
	farewell   bool  // the bookmark before the time-out was sent, or there is none

	progress atomic.Bool // RequestProgress was called
	tick     atomic.Bool // a bookmark is due
	timedOut atomic.Bool // the client's time-out is over
	doubtful atomic.Bool // the user's rights may have changed
	closed   atomic.Bool

	bookmarks *time.Timer // nil: no bookmarks
	timeout   *time.Timer // nil: none
	rights    *time.Timer // nil: the user may do anything
	detach    func() bool // from ctx
	unbind    func() bool // from period
	closing   sync.Once
}

var (
	_ client.Progresser = (*watcher)(nil)
	_ client.Buffered   = (*watcher)(nil)
	_ client.Poller     = (*watcher)(nil)
)

// converting is a watcher of a version that is not the stored one: its events may wait for a webhook, so it is no client.Poller.
type converting struct {
	client.Watcher
	client.Progresser
	client.Buffered
	decodeErrorSource
}

// public is the watcher as clients get it.
func (w *watcher) public() client.Watcher {
	if w.call.foreign() {
		return converting{retyped{w}, w, w, w}
	}
	if w.call.kind.Hub != nil {
		return converting{w, w, w, w}
	}
	return w
}

// watch opens the stream that the request asks for.
func (c *call) watch(ctx context.Context) (*watcher, error) {
	o := &c.req.List
	if o.SendInitialEvents == nil && o.ResourceVersionMatch == "" && (o.ResourceVersion == "" || o.ResourceVersion == "0") {
		o.SendInitialEvents, o.ResourceVersionMatch = new(true), metav1.ResourceVersionMatchNotOlderThan // what it has always meant
	}
	if err := checkListOptions(o, true); err != nil {
		return nil, err
	}
	sel, err := c.selector()
	if err != nil {
		return nil, err
	}
	revision, err := client.ParseRevision(o.ResourceVersion)
	if err != nil {
		return nil, badVersion(o.ResourceVersion, err)
	}
	initial := revision == 0
	if o.SendInitialEvents != nil {
		initial = *o.SendInitialEvents
	}
	period := c.server.quorum.current()
	if err := during(ctx, period, func(ctx context.Context) error { return c.reach(ctx, o.ResourceVersion) }); err != nil {
		if !initial && isTooNew(err) {
			return nil, notReached(revision)
		}
		return nil, err
	}
	if revision != 0 && !initial {
		return c.follow(ctx, period, sel, c.cache.view(), revision)
	}
	v, err := c.readable(ctx, sel)
	if err != nil {
		return nil, err
	}
	if initial {
		if err := c.convertScope(ctx, v, sel, ""); err != nil {
			return nil, err
		}
	}
	w, err := c.follow(ctx, period, sel, v, v.revision)
	if err != nil {
		return nil, err
	}
	if initial {
		w.initial = c.matching(v, sel)
		w.endInitial = o.SendInitialEvents != nil && o.AllowWatchBookmarks
	}
	return w, nil
}

// notReached is the 410 for a watch from a revision that the cluster has not reached, as after a restore of an older backup. Only a 410
// makes every client list again.
func notReached(revision int64) error {
	err := apierrors.NewResourceExpired(fmt.Sprintf("resource version %d is ahead of this cluster, which may have been restored", revision))
	err.ErrStatus.Details = &metav1.StatusDetails{Causes: []metav1.StatusCause{{Type: metav1.CauseTypeResourceVersionTooLarge}}}
	return err
}

func isTooNew(err error) bool {
	return apierrors.HasStatusCause(err, metav1.CauseTypeResourceVersionTooLarge)
}

// open gives a snapshot and the watcher that continues it.
func (c *call) open(ctx context.Context) (*client.View, error) {
	o := &c.req.List
	o.Limit, o.Continue, o.SendInitialEvents, o.ResourceVersionMatch = 0, "", nil, ""
	sel, err := c.selector()
	if err != nil {
		return nil, err
	}
	period := c.server.quorum.current()
	if o.ResourceVersion == "0" { // the authorizers' mirrors, which must work without quorum: health checks are authorized too
		period = context.Background()
	}
	if err := during(ctx, period, func(ctx context.Context) error { return c.reach(ctx, o.ResourceVersion) }); err != nil {
		return nil, err
	}
	v, err := c.readable(ctx, sel)
	if err != nil {
		return nil, err
	}
	if err := c.convertScope(ctx, v, sel, ""); err != nil {
		return nil, err
	}
	w, err := c.follow(ctx, period, sel, v, v.revision)
	if err != nil {
		return nil, err
	}
	return &client.View{Items: c.cached(v, sel, continueToken{ResourceVersion: v.revision}).Items, Revision: v.revision, Watcher: w.public()}, nil
}

// follow opens a watcher for what happens after a revision.
func (c *call) follow(ctx, period context.Context, sel *selector, v view, revision int64) (*watcher, error) {
	cursor, err := openCursor(v.log, revision+1, sel.events(c))
	if err != nil {
		if errors.Is(err, watch.ErrCompacted) {
			return nil, expired("too old resource version: %d (%d)", revision, v.log.CompactRevision())
		}
		if errors.Is(err, errRetired) {
			return nil, errRetired
		}
		return nil, unavailable("the server is stopping")
	}
	if err := c.alive(); err != nil { // Another cache may have taken over the log, and then v lacks its changes.
		_ = cursor.Close()
		return nil, err
	}
	w := &watcher{call: c, sel: sel, log: v.log, cursor: cursor, ctx: ctx, period: period, start: revision, upTo: revision}
	if c.req.List.AllowWatchBookmarks {
		w.bookmarks = time.AfterFunc(c.bookmarkInterval(), func() { w.wake(&w.tick) })
	}
	if s := c.req.List.TimeoutSeconds; s != nil && *s > 0 {
		w.farewell = *s <= leastFarewell
		w.timeout = time.AfterFunc(time.Duration(min(*s, maxTimeout))*time.Second, func() { w.wake(&w.timedOut) })
	}
	if c.server.authorizer != nil && !c.user.In(authn.GroupMasters) {
		w.rights = time.AfterFunc(rightsEvery, func() { w.wake(&w.doubtful) })
	}
	w.unbind = context.AfterFunc(period, func() { _ = cursor.Close() })
	w.detach = context.AfterFunc(ctx, w.release) // last, because it reads the fields above
	return w, nil
}

func (w *watcher) wake(why *atomic.Bool) {
	why.Store(true)
	w.cursor.Progress()
}

// Next waits for the next event.
func (w *watcher) Next(ctx context.Context) (client.Event, error) {
	if len(w.initial) > 0 {
		e := w.initial[0]
		w.initial[0] = nil
		if w.initial = w.initial[1:]; len(w.initial) == 0 {
			w.initial = nil
		}
		k := w.call.kind
		return client.Event{Type: client.Added, Object: e.as(k), Revision: e.rev, Forms: e.forms(k)}, nil
	}
	if w.endInitial {
		w.endInitial = false
		return client.Event{Type: client.Bookmark, Revision: w.start, InitialEventsEnd: true}, nil
	}
	for {
		ready := w.peeked
		if !ready {
			var err error
			if ready, err = w.fromBatch(ctx); err != nil {
				return client.Event{}, err
			}
		}
		if ready {
			out := w.next
			w.next, w.peeked = client.Event{}, false
			if err := w.authorizeChange(ctx); err != nil {
				return client.Event{}, err
			}
			return out, nil
		}
		if e, done, err := w.due(ctx); done {
			return e, err
		}
		events, upTo, err := w.cursor.Next(ctx)
		if err != nil {
			return client.Event{}, w.ended(ctx, err)
		}
		w.batch, w.upTo = events, max(w.upTo, upTo)
	}
}

// authorizeChange authorizes a watch of a single Secret again before each change. An agent or a node may read a Secret only while it runs
// something that needs it, and must not get a value that is written afterwards. A quiet watch costs nothing more, and ends within
// rightsEvery.
func (w *watcher) authorizeChange(ctx context.Context) error {
	if w.rights == nil || w.sel.name == "" || !w.call.kind.Is(kind.Secret.Kind()) {
		return nil
	}
	a := w.call.attributes(client.Watch)
	d, err := w.call.server.authorizer.Authorize(ctx, a)
	switch {
	case err != nil:
		err = unavailable("cannot authorize the watch again: " + err.Error())
	case !d.Allowed:
		err = authz.Forbidden(a, d.Reason)
	default:
		return nil
	}
	w.batch = nil
	w.release() // so that a reader that ignores the error cannot continue after a gap
	return err
}

// due handles everything that is not a change: bookmarks that are owed, and the time-out. Done means that Next returns.
func (w *watcher) due(ctx context.Context) (e client.Event, done bool, err error) {
	feed := w.call.server.feed
	if w.doubtful.Swap(false) {
		if d, err := w.call.server.authorizer.Authorize(ctx, w.call.attributes(client.Watch)); err == nil && !d.Allowed {
			return e, true, apierrors.NewForbidden(w.call.kind.GroupResource(), w.call.req.Name, errors.New("the right to this watch was taken away"))
		}
		w.rights.Reset(rightsEvery)
	}
	if w.progress.Swap(false) {
		now, err := w.current(ctx)
		if err != nil {
			return e, true, err
		}
		w.owed = max(w.owed, now)
	}
	last := w.timedOut.Load() && w.bookmarks != nil && !w.farewell
	if w.tick.Swap(false) || last && w.owed == 0 {
		w.owed = max(w.owed, feed.position())
	}
	if w.owed > 0 {
		if err := w.log.Advance(w.owed); err != nil && !errors.Is(err, errStopped) && !errors.Is(err, errRetired) && !errors.Is(err, watch.ErrCompacted) {
			return e, true, err
		}
		if w.upTo < w.owed {
			w.cursor.Progress()
			return e, false, nil
		}
		w.owed = 0
		w.farewell = last
		if w.bookmarks != nil && !last {
			w.bookmarks.Reset(w.call.bookmarkInterval())
		}
		return client.Event{Type: client.Bookmark, Revision: w.upTo}, true, nil
	}
	if w.timedOut.Load() {
		return e, true, io.EOF
	}
	return e, false, nil
}

// current waits until the caches have all that the store has, and returns that revision.
func (w *watcher) current(ctx context.Context) (revision int64, err error) {
	err = during(ctx, w.period, func(ctx context.Context) (err error) {
		revision, err = w.call.server.feed.current(ctx)
		return err
	})
	return revision, err
}

// event is what a change means to this watcher, in its version; false when nothing.
func (w *watcher) event(ctx context.Context, e watch.Event[change]) (out client.Event, ok bool, err error) {
	var now, old kind.Instance
	if e.Value.now != nil {
		if now, err = w.call.shared(ctx, e.Value.now); err != nil {
			return out, false, err
		}
	}
	if e.Value.old != nil {
		if old, err = w.call.shared(ctx, e.Value.old); err != nil {
			return out, false, err
		}
	}
	before := old != nil && w.sel.matches(old)
	after := now != nil && w.sel.matches(now)
	switch {
	case after && before:
		return client.Event{Type: client.Modified, Object: now, Revision: e.Revision, Forms: e.Value.now.forms(w.call.kind)}, true, nil
	case after:
		return client.Event{Type: client.Added, Object: now, Revision: e.Revision, Forms: e.Value.now.forms(w.call.kind)}, true, nil
	case before && w.call.kind.Hub != nil:
		return client.Event{Type: client.Deleted, Object: atRevision(old, e.Revision), Revision: e.Revision}, true, nil
	case before:
		gone := e.Value.gone()
		return client.Event{Type: client.Deleted, Object: gone.obj, Revision: e.Revision, Forms: &gone.enc}, true, nil
	}
	return out, false, nil
}

// ended says why the cursor failed.
func (w *watcher) ended(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, watch.ErrCompacted):
		return expired("the watch fell behind what is kept: list again")
	case errors.Is(err, errStopped), errors.Is(err, errRetired):
		return io.EOF
	case errors.Is(err, watch.ErrClosed):
		if err := w.ctx.Err(); err != nil && !w.closed.Load() {
			return err
		}
		if w.period.Err() != nil && !w.closed.Load() {
			return context.Cause(w.period)
		}
		return errClosed
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return err
}

// More reports whether Next has an event at hand. It is the reader's, as Next is. Events that have to be converted first are not at hand.
func (w *watcher) More() bool {
	if len(w.initial) > 0 || w.endInitial {
		return true
	}
	if w.call.kind.Hub != nil {
		return false
	}
	for !w.peeked {
		var err error
		if w.peeked, err = w.fromBatch(w.ctx); err != nil || w.peeked || !w.cursor.Ready() {
			break
		}
		events, upTo, err := w.cursor.TryNext()
		if err != nil {
			break // Next says it
		}
		w.batch, w.upTo = events, max(w.upTo, upTo)
	}
	return w.peeked
}

// Pending implements client.Poller.
func (w *watcher) Pending() bool {
	return len(w.initial) > 0 || w.endInitial || w.peeked || len(w.batch) > 0 || w.cursor.Pending()
}

// Wait implements client.Poller.
func (w *watcher) Wait(ctx context.Context) error {
	if err := w.cursor.Wait(ctx); err != nil {
		return err
	}
	if !w.progress.Swap(false) {
		return nil
	}
	_, err := w.current(ctx)
	return err
}

// Poll implements client.Poller. Bookmarks are Next's.
func (w *watcher) Poll(ctx context.Context) (client.Event, bool, error) {
	if len(w.initial) > 0 || w.endInitial {
		e, err := w.Next(ctx)
		return e, err == nil, err
	}
	for !w.peeked {
		var err error
		if w.peeked, err = w.fromBatch(ctx); err != nil {
			return client.Event{}, false, err
		}
		if w.peeked {
			break
		}
		position := w.call.server.feed.position() // everything up to here is in the log
		events, upTo, err := w.cursor.TryNext()
		if err != nil {
			return client.Event{}, false, w.ended(ctx, err)
		}
		if w.batch, w.upTo = events, max(w.upTo, upTo); len(events) == 0 {
			return client.Event{Revision: max(w.upTo, position)}, false, nil
		}
	}
	out := w.next
	w.next, w.peeked = client.Event{}, false
	return out, true, nil
}

// fromBatch takes the next event of the batch that concerns this watcher.
func (w *watcher) fromBatch(ctx context.Context) (ok bool, err error) {
	for len(w.batch) > 0 && !ok && err == nil {
		e := w.batch[0]
		if w.batch = w.batch[1:]; len(w.batch) == 0 {
			w.batch = nil // an empty slice would keep its array, and the objects in it, for as long as the watch is quiet
		}
		w.next, ok, err = w.event(ctx, e)
	}
	return ok, err
}

// RequestProgress makes Next answer a bookmark of the server's present revision, after the events before it.
func (w *watcher) RequestProgress() { w.wake(&w.progress) }

// Close ends the watch.
func (w *watcher) Close() error {
	w.closed.Store(true)
	w.detach()
	w.release()
	return nil
}

func (w *watcher) release() {
	w.closing.Do(func() {
		w.unbind()
		_ = w.cursor.Close()
		for _, timer := range []*time.Timer{w.bookmarks, w.timeout, w.rights} {
			if timer != nil {
				timer.Stop()
			}
		}
	})
}
