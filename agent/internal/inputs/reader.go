package inputs

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

// maintainedPrefix is the prefix of the annotations that the control plane maintains on an agent's object.
const maintainedPrefix = "agent.keelson.dev/"

// ErrClosed is the result of a read whose Reader is closed.
var ErrClosed = errors.New("the unit is no longer bound to this agent")

// Cache has one source for each object, for as long as a Reader has a subscription to it.
type Cache struct {
	client       client.Client
	own          inputKey
	disconnected func(error) bool
	log          *zap.Logger
	running      sync.WaitGroup // the sources

	mu      sync.Mutex // also guards each source, subscription and Reader
	sources map[inputKey]*source
	groups  map[groupKey]*groupView
}

// NewCache returns the cache of the agent with the given kind and name. disconnected reports whether an error is something other than a
// decision of the API.
func NewCache(c client.Client, k *kind.Kind, name string, disconnected func(error) bool, log *zap.Logger) *Cache {
	return &Cache{
		client: c, own: inputKey{kind: k, name: name}, disconnected: disconnected, log: log,
		sources: map[inputKey]*source{}, groups: map[groupKey]*groupView{},
	}
}

// Wait waits for the cache's goroutines, which return when all Readers are closed.
func (c *Cache) Wait() { c.running.Wait() }

// Unit describes the unit of a Reader.
type Unit struct {
	Kind *kind.Kind
	controller.Key
	Dir            Dir
	Stays          bool // it may start offline, so what it reads is saved
	OfflineSecrets bool // that includes Secrets
	Log            *zap.Logger

	// AllowPlaceholders returns a context under which a peer that cannot be decoded is a placeholder.
	AllowPlaceholders func(context.Context) context.Context
}

// Reader reads objects for one binding, and remembers them.
type Reader struct {
	cache   *Cache
	unit    Unit
	resumed sync.Once
	kept    atomic.Bool // see Keep
	closed  chan struct{}

	subscriptions map[inputKey]*subscription
	group         *groupView    // nil until the unit uses Peers
	changed       chan struct{} // closed and replaced after each change; nil until the unit uses Follow
	released      bool

	saving    chan struct{}   // holds a value while the files and the following fields are in use
	peers     []kind.Instance // the content of peersFile
	forgotten bool
}

// NewReader returns a Reader, which the caller must close.
func (c *Cache) NewReader(unit Unit) *Reader {
	return &Reader{cache: c, unit: unit, closed: make(chan struct{}), saving: make(chan struct{}, 1)}
}

// inputKey names an object. It has the namespace, so that units of different namespaces share no Secret.
type inputKey struct {
	kind            *kind.Kind
	namespace, name string
}

// inputValue is a response of the control plane: an object, or an error that a retry would repeat. It is immutable.
type inputValue struct {
	object kind.Instance
	err    error
}

// subscription connects a Reader to a source.
type subscription struct {
	reader *Reader
	source *source
	value  *inputValue // nil until there is one
	read   bool        // a read has returned, so the next value is a change for the unit

	// confirmed is the generation of the unit for which the source has asked the control plane, or nil. A watch can be behind, and a new
	// spec can have other Needs, so the first read of each generation does not rely on the watch.
	confirmed *int64

	saved *inputValue // what is on the disk, or nil if that is unknown; it is guarded by Reader.saving instead
}

func (k inputKey) isSecret() bool { return k.namespace != "" }

func (r *Reader) secretKey(name string) inputKey {
	return inputKey{kind.Secret.Kind(), r.unit.Namespace, name}
}

// Secret reads a Secret for a generation of the unit, which must have a namespace.
func (r *Reader) Secret(ctx context.Context, name string, generation int64) (kind.Instance, error) {
	return r.read(ctx, r.secretKey(name), generation)
}

// Agent reads the agent's own object for a generation of the unit.
func (r *Reader) Agent(ctx context.Context, generation int64) (kind.Instance, error) {
	return r.read(ctx, r.cache.own, generation)
}

// read returns the current version of an object, which is shared and read-only.
func (r *Reader) read(ctx context.Context, key inputKey, generation int64) (kind.Instance, error) {
	r.Resume()
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	if r.released {
		return nil, ErrClosed
	}
	sub := r.subscribe(key)
	s := sub.source
	upToDate := s.watching && sub.confirmed != nil && *sub.confirmed == generation
	if upToDate && sub.value.err == nil {
		return sub.value.object, nil
	}
	request := s.request()
	awaitsFetch := func() bool { return s.answered < request && (!s.offline || sub.value == nil) }
	for awaitsFetch() && ctx.Err() == nil && !r.released {
		progress := s.progress
		r.cache.mu.Unlock()
		select {
		case <-progress:
		case <-ctx.Done():
		case <-r.closed:
		}
		r.cache.mu.Lock()
	}
	sub.read = true
	switch {
	case r.released:
		return nil, ErrClosed
	case sub.value == nil:
		return nil, errors.Join(ctx.Err(), s.failure)
	case s.answered >= request:
		sub.confirmed = &generation
	}
	return sub.value.object, sub.value.err
}

// subscribe returns a Reader's subscription, and starts the source if it is the first. The caller holds the mutex.
func (r *Reader) subscribe(key inputKey) *subscription {
	if sub := r.subscriptions[key]; sub != nil {
		return sub
	}
	s := r.cache.sources[key]
	if s == nil {
		ctx, stop := context.WithCancel(context.Background())
		s = &source{
			cache: r.cache, key: key, stop: stop, wake: make(chan struct{}, 1), progress: make(chan struct{}),
			subscriptions: map[*subscription]bool{},
		}
		r.cache.sources[key] = s
		r.cache.running.Go(func() { s.run(ctx) })
	}
	sub := &subscription{reader: r, source: s}
	if r.subscriptions == nil {
		r.subscriptions = map[inputKey]*subscription{}
	}
	r.subscriptions[key], s.subscriptions[sub] = sub, true
	if r.changed != nil || r.saves(key) {
		s.follow()
	}
	return sub
}

// Follow keeps all that a Reader reads up to date from now on, and returns a channel that is closed by the next change.
func (r *Reader) Follow() <-chan struct{} {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	if r.changed == nil {
		r.changed = make(chan struct{})
		for _, sub := range r.subscriptions {
			sub.source.follow()
		}
	}
	return r.changed
}

// Close ends the subscriptions, and the reads that wait.
func (r *Reader) Close() {
	defer close(r.closed)
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	for key, sub := range r.subscriptions {
		s := sub.source
		if delete(s.subscriptions, sub); len(s.subscriptions) == 0 {
			s.stop()
			delete(r.cache.sources, key)
		}
	}
	r.leaveGroup()
	r.subscriptions, r.released = nil, true
}

// wake wakes the loops of Task.Changes. The caller holds the mutex.
func (r *Reader) wake() {
	if r.changed != nil {
		close(r.changed)
		r.changed = make(chan struct{})
	}
}

// update stores a value, and wakes the unit if that is a change. The caller holds the mutex.
func (sub *subscription) update(value *inputValue) {
	if r := sub.reader; sub.read && r.changed != nil && !sub.source.key.same(sub.value, value) {
		r.wake()
	}
	sub.value = value
}

// same reports whether a unit need not learn that b has replaced a, which may be nil.
func (k inputKey) same(a, b *inputValue) bool {
	switch {
	case a == nil || a == b:
		return a == b
	case a.err != nil || b.err != nil:
		return a.err != nil && b.err != nil && apierrors.ReasonForError(a.err) == apierrors.ReasonForError(b.err)
	}
	return SameSpecAndLabels(k.kind, a.object, b.object) && tracing.SameAnnotations(k.annotations(a.object), k.annotations(b.object))
}

// annotations returns the annotations of an object whose changes are significant.
func (k inputKey) annotations(obj kind.Instance) map[string]string {
	annotations := maps.Clone(obj.GetAnnotations())
	maps.DeleteFunc(annotations, func(name, _ string) bool { return !k.isSecret() && strings.HasPrefix(name, maintainedPrefix) })
	return annotations
}

// SameSpecAndLabels compares two versions of an object.
func SameSpecAndLabels(k *kind.Kind, a, b kind.Instance) bool {
	return a.GetUID() == b.GetUID() && k.SameSpec(a, b) && maps.Equal(a.GetLabels(), b.GetLabels())
}
