package controller

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/internal/tracing"
)

// Config adjusts a Controller.
type Config struct {
	Workers   int           // how many keys are reconciled side by side; 0 means 1
	BaseDelay time.Duration // of the first retry of a key that failed; it doubles each time. 0 means 5 ms
	MaxDelay  time.Duration // the longest time between retries; 0 means 5 minutes
	Timeout   time.Duration // ends the context of one reconcile; 0 means none

	// Resync reconciles an object again at most this long after its last reconcile, to repair drift that no watch reports. It
	// needs a For source, and skips objects that are gone or were never reconciled. 0 means never.
	Resync time.Duration
}

// Controller calls a reconciler for the keys that its sources report. Make it with [New]; its manager runs it.
type Controller struct {
	name       string
	reconciler Reconciler
	cfg        Config
	queue      *Queue[Key]
	logger     *zap.Logger
	metrics    *metrics
	tracer     trace.Tracer  // may be nil
	panics     *atomic.Int64 // the manager's
	running    atomic.Bool
	manager    *Manager
	objects    *informer // of what the keys name; nil: of no one kind
	journal    journal

	mu        sync.Mutex
	causes    map[Key]Causes
	troubles  map[Key]trouble         // of keys that fail
	histories map[Key]elapsed.History // of keys whose last reconcile used stored timestamps
}

// New makes a controller and registers it with m, which runs it once the informers are synced and, with leader
// election, while m leads. The name is for logs and must be unique in m.
func New(m *Manager, name string, r Reconciler, cfg Config, sources ...Source) (*Controller, error) {
	switch {
	case m == nil:
		return nil, fmt.Errorf("controller %q: the manager is nil", name)
	case name == "":
		return nil, fmt.Errorf("controller: the name is empty")
	case r == nil:
		return nil, fmt.Errorf("controller %q: the reconciler is nil", name)
	case cfg.Workers < 0 || cfg.BaseDelay < 0 || cfg.MaxDelay < 0 || cfg.Timeout < 0 || cfg.Resync < 0:
		return nil, fmt.Errorf("controller %q: Config: Workers, BaseDelay, MaxDelay, Timeout and Resync must not be negative", name)
	}
	c := &Controller{
		name: name, reconciler: r, cfg: cfg,
		queue:  NewQueue[Key](QueueConfig{BaseDelay: cfg.BaseDelay, MaxDelay: cfg.MaxDelay}),
		logger: m.logger.With(zap.String("controller", name)), metrics: m.metrics, panics: &m.panics,
		tracer:  tracing.Tracer(m.cfg.TracerProvider, "controller"),
		manager: m, causes: map[Key]Causes{}, troubles: map[Key]trouble{}, histories: map[Key]elapsed.History{},
	}
	if err := m.adopt(c); err != nil {
		return nil, err
	}
	c.metrics.begin(name)
	for _, s := range sources {
		if s.attach == nil {
			return nil, fmt.Errorf("controller %q: a source is empty: use For, Owns, Watches or From", name)
		}
		if err := s.attach(m, c); err != nil {
			return nil, err
		}
	}
	if cfg.Resync > 0 && c.objects == nil {
		return nil, fmt.Errorf("controller %q: Config.Resync needs a For source, which says what objects the keys name", name)
	}
	return c, nil
}

// Name is the name given to New.
func (c *Controller) Name() string { return c.name }

// Enqueue asks for a reconcile, from a source that is no kind.
func (c *Controller) Enqueue(key Key) { c.enqueue(key, Cause{Reason: Enqueued}) }

// EnqueueAfter asks for a reconcile after a delay.
func (c *Controller) EnqueueAfter(key Key, delay time.Duration) {
	c.note(key, Cause{Reason: Enqueued})
	c.queue.AddAfter(key, delay)
}

func (c *Controller) enqueue(key Key, cause Cause) {
	c.note(key, cause)
	c.queue.Add(key)
}

func (c *Controller) note(key Key, cause Cause) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.causes[key]
	if n := len(old); n > 0 && old[n-1] == cause {
		return
	}
	if len(old) == maxCauses {
		old = append(Causes(nil), old[1:]...) // a reconciler may hold the present slice
	}
	c.causes[key] = append(old, cause)
}

func (c *Controller) takeCauses(key Key) Causes {
	c.mu.Lock()
	defer c.mu.Unlock()
	causes := c.causes[key]
	delete(c.causes, key)
	return causes
}

func (c *Controller) history(key Key) elapsed.History {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.histories[key]
}

func (c *Controller) keepHistory(key Key, h *elapsed.History, complete bool) {
	next, ok := h.Next(complete)
	c.mu.Lock()
	defer c.mu.Unlock()
	if ok {
		c.histories[key] = next
	} else {
		delete(c.histories, key)
	}
}

// Run works on keys until ctx ends and waits for the reconciles that are under way. The manager calls it.
func (c *Controller) Run(ctx context.Context) error {
	if c.running.Swap(true) {
		return fmt.Errorf("controller %s: %w", c.name, ErrAlreadyRun)
	}
	var workers sync.WaitGroup
	for range max(1, c.cfg.Workers) {
		workers.Go(func() { c.work(ctx) })
	}
	workers.Wait()
	return c.queue.Close()
}

func (c *Controller) work(ctx context.Context) {
	for {
		key, waited, err := c.queue.get(ctx)
		if err != nil {
			return
		}
		c.process(ctx, key, waited)
		c.queue.Done(key)
	}
}

func (c *Controller) process(ctx context.Context, key Key, waited time.Duration) {
	causes := c.takeCauses(key)
	logger := c.logger.WithLazy(zap.String("key", display(key)))
	logger.Debug("reconcile", zap.Stringer("trigger", causes))
	began := time.Now()
	history := c.history(key)
	traced, span := c.startSpan(ctx, key, causes)
	result, err := c.reconcile(elapsed.WithHistory(traced, &history), key, causes)
	tracing.End(span, err)
	c.keepHistory(key, &history, err == nil)
	took := time.Since(began)
	if err != nil && ctx.Err() != nil {
		return // the controller ends; whoever comes next starts from the state of the world
	}
	c.metrics.reconciled(c.name, result, err, waited, took)
	if err != nil {
		result.MinInterval = 0
	}
	c.queue.rest(key, result.MinInterval)
	r := record{began: began, took: took, trigger: causes}
	defer func() { c.remember(key, r) }()
	if err != nil {
		r.text, r.failed = err.Error(), true
		c.report(key, err)
	}
	switch {
	case IsTerminal(err):
		c.queue.Forget(key)
		logger.Error("reconcile failed for good", zap.Error(err), zap.Stringer("trigger", causes))
	case err != nil:
		c.note(key, Cause{Reason: Retried})
		retry := c.queue.AddRateLimited(key)
		r.again = retry
		log := logger.Warn
		if apierrors.IsConflict(err) { // another writer was first: no news
			log = logger.Debug
		}
		log("reconcile failed", zap.Error(err), zap.Stringer("trigger", causes), zap.Duration("retry", retry), zap.Int("failures", c.queue.Failures(key)))
	default:
		c.queue.Forget(key)
		c.recovered(key)
		r.text, r.again = result.Message, result.RequeueAfter
		if result.RequeueAfter > 0 {
			c.note(key, Cause{Reason: Requeued})
			c.queue.AddAfter(key, result.RequeueAfter)
		}
		logger.Debug("reconciled", zap.Duration("took", took), zap.Duration("requeue", result.RequeueAfter))
	}
	if c.cfg.Resync > 0 && c.objects != nil && (r.again == 0 || r.again > c.cfg.Resync) {
		if _, exists := c.objects.cache.get(key); exists {
			c.note(key, Cause{Reason: Resynced})
			c.queue.AddAfter(key, c.cfg.Resync)
		}
	}
}

// remember notes a reconcile in the journal. What is gone leaves nothing there.
func (c *Controller) remember(key Key, r record) {
	if c.objects == nil {
		return // only objects are explained
	}
	c.journal.put(key, r) // first, or a deletion could come between the look and this
	if _, exists := c.objects.cache.get(key); !exists && !r.failed && r.again == 0 {
		c.journal.drop(key)
	}
}

// errTimeout tells the end of Config.Timeout from others.
var errTimeout = errors.New("the reconcile took longer than its Config.Timeout")

func (c *Controller) reconcile(ctx context.Context, key Key, causes Causes) (result Result, err error) {
	ctx = context.WithValue(ctx, causesKey{}, causes)
	if c.cfg.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, c.cfg.Timeout, errTimeout)
		defer cancel()
	}
	defer func() {
		if errors.Is(context.Cause(ctx), errTimeout) {
			c.metrics.timedOut(c.name)
		}
		if p := recover(); p != nil {
			c.panics.Add(1)
			c.metrics.panicked(c.name)
			err = fmt.Errorf("reconcile of %s panicked: %v\n%s", display(key), p, debug.Stack())
		}
	}()
	return c.reconciler.Reconcile(ctx, key)
}
