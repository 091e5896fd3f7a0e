package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/workloop"
)

// Loop reconciles the keys that its sources report. It is safe for concurrent use. Create it with [New].
type Loop[K comparable] struct {
	name     string
	cfg      Config
	core     *workloop.Loop[K, Cause]
	sources  []Source[K]
	keys     []*Keys[K] // of each source
	catchUps *catchUps[K]
	election *part
	watchdog watchdog
	ran      atomic.Bool
	stopped  chan struct{}

	mu     sync.Mutex
	synced chan struct{} // closed while the workers run
}

// New returns a loop that calls f. The name identifies it in errors, logs and metrics.
func New[K comparable](name string, f Func[K], cfg Config, sources ...Source[K]) (*Loop[K], error) {
	switch {
	case name == "" || !utf8.ValidString(name):
		return nil, fmt.Errorf("loop %q: the name must be UTF-8 and not empty", name)
	case f == nil:
		return nil, fmt.Errorf("loop %s: the reconcile function is nil", name)
	case cfg.Resync > 0 && len(sources) == 0:
		return nil, fmt.Errorf("loop %s: Config.Resync needs a source, which reports the keys that exist", name)
	}
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("loop %s: %w", name, err)
	}
	logger := cmp.Or(cfg.Logger, zap.NewNop()).With(zap.String("controller", name))
	l := &Loop[K]{
		name: name, cfg: cfg, sources: slices.Clone(sources), stopped: make(chan struct{}), synced: make(chan struct{}),
		election: &part{name: "loop " + name + ": election", logger: logger}, watchdog: watchdog{changed: make(chan struct{}, 1)},
	}
	l.core = workloop.New(workloop.Config[K, Cause]{
		Name: name, Workers: cfg.Workers, Timeout: cfg.Timeout, Rate: cfg.Rate, Burst: cfg.Burst,
		Backoff: workloop.Backoff{Base: cfg.BaseDelay, Max: cfg.MaxDelay},
		Resync:  cfg.Resync, ResyncPriority: workloop.Background,
		Logger: logger, Metrics: cfg.Metrics != nil,
		Merge: latest, Retried: causeRetried, Requeued: causeRequeued, Resynced: causeResynced,
		Display: func(key K) string { return fmt.Sprint(key) },
		Reconcile: func(ctx context.Context, req workloop.Request[K, Cause]) (workloop.Result, error) {
			result, err := f(ctx, Request[K]{Key: req.Key, Exists: req.Held, Cause: req.Causes})
			return workloop.Result(result), err
		},
	})
	l.catchUps = newCatchUps(l.core.Queue)
	for i, source := range sources {
		p := &part{name: fmt.Sprintf("loop %s: source %d", name, i+1), logger: logger, changed: l.watchdog.changed}
		if source == nil {
			return nil, fmt.Errorf("%s is nil", p.name)
		}
		l.watchdog.sources = append(l.watchdog.sources, p)
		l.keys = append(l.keys, &Keys[K]{
			queue: l.core.Queue, part: p, catchUps: l.catchUps, turn: make(chan struct{}, 1), seen: map[K]uint64{},
		})
	}
	return l, nil
}

// Run runs the sources and the workers until ctx is canceled, waits for them and returns nil. It fails if a source or
// Config.Lead returns a [Terminal] error, if the metrics cannot be registered, or if it was called before.
func (l *Loop[K]) Run(ctx context.Context) error {
	if l.ran.Swap(true) {
		return fmt.Errorf("loop %s: Run was already called: create a new loop", l.name)
	}
	defer close(l.stopped)
	defer l.core.Close()
	if registry := l.cfg.Metrics; registry != nil {
		if err := registry.Register(l.core.Collector()); err != nil {
			return fmt.Errorf("loop %s: Config.Metrics: %w: loops that share a registry need different names", l.name, err)
		}
		defer registry.Unregister(l.core.Collector())
	}
	if l.cfg.Lead == nil {
		_, err := l.runTerm(ctx, ctx, nil, nil)
		return err
	}
	return l.runTerms(ctx)
}

// Enqueue requests a reconcile. The key waits until the workers run. After Run has returned, Enqueue does nothing.
//
// If no source has the key, it also waits until those that can have caught up (see [Keys.OnCatchUp]). With [Poll] and
// storeloop.Prefix, a key that is stored and then enqueued therefore arrives with Request.Exists true. So that it cannot starve,
// an absent key that is enqueued again during three catch-ups in a row is reconciled as absent, and then once more.
func (l *Loop[K]) Enqueue(key K) { l.core.Enqueue(key, causeEnqueued) }

// WaitSynced waits until the loop leads and every source has reported all of its keys. From then on, [Loop.Status] reports whether a key
// exists. If ctx is done first, the error describes what the loop is waiting for.
func (l *Loop[K]) WaitSynced(ctx context.Context) error {
	l.mu.Lock()
	synced := l.synced
	l.mu.Unlock()
	select {
	case <-synced:
		return nil
	case <-l.stopped:
		return fmt.Errorf("loop %s has stopped", l.name)
	case <-ctx.Done():
		reason := cmp.Or(l.Health(), fmt.Errorf("loop %s is not running, or is not the leader", l.name))
		return fmt.Errorf("%w: %w", reason, ctx.Err())
	}
}

// Idle waits until the loop is synced, and no key is ready, being reconciled, waiting for a source to catch up, held by
// Result.MinInterval, or in a back-off of at most 200 ms. It does not wait for later retries, requeues, resyncs, or changes that a
// source has yet to report.
func (l *Loop[K]) Idle(ctx context.Context) error {
	if err := l.WaitSynced(ctx); err != nil {
		return err
	}
	if _, err := l.core.Idle(ctx); err != nil {
		return fmt.Errorf("loop %s is busy: %w", l.name, err)
	}
	return l.WaitSynced(ctx) // stopping also empties the queue
}

// Status returns the state of a key. The loop remembers the last reconcile of keys that exist or await a retry or requeue. Of
// other keys, it remembers the latest 10,000 that ended with an error or a message.
func (l *Loop[K]) Status(key K) Status {
	s := l.core.Status(key)
	return Status{
		Exists: s.Held, Began: s.Began, Took: s.Took, Cause: s.Causes, Message: s.Message, Err: s.Err,
		Failures: s.Failures, Next: s.Next, Queued: s.Queued, Running: s.Running,
	}
}

// Health returns an error if a source is failing or incomplete, the election is failing, or Run has returned. Sources are
// numbered from 1. Waiting for leadership is healthy, except in the back-off after a source has made the loop resign. Keys do not
// count: see [Loop.Troubles].
func (l *Loop[K]) Health() error {
	select {
	case <-l.stopped:
		return fmt.Errorf("loop %s has stopped", l.name)
	default:
	}
	errs := []error{l.election.health()}
	for _, keys := range l.keys {
		errs = append(errs, keys.part.health())
	}
	return errors.Join(errs...)
}
