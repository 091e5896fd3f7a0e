package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/keelson-dev/keelson/store/internal/mvcc"
	"github.com/keelson-dev/keelson/watch"
)

// EventType says what happened to a key.
type EventType uint8

const (
	// EventPut is a key that was created or changed.
	EventPut EventType = iota
	// EventDelete is a key that was deleted, by a request or because its lease ended.
	EventDelete
)

func (t EventType) String() string {
	switch t {
	case EventPut:
		return "PUT"
	case EventDelete:
		return "DELETE"
	default:
		return fmt.Sprintf("EventType(%d)", uint8(t))
	}
}

// Event is one change of one key. It is shared by all watchers and must not be changed.
type Event struct {
	Type EventType
	// KV is the new version. Of a deletion it has Key and ModRevision only.
	KV *KV
	// PrevKV is the version before; nil if the key did not exist, the version is compacted, or it was not asked for.
	// Of the events of the compact revision itself it may be missing, since only they can still be read and not what
	// was before.
	PrevKV *KV
}

// WatchRequest asks for the events of a key or a range, as RangeRequest says.
type WatchRequest struct {
	Key, End []byte
	// Revision is the first revision wanted; 0 means after the newest.
	Revision int64
	// PrevKV gives events their PrevKV.
	PrevKV bool
	// NoPut and NoDelete leave out events of that type.
	NoPut, NoDelete bool
	// Initial makes the first batch hold the current values, as puts in key order and without PrevKV. Later batches have every change
	// since. It cannot be combined with Revision or NoPut.
	Initial bool
	// RequireLeader fails the watch with ErrNoLeader if this member knows no leader when it is opened, or later for three seconds.
	// Without it, a watch on a member that is cut off stays silent until the member is back.
	RequireLeader bool
}

func (r *WatchRequest) validate() error {
	switch {
	case r.Revision < 0:
		return fmt.Errorf("%w: Revision is %d", ErrInvalid, r.Revision)
	case len(r.Key) == 0:
		return ErrEmptyKey
	case r.Initial && r.Revision != 0:
		return fmt.Errorf("%w: Revision is %d, and must be 0 with Initial", ErrInvalid, r.Revision)
	case r.Initial && r.NoPut:
		return fmt.Errorf("%w: NoPut would omit the values that Initial asks for", ErrInvalid)
	}
	return nil
}

func (r *WatchRequest) selector() (sel watch.Selector) {
	switch {
	case len(r.End) == 0:
		sel.Key = string(r.Key)
	case len(r.End) == 1 && r.End[0] == 0:
		if len(r.Key) != 1 || r.Key[0] != 0 {
			sel.From = string(r.Key)
		}
	default:
		sel.From, sel.To = string(r.Key), string(r.End)
	}
	return sel
}

// WatchBatch is what Next returns.
type WatchBatch struct {
	// Events in order of their revisions; transactions are whole. Empty after Progress. Watchers share the slice: it
	// must not be changed.
	Events []Event
	// Revision is the revision up to which the watcher has now seen everything.
	Revision int64
	// Initial marks the batch that WatchRequest.Initial asks for. It is complete, and is delivered even if there are no keys.
	Initial bool
}

// Watcher delivers the events of one Watch. It has one reader; Progress and Close may be called from anywhere.
type Watcher struct {
	store  *Store
	req    WatchRequest
	start  int64
	cursor eventCursor
	closed atomic.Bool
	seen   int64 // the revision up to which everything was delivered

	initial *WatchBatch // nil once it is delivered
	backlog backlog     // precedes the cursor
	// led and release are the results of Store.WithLeader, or nil without RequireLeader.
	led     context.Context
	release context.CancelFunc
}

// Watch opens a watcher. Key "\x00" with End "\x00" watches everything. It fails with ErrCompacted if the history
// from Revision on is gone; Error.Revision is then the oldest that can be watched from. Close the watcher when done.
//
// A Revision in the future is waited for. In a store that was restored or recovered, one that is more than 10,000 ahead of the
// cluster is taken to be from before that, and fails with ErrCompacted.
func (s *Store) Watch(ctx context.Context, req WatchRequest) (*Watcher, error) {
	if err := req.validate(); err != nil {
		return nil, &Error{Op: "watch", Key: string(req.Key), Err: err}
	}
	w := &Watcher{store: s, req: req}
	open := w.open
	if req.RequireLeader {
		open = w.openWithLeader
	}
	if err := open(ctx); err != nil {
		return nil, err
	}
	s.observers.watchers.Add(1)
	s.metrics.watching(1)
	return w, nil
}

func (w *Watcher) open(ctx context.Context) error {
	s, req := w.store, w.req
	for {
		// From a revision that is given, what this member has or will have is all that is needed.
		v, err := s.view(ctx, "watch", req.Revision > 0)
		if err != nil {
			return err
		}
		if err := s.checkWatchStart(ctx, v, req); err != nil {
			return err
		}
		w.start, w.backlog = cmp.Or(req.Revision, v.revision+1), v.backlogOf(&req)
		from := max(w.start, w.backlog.last+1)
		w.cursor, err = logOf(s).Open(from, req.selector())
		if req.Revision == 0 && errors.Is(err, ErrCompacted) {
			continue // a compaction has overtaken the view
		}
		if err != nil {
			return w.fail(err)
		}
		if req.Initial {
			w.initial = &WatchBatch{Revision: v.revision, Initial: true}
			v.ascend(req.Key, req.End, v.revision, func(at *mvcc.Version) bool {
				w.initial.Events = append(w.initial.Events, Event{Type: EventPut, KV: kvOf(at)})
				return true
			})
		}
		return nil
	}
}

// openWithLeader is open for a watcher that must not wait without a leader, now or in Next.
func (w *Watcher) openWithLeader(ctx context.Context) error {
	opening, cancel := w.store.WithLeader(ctx)
	defer cancel()
	if err := w.open(opening); err != nil {
		if ctx.Err() == nil && opening.Err() != nil {
			return w.fail(context.Cause(opening))
		}
		return err
	}
	w.led, w.release = w.store.WithLeader(context.Background())
	context.AfterFunc(w.led, w.cursor.Progress) // wakes Next
	return nil
}

// Start returns the first revision whose changes the watcher delivers.
func (w *Watcher) Start() int64 { return w.start }

// Next waits for events. It fails with ctx's error, after which the watcher can still be used; with ErrCompacted when
// the watcher fell behind what is kept; with ErrClosed when it or the store was closed, or this member was sent a
// snapshot in place of history: watching again from the next revision loses nothing.
// The same holds after ErrNoLeader.
func (w *Watcher) Next(ctx context.Context) (WatchBatch, error) {
	if err := ctx.Err(); err != nil {
		return WatchBatch{}, err
	}
	return w.next(func() ([]watch.Event[Event], int64, error) { return w.cursor.Next(ctx) })
}

// TryNext is Next that does not wait; without events the batch has none.
func (w *Watcher) TryNext() (WatchBatch, error) { return w.next(w.cursor.TryNext) }

func (w *Watcher) next(read func() ([]watch.Event[Event], int64, error)) (WatchBatch, error) {
	if err := w.interrupted(); err != nil {
		return WatchBatch{}, w.end(err)
	}
	if batch := w.initial; batch != nil {
		w.initial = nil
		w.store.metrics.gave(len(batch.Events))
		return *batch, nil
	}
	for w.backlog.next != 0 {
		events, revision, err := w.backlog.read(w.store.current.Load())
		if err != nil {
			return WatchBatch{}, w.end(err)
		}
		if batch := w.batch(events, revision); len(batch.Events) > 0 {
			return batch, nil
		}
	}
	for {
		events, revision, err := read()
		if err == nil && len(events) == 0 {
			err = w.interrupted()
		}
		if err != nil {
			return WatchBatch{}, w.end(err)
		}
		if batch := w.batch(events, revision); len(batch.Events) > 0 || len(events) == 0 {
			return batch, nil
		}
	}
}

// interrupted returns an error if the watcher is closed, or has lost the leader that it requires.
func (w *Watcher) interrupted() (err error) {
	if w.led != nil {
		err = context.Cause(w.led)
	}
	if w.closed.Load() { // checked last, because Close also cancels led
		return ErrClosed
	}
	return err
}

// Progress makes the current Next, or else the coming one, return at once, if need be without events, and with the
// revision up to which everything has been delivered.
func (w *Watcher) Progress() { w.cursor.Progress() }

// Close ends the watcher.
func (w *Watcher) Close() error {
	if w.closed.CompareAndSwap(false, true) {
		w.store.observers.watchers.Add(-1)
		w.store.metrics.watching(-1)
	}
	if w.led != nil {
		w.release()
	}
	return w.cursor.Close()
}

// end is fail of a watcher that was open.
func (w *Watcher) end(err error) error {
	err = w.fail(err)
	w.store.metrics.fellBehind(err)
	return err
}

func (w *Watcher) batch(events []watch.Event[Event], revision int64) WatchBatch {
	batch := WatchBatch{Revision: revision}
	w.seen = max(w.seen, revision)
	switch {
	case len(events) == 0:
	case !w.req.NoPut && !w.req.NoDelete:
		batch.Events = w.store.deliver(events, w.req.PrevKV)
	default:
		batch.Events = make([]Event, 0, len(events))
		for i := range events {
			e := events[i].Value
			if e.Type == EventPut && w.req.NoPut || e.Type == EventDelete && w.req.NoDelete {
				continue
			}
			if !w.req.PrevKV {
				e.PrevKV = nil
			}
			batch.Events = append(batch.Events, e)
		}
	}
	w.store.metrics.gave(len(batch.Events))
	return batch
}

func (w *Watcher) fail(err error) error {
	failed := &Error{Op: "watch", Key: string(w.req.Key), Err: err}
	var compacted *watch.CompactedError
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return err
	case errors.As(err, &compacted) && compacted.CompactRevision < max(w.start, w.seen+1):
		failed.Err = ErrClosed // a snapshot took the history's place, and what this one wants is still to come
	case errors.As(err, &compacted):
		failed.Err, failed.Revision = ErrCompacted, compacted.CompactRevision+1
	case errors.Is(err, watch.ErrClosed):
		failed.Err = ErrClosed
	case errors.Is(err, watch.ErrSelector): // From is not below To: a range without keys
		failed.Err = fmt.Errorf("%w: End %q is not above Key", ErrInvalid, w.req.End)
	}
	return failed
}
