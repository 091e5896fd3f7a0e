package controller

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/conn/resume"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
)

// informer is Informer without its type. Two goroutines run it: one follows the stream, the other calls handlers, so that a slow handler, or
// one added late, is no matter of the stream. Readers of an informer in the server's process follow the stream too, see cache.
type informer struct {
	client  client.Client
	kind    *kind.Kind
	cfg     InformerConfig
	accepts func(kind.Instance) bool
	logger  *zap.Logger
	metrics *metrics
	cache   *cache
	synced  chan struct{}
	running atomic.Bool
	told    atomic.Int64 // handlers know everything up to here
	unknown syncmap.Map  // the names of missing indexes that have been reported

	emptyIfUnserved bool        // see ManagerConfig.EmptyIfUnserved
	absent          atomic.Bool // the view is empty because the server lacks the kind
	optional        atomic.Bool // its manager was asked for it only in Optionally
	served          atomic.Bool // a stream has been open

	manager atomic.Pointer[Manager] // the latest that lists its troubles; nil if there is none

	mu        sync.Mutex
	newcomers []func(old, new kind.Instance)
	barriers  []chan struct{} // closed when the goroutine that calls handlers comes round
	watcher   client.Watcher  // of the present stream, or nil
	switched  chan struct{}   // closed when watcher changes
	alone     time.Time       // since when there is no watcher
	failure   error           // why the last stream ended or could not be opened
	attempts  attempts

	placeholderHandlers []func(Key) // guarded by mu; see onUndecodable
}

func newInformer(c client.Client, k *kind.Kind, cfg InformerConfig, accepts func(kind.Instance) bool) *informer {
	logger := cfg.Logger
	if logger == nil {
		logger = zap.NewNop()
	}
	i := &informer{
		client: c, kind: k, cfg: cfg, accepts: accepts,
		logger: logger.With(zap.String("kind", k.Name)),
		synced: make(chan struct{}), switched: make(chan struct{}),
	}
	i.cache = newCache(i.check)
	i.cache.addIndex(dependentsIndex, ownerUIDs)
	return i
}

func (i *informer) addIndex(name string, values func(kind.Instance) []string) error {
	if first := i.cache.indexFunc(name); first != nil {
		i.compareIndex(name, first, values)
		return nil
	}
	if i.running.Load() {
		return fmt.Errorf("add index %q to the informer of %s: %w", name, i.kind, ErrRunning)
	}
	i.cache.addIndex(name, func(obj kind.Instance) (under []string) {
		i.survive("an index", obj, func() { under = values(obj) })
		return under
	})
	return nil
}

func (i *informer) onChange(f func(old, new kind.Instance)) {
	i.mu.Lock()
	i.newcomers = append(i.newcomers, f)
	i.mu.Unlock()
	i.cache.nudge()
}

// Run is Informer.Run.
func (i *informer) Run(ctx context.Context) error {
	if i.running.Swap(true) {
		return fmt.Errorf("informer of %s: %w", i.kind, ErrAlreadyRun)
	}
	i.mu.Lock()
	i.alone = time.Now()
	i.mu.Unlock()
	// A caller in this module that accepts placeholders gets them like any other object.
	i.cache.showsPlaceholders = undecodable.PolicyOf(ctx).Allows(i.kind)
	if !i.cache.showsPlaceholders {
		ctx = undecodable.Allow(ctx, i.kind)
	}
	var following sync.WaitGroup
	following.Go(func() { i.follow(ctx) })
	defer following.Wait()
	var handlers []func(old, new kind.Instance)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-i.cache.wake:
			handlers = i.tell(handlers)
		}
	}
}

// tell tells handlers what they don't know yet, and takes over those that were added, which are told what there is.
func (i *informer) tell(handlers []func(old, new kind.Instance)) []func(old, new kind.Instance) {
	i.mu.Lock()
	newcomers, barriers := i.newcomers, i.barriers
	i.newcomers, i.barriers = nil, nil
	i.mu.Unlock()
	n := i.cache.toTell(len(newcomers) > 0)
	for _, c := range n.changes {
		about := c.new
		if about == nil {
			about = c.old
		}
		for _, f := range handlers {
			i.survive("a handler", about, func() { f(c.old, c.new) })
		}
	}
	for _, f := range newcomers {
		for _, obj := range n.all {
			i.survive("a handler", obj, func() { f(nil, obj) })
		}
	}
	for _, key := range n.undecodable {
		i.tellUndecodable(key)
	}
	i.told.Store(n.revision)
	if len(n.changes) > 0 {
		i.metrics.told(i.resource(), n.since)
	}
	if n.complete {
		select {
		case <-i.synced:
		default:
			close(i.synced)
		}
	}
	for _, b := range barriers {
		close(b)
	}
	return append(handlers, newcomers...)
}

// follow keeps a stream open until ctx ends. It continues where the last one ended while the server has that history.
func (i *informer) follow(ctx context.Context) {
	defer i.resetAttempts()
	attempts := resume.NewAttempts(i.client, i.inProcess())
	for ctx.Err() == nil {
		began := time.Now()
		hang := i.beginAttempt()
		opened, err := i.stream(ctx, attempts)
		hang.Stop()
		if ctx.Err() != nil {
			return
		}

		i.endAttempt(began, err)
		absent := i.showEmpty(opened, err)
		i.logTrouble()
		delay := attempts.End(opened, i.cache.revisionNow(), err)
		attempts.MustList = attempts.MustList || absent

		switch {
		case delay == 0: // the server ended it in order
		case attempts.Failures() == 5 && !absent:
			i.logger.Warn("informer cannot follow its kind, keeps trying", zap.Error(err), zap.Duration("retry", delay))
		default:
			i.logger.Debug("informer stream ended", zap.Error(err), zap.Duration("retry", delay))
		}
		attempts.Wait(ctx, delay)
	}
}

// stream follows one stream to its end. opened reports whether there was one.
func (i *informer) stream(ctx context.Context, attempts *resume.Attempts) (opened bool, err error) {
	ctx, timeout, cancel := attempts.Begin(ctx)
	defer cancel()
	w, err := i.open(ctx, attempts.MustList, timeout)
	if err != nil {
		return false, err
	}
	i.noteServed()
	i.setWatcher(w)
	defer i.setWatcher(nil)
	defer func() { _ = w.Close() }()
	next := func() error {
		event, err := w.Next(ctx)
		if err != nil {
			return err
		}
		return i.cache.take(event)
	}
	if live, ok := w.(polled); ok {
		defer i.cache.attach(nil)
		next = func() error {
			if err := live.Wait(ctx); err != nil {
				return err
			}
			return i.cache.pull()
		}
	}
	for err == nil {
		if err = next(); err == nil && i.cache.behind() {
			err = i.barrier(ctx)
		}
	}
	return true, err
}

// inProcess reports whether the server is in this process, so that there is no connection that could die unnoticed.
func (i *informer) inProcess() bool {
	_, ok := i.client.(client.Viewer)
	return ok
}

// open continues the watch where it ended or fills the cache anew and watches from there. timeout is the watch's, in seconds.
func (i *informer) open(ctx context.Context, anew bool, timeout *int64) (client.Watcher, error) {
	if revision := i.cache.resume(); !anew && revision > 0 {
		req := i.request(client.Watch)
		req.List.ResourceVersion = client.FormatRevision(revision)
		req.List.AllowWatchBookmarks, req.List.TimeoutSeconds = true, timeout
		w, err := i.client.Watch(ctx, req)
		if live, ok := w.(polled); ok {
			i.cache.attach(live)
		}
		return w, err
	}
	req := i.request(client.List)
	req.List.TimeoutSeconds = timeout
	view, err := client.Open(ctx, i.client, req)
	if err != nil {
		return nil, err
	}
	for n, obj := range view.Items {
		if obj == nil || !i.accepts(obj) {
			_ = view.Watcher.Close()
			return nil, fmt.Errorf("list %s: item %d is a %T", i.kind, n, obj)
		}
	}
	live, _ := view.Watcher.(polled)
	i.cache.replace(view.Items, view.Revision, live)
	return view.Watcher, nil
}

func (i *informer) request(verb client.Verb) *client.Request {
	req := &client.Request{Verb: verb, Kind: i.kind, Namespace: i.cfg.Namespace}
	req.List.LabelSelector, req.List.FieldSelector = i.cfg.LabelSelector, i.cfg.FieldSelector
	return req
}

// check finds the revision of an event, which falls back to its object's, or what is wrong with it.
func (i *informer) check(event client.Event) (int64, error) {
	switch event.Type {
	case client.Added, client.Modified, client.Deleted:
		if event.Object == nil || !i.accepts(event.Object) {
			return 0, fmt.Errorf("watch %s: a %s event carries a %T", i.kind, event.Type, event.Object)
		}
	case client.Bookmark:
	default:
		return 0, fmt.Errorf("watch %s: unknown event type %q", i.kind, event.Type)
	}
	if event.Revision != 0 || event.Object == nil {
		return event.Revision, nil
	}
	revision, err := client.ParseRevision(event.Object.GetResourceVersion())
	if err != nil {
		return 0, fmt.Errorf("watch %s: %w", i.kind, err)
	}
	return revision, nil
}

// resource is such as deployments.apps.
func (i *informer) resource() string { return i.kind.GroupResource().String() }

// state is what metrics tell of the informer.
func (i *informer) state() informerState {
	i.mu.Lock()
	w, alone := i.watcher, i.alone
	i.mu.Unlock()
	i.cache.mu.RLock()
	defer i.cache.mu.RUnlock()
	s := informerState{objects: i.cache.objects.Len(), untold: len(i.cache.untold)}
	if w == nil && !alone.IsZero() {
		s.late = time.Since(alone)
	}
	return s
}

func (i *informer) setWatcher(w client.Watcher) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.watcher, i.alone = w, time.Now()
	if w != nil {
		i.attempts.running, i.attempts.opened = time.Time{}, i.alone
	}
	close(i.switched)
	i.switched = make(chan struct{})
}
