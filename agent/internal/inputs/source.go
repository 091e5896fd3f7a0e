package inputs

import (
	"context"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	// inputPatience is how long a read waits for the control plane if there is an earlier value.
	inputPatience = 2 * time.Second
	fetchTimeout  = 15 * time.Second

	// The pause between two fetches doubles from minFetchDelay up to a limit that depends on why there is no watch.
	minFetchDelay  = 100 * time.Millisecond
	offlineDelay   = 5 * time.Second
	pollInterval   = 30 * time.Second // the watch is denied, as by release 81e41234, or exceeds the server's limits
	deniedInterval = 10 * time.Minute // the object is denied, which can end without a change of the unit
)

// source reads one object for all Readers. It fetches the object on request, and watches it once it is followed. One goroutine sends all
// requests and publishes all values, so a value never replaces a newer one.
type source struct {
	cache *Cache
	key   inputKey
	stop  context.CancelFunc
	wake  chan struct{} // asks for a fetch

	latest *inputValue // only run uses it

	subscriptions map[*subscription]bool
	followed      bool          // permanently
	watching      bool          // the subscriptions get each change
	offline       bool          // the last fetch has failed, or is slow
	failure       error         // of the last fetch
	started       int           // the number of the last fetch
	answered      int           // the number of the last fetch that has published a value
	progress      chan struct{} // closed and replaced when answered or offline changes
}

// request asks for a fetch that starts after the call, and returns its number. The caller holds the mutex.
func (s *source) request() int {
	rungroup.Notify(s.wake)
	return s.started + 1
}

// follow starts the watch. The caller holds the mutex.
func (s *source) follow() {
	if !s.followed {
		s.followed = true
		s.request()
	}
}

// change changes the source's state, and wakes the reads that wait.
func (s *source) change(apply func()) {
	s.cache.mu.Lock()
	defer s.cache.mu.Unlock()
	apply()
	close(s.progress)
	s.progress = make(chan struct{})
}

func (s *source) run(ctx context.Context) {
	for delay := minFetchDelay; ctx.Err() == nil; delay *= 2 {
		revision, followed, err := s.fetch(ctx)
		if err != nil {
			delay = min(delay, offlineDelay)
			rungroup.Sleep(ctx, jitter(delay))
			continue
		}
		if began := time.Now(); revision != 0 {
			s.watch(ctx, revision)
			if time.Since(began) >= pollInterval {
				delay = minFetchDelay
			}
		}
		var poll <-chan time.Time
		switch {
		case !followed:
			delay = minFetchDelay
		case apierrors.IsForbidden(s.latest.err):
			delay = min(delay, deniedInterval)
			poll = time.After(jitter(delay))
		default:
			delay = min(delay, pollInterval)
			poll = time.After(jitter(delay))
		}
		select {
		case <-poll:
		case <-s.wake:
		case <-ctx.Done():
		}
	}
}

// jitter keeps the agents of a fleet from retrying together.
func jitter(limit time.Duration) time.Duration { return limit - rand.N(limit/2) }

// fetch reads and publishes the object. It returns the revision from which to watch it, or 0 if it is not followed or cannot be watched.
func (s *source) fetch(ctx context.Context) (revision int64, followed bool, err error) {
	var number int
	s.change(func() {
		select {
		case <-s.wake: // this fetch serves all requests so far
		default:
		}
		s.started++
		number, followed = s.started, s.followed
	})
	slow := time.AfterFunc(inputPatience, func() {
		s.change(func() { s.offline = s.offline || s.answered < number })
	})
	defer slow.Stop()
	one, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	var obj kind.Instance
	if followed {
		obj, revision, err = s.list(one)
	}
	if !followed || apierrors.IsForbidden(err) {
		obj, err = s.get(one)
	}
	if err != nil && s.cache.disconnected(err) {
		s.cache.log.Debug("cannot read an object for a unit; retrying", zap.String("name", s.key.name), zap.Error(err))
		s.change(func() { s.offline, s.failure = true, err })
		return 0, followed, err
	}
	s.publish(&inputValue{obj, err})
	s.change(func() { s.answered, s.offline, s.failure, s.watching = number, false, nil, revision != 0 })
	return revision, followed, nil
}

func objectsOf(s *source) client.Typed[kind.Instance] {
	return client.For(s.cache.client, kind.Untyped(s.key.kind))
}

// selectObject is the client.Option that restricts a list or a watch to the object.
func (s *source) selectObject(r *client.Request) {
	r.Namespace, r.List.FieldSelector = s.key.namespace, fields.OneTermEqualSelector("metadata.name", s.key.name).String()
}

// list is like get, and also returns a revision, even with NotFound.
func (s *source) list(ctx context.Context) (kind.Instance, int64, error) {
	page, err := objectsOf(s).List(ctx, s.selectObject)
	switch {
	case err != nil:
		return nil, 0, err
	case len(page.Items) == 0:
		return nil, page.Revision, s.key.notFound()
	}
	return page.Items[0], page.Revision, nil
}

// get reads the object. The API server also responds with Forbidden if its authorizer fails, as when it loses quorum. That must not take
// a Secret from a unit, so a new denial counts only if it is repeated after another request has succeeded.
func (s *source) get(ctx context.Context) (kind.Instance, error) {
	obj, err := objectsOf(s).Get(ctx, s.key.namespace, s.key.name)
	if !apierrors.IsForbidden(err) || (s.latest != nil && apierrors.IsForbidden(s.latest.err)) {
		return obj, err
	}
	c := s.cache
	if _, err := client.For(c.client, kind.Untyped(c.own.kind)).Get(ctx, "", c.own.name); err != nil && c.disconnected(err) {
		return nil, err
	}
	return objectsOf(s).Get(ctx, s.key.namespace, s.key.name)
}

func (k inputKey) notFound() error { return apierrors.NewNotFound(k.kind.GroupResource(), k.name) }

// watch publishes the changes after a revision, and serves requests for a fetch, until the watch ends or a fetch fails.
func (s *source) watch(ctx context.Context, revision int64) {
	var receiving sync.WaitGroup
	defer receiving.Wait()
	defer s.change(func() { s.watching = false })
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	events, from := make(chan client.Event), revision
	receiving.Go(func() { s.receive(ctx, from, events) })
	for revision != 0 {
		select {
		case <-s.wake:
			revision, _, _ = s.fetch(ctx) // run repeats one that fails
		case e, open := <-events:
			switch {
			case !open:
				return
			case e.Type == client.Bookmark:
				s.publish(s.latest) // retries a failed write to the disk
			case e.Revision <= revision: // a fetch has overtaken the watch
			case e.Type == client.Deleted:
				s.publish(&inputValue{err: s.key.notFound()})
			default:
				s.publish(&inputValue{object: e.Object})
			}
		}
	}
}

// receive passes on the events after a revision, and closes the channel when that fails. The next fetch finds out why.
func (s *source) receive(ctx context.Context, from int64, events chan<- client.Event) {
	defer close(events)
	for from != 0 {
		from = s.receiveOnce(ctx, from, events)
	}
}

// receiveOnce follows one watch. If that has only timed out, it returns where to resume without reading the object again; otherwise 0.
func (s *source) receiveOnce(ctx context.Context, from int64, events chan<- client.Event) int64 {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	bookmarks := func(r *client.Request) { r.List.AllowWatchBookmarks = true }
	watcher, err := objectsOf(s).Watch(ctx, s.selectObject, client.FromRevision(from), bookmarks)
	if err != nil {
		return 0
	}
	defer watcher.Close()
	for last := (client.Event{}); ; {
		e, err := watcher.Next(ctx)
		if errors.Is(err, io.EOF) && last.Type == client.Bookmark {
			return last.Revision
		}
		if err != nil {
			return 0
		}
		select {
		case events <- e:
			last = e
		case <-ctx.Done():
			return 0
		}
	}
}

// publish gives a value to the subscriptions. It is on the disk before a unit can act on it.
func (s *source) publish(value *inputValue) {
	s.latest = value
	s.cache.mu.Lock()
	subscriptions := slices.Collect(maps.Keys(s.subscriptions))
	s.cache.mu.Unlock()
	for _, sub := range subscriptions {
		sub.save(value)
	}
	s.cache.mu.Lock()
	defer s.cache.mu.Unlock()
	for _, sub := range subscriptions {
		sub.update(value)
	}
}
