package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
	"github.com/keelson-dev/keelson/internal/workloop"
)

// Config adjusts a Controller.
type Config struct {
	Workers   int           // how many keys are reconciled side by side; 0 means 1
	BaseDelay time.Duration // of the first retry of a key that failed; it doubles each time. 0 means 5 ms
	MaxDelay  time.Duration // the longest time between retries; 0 means 5 minutes
	Timeout   time.Duration // ends the context of one reconcile; 0 means none. See Trouble for reconciles that take long

	// Resync reconciles an object again at most this long after its last reconcile, to repair drift that no watch reports. It
	// needs a For source, and skips objects that are gone or were never reconciled. 0 means never.
	Resync time.Duration
}

// Controller calls a reconciler for the keys that its sources report. Make it with [New]; its manager runs it.
type Controller struct {
	name       string
	reconciler Reconciler
	loop       keyLoop
	traces     *traces // nil without a TracerProvider
	running    atomic.Bool
	manager    *Manager
	objects    *informer     // of what the keys name; nil: of no one kind
	watched    []*informer   // of all sources
	attached   chan struct{} // closed once the two fields above are complete

	mu        sync.Mutex
	histories map[Key]elapsed.History // of keys whose last reconcile used stored timestamps
}

// keyLoop is a *workloop.Loop[Key, Causes]. With a field of that type, every importing package would compile the loop again.
type keyLoop interface {
	Add(key Key, causes Causes)
	AddAfter(key Key, causes Causes, delay time.Duration)
	Work(ctx context.Context)
	Close()
	Idle(ctx context.Context) (adds uint64, err error)
	Status(key Key) workloop.Status[Causes]
	Troubles() []workloop.Trouble[Key]
	DropRecord(key Key)
	Panics() int64
	Collector() prometheus.Collector
}

// New makes a controller and registers it with m, which runs it once the informers are synced and, with leader
// election, while m leads. The name is for logs and must be unique in m. A call that fails registers nothing.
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
	if err := checkSources(m, cfg, sources); err != nil {
		return nil, fmt.Errorf("controller %q: %w", name, err)
	}
	c := &Controller{
		name: name, reconciler: r, traces: newTraces(m.cfg.TracerProvider, name),
		manager: m, histories: map[Key]elapsed.History{}, attached: make(chan struct{}),
	}
	c.loop = workloop.New(workloop.Config[Key, Causes]{
		Name: name, Workers: cfg.Workers, Timeout: cfg.Timeout, Resync: cfg.Resync, KeepDelays: true,
		Backoff: workloop.Backoff{Base: cfg.BaseDelay, Max: cfg.MaxDelay},
		Logger:  m.logger.With(zap.String("controller", name)), Metrics: m.metrics != nil,
		Begin: c.begin, Reconcile: c.reconcile, Exists: c.exists, Display: display, Merge: mergeCauses,
		Retried: Causes{{Reason: Retried}}, Requeued: Causes{{Reason: Requeued}}, Resynced: Causes{{Reason: Resynced}},
		Expected: apierrors.IsConflict, // another writer was first
		Announce: c.report, QuietDelays: isBuiltinReconciler(r), Troubled: m.noteTrouble,
	})
	if err := m.reserve(c); err != nil {
		return nil, fmt.Errorf("controller %q: %w", name, err)
	}
	for _, s := range sources {
		s.attach(m, c)
	}
	close(c.attached)
	m.adopt(c)
	return c, nil
}

// checkSources runs before any source is attached, because informers and their handlers cannot be removed.
func checkSources(m *Manager, cfg Config, sources []Source) error {
	for _, s := range sources {
		switch {
		case s.err != nil:
			return s.err
		case s.attach == nil:
			return errors.New("a source is empty: use For, Owns, Watches or From")
		case s.needsClient && !m.hasClient():
			return fmt.Errorf("a source watches a kind, but %w", errNoClient)
		}
	}
	if cfg.Resync > 0 && !slices.ContainsFunc(sources, func(s Source) bool { return s.primary }) {
		return errors.New("Config.Resync needs a For source, which says what objects the keys name; package reconcile resyncs other keys")
	}
	return nil
}

// Name is the name given to New.
func (c *Controller) Name() string { return c.name }

// Enqueue asks for a reconcile, from a source that is no kind.
func (c *Controller) Enqueue(key Key) { c.loop.Add(key, Causes{{Reason: Enqueued}}) }

// EnqueueAfter asks for a reconcile after a delay.
func (c *Controller) EnqueueAfter(key Key, delay time.Duration) {
	c.loop.AddAfter(key, Causes{{Reason: Enqueued}}, delay)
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
	c.loop.Work(origin.WithController(ctx, c.name))
	c.loop.Close()
	return nil
}

// begin adds the trace, the history of timestamps and the trigger to a reconcile's context. The function finishes them.
func (c *Controller) begin(ctx context.Context, req workloop.Request[Key, Causes]) (context.Context, func(error)) {
	history := c.history(req.Key)
	traced, endSpan := c.traces.start(ctx, req.Key, req.Causes)
	end := func(err error) {
		endSpan(err)
		c.keepHistory(req.Key, &history, err == nil)
	}
	return context.WithValue(elapsed.WithHistory(traced, &history), causesKey{}, req.Causes), end
}

func (c *Controller) reconcile(ctx context.Context, req workloop.Request[Key, Causes]) (workloop.Result, error) {
	if err := c.checkDecoded(req.Key); err != nil {
		return workloop.Result{}, err
	}
	result, err := resolveInProgress(c.reconciler.Reconcile(ctx, req.Key))
	result.Message = shorten(result.Message)
	return workloop.Result(result), err
}

func (c *Controller) exists(key Key) bool {
	if c.objects == nil {
		return false
	}
	_, exists := c.objects.cache.get(key)
	return exists
}
