package workloop

import (
	"context"
	"errors"
	"fmt"
	"log"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

// Loop is a queue with workers that reconcile its keys.
type Loop[K comparable, C any] struct {
	*Queue[K, C]

	cfg         Config[K, C]
	metrics     *metrics // nil without Config.Metrics
	panics      atomic.Int64
	watchdog    watchdog
	delayLogged atomic.Bool // a delay that came with an error
}

// Config configures a Loop. The caller has validated it, and its public counterparts document the numbers.
type Config[K comparable, C any] struct {
	Name    string
	Workers int
	Backoff Backoff
	Timeout time.Duration
	Resync  time.Duration
	Rate    float64
	Burst   int
	Logger  *zap.Logger
	Metrics bool

	ResyncPriority Priority
	KeepDelays     bool // a reconcile does not cancel the pending delay of its key
	QuietDelays    bool // a delay that is returned with an error is not logged

	Reconcile func(context.Context, Request[K, C]) (Result, error)
	Display   func(K) string
	Merge     func(old, next C) C // see NewQueue

	// The causes that the loop itself gives.
	Retried, Requeued, Resynced C

	// Begin, if set, returns the context for a reconcile, and a function that receives its error, even after a panic.
	Begin func(context.Context, Request[K, C]) (context.Context, func(error))
	// Exists, if set, replaces the count of Report in deciding which keys are resynced, and keep the record of a success.
	Exists func(K) bool
	// Expected, if set, selects errors that are only logged at debug level, and are trouble only if they recur.
	Expected func(error) bool
	// Announce, if set, receives the errors of a key that are terminal or have recurred for a second. If it returns true, it is not
	// called for the same streak of failures for a minute.
	Announce func(K, error) bool
	// Troubled, if set, is called at most Lasting before Troubles first lists a key, or soon afterwards. It must not block or use the loop.
	Troubled func()
}

// Result is the result of a successful reconcile.
type Result struct {
	RequeueAfter time.Duration
	MinInterval  time.Duration
	Message      string
}

// New returns a loop. The caller must close it.
func New[K comparable, C any](cfg Config[K, C]) *Loop[K, C] {
	cfg.Workers = max(1, cfg.Workers)
	l := &Loop[K, C]{Queue: NewQueue[K](cfg.Backoff, cfg.Merge), cfg: cfg}
	burst := float64(max(1, cfg.Burst))
	l.limiter = limiter{rate: cfg.Rate, burst: burst, tokens: burst}
	if cfg.Metrics {
		l.metrics = newMetrics(cfg.Name, cfg.Workers, l.stats)
	}
	return l
}

// Work reconciles keys until ctx is canceled, and waits for the reconciles in progress. It may then be called again.
func (l *Loop[K, C]) Work(ctx context.Context) {
	defer context.AfterFunc(ctx, l.wakeAll)()
	var workers sync.WaitGroup
	for range l.cfg.Workers {
		workers.Go(func() { l.worker(ctx) })
	}
	workers.Wait()
	l.forgetFailing()
	l.stopWatchdog()
}

// Panics returns the number of reconciles that have panicked.
func (l *Loop[K, C]) Panics() int64 { return l.panics.Load() }

// outcome is how a reconcile ended.
type outcome struct {
	Result

	err         error
	ended       instant
	terminal    bool
	expected    bool // by Config.Expected
	interrupted bool // it failed after the loop's context was canceled
	exists      bool // by Config.Exists
}

// worker takes the lock once for each reconcile, to finish one key and take the next.
func (l *Loop[K, C]) worker(ctx context.Context) {
	var t task[K, C]
	l.mu.Lock()
	for l.take(ctx, &t) == nil {
		if t.item.delay != nil && !l.cfg.KeepDelays {
			l.unschedule(t.item.delay)
		}
		l.armWatchdog()
		l.mu.Unlock()
		var o outcome
		l.process(ctx, &t, &o)
		l.mu.Lock()
		l.plan(&t, &o)
		l.done(t.item)
	}
	l.mu.Unlock()
}

// process reconciles a key, and logs and counts the outcome.
func (l *Loop[K, C]) process(loop context.Context, t *task[K, C], o *outcome) {
	ctx, end := l.begin(loop, t.Request)
	verbose := l.cfg.Logger.Core().Enabled(zap.DebugLevel)
	if verbose {
		l.logger(t.Key).Debug("reconcile", zap.String("trigger", fmt.Sprint(t.Causes)), logctx.Field(ctx))
	}
	o.Result, o.err = l.call(ctx, t, end)
	o.ended = l.now()
	if ignored := o.err != nil && o.RequeueAfter > 0; ignored && !l.cfg.QuietDelays && !l.delayLogged.Swap(true) {
		l.warn("the reconcile of %s returned an error and Result.RequeueAfter, which is ignored: return no error to wait for %v",
			l.cfg.Display(t.Key), o.RequeueAfter)
	}
	if o.err != nil {
		o.Result, o.terminal, o.interrupted = Result{}, IsTerminal(o.err), loop.Err() != nil
		o.expected = l.cfg.Expected != nil && l.cfg.Expected(o.err)
	}
	if o.interrupted {
		return
	}
	o.exists = l.cfg.Exists != nil && l.cfg.Exists(t.Key)
	took := o.ended.sub(t.began)
	l.metrics.reconciled(o, t.began.sub(t.queued), took)
	if o.err != nil {
		l.logFailure(ctx, t, o)
		l.announce(t, o)
	} else if verbose {
		l.logger(t.Key).Debug("reconciled", zap.Duration("took", took), zap.Duration("requeue", o.RequeueAfter), logctx.Field(ctx))
	}
}

// begin returns the context of a reconcile, and the function of Config.Begin or nil.
func (l *Loop[K, C]) begin(ctx context.Context, req Request[K, C]) (context.Context, func(error)) {
	key := req.Key
	ctx = logctx.WithScope(ctx, func() (*zap.Logger, []string) { return l.logger(key), []string{"controller", "key"} })
	if l.cfg.Begin == nil {
		return ctx, nil
	}
	return l.cfg.Begin(ctx, req)
}

func (l *Loop[K, C]) call(untimed context.Context, t *task[K, C], end func(error)) (_ Result, err error) {
	ctx, req := untimed, t.Request
	if end != nil {
		defer func() { end(err) }()
	}
	if l.cfg.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, l.cfg.Timeout, errTimeout)
		defer func() {
			cancel()
			if errors.Is(context.Cause(ctx), errTimeout) {
				l.metrics.timedOut()
			}
		}()
	}
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		l.panics.Add(1)
		l.metrics.panicked()
		err = fmt.Errorf("reconcile of %s panicked: %v\n%s", l.cfg.Display(req.Key), p, debug.Stack())
		if !l.cfg.Logger.Core().Enabled(zap.WarnLevel) {
			if s := t.failing(); !s.panicked {
				s.panicked = true
				log.Printf("keelson: %s: %v", l.cfg.Name, err)
			}
		} else if untimed.Err() != nil { // an interrupted reconcile is not logged as a failure
			l.cfg.Logger.Warn("panic while stopping", zap.Error(err), logctx.Field(ctx))
		}
	}()
	return l.cfg.Reconcile(ctx, req)
}

// logger returns the logger for a key. Package controllertest recognizes reconciles by its field and by the messages.
func (l *Loop[K, C]) logger(key K) *zap.Logger {
	return l.cfg.Logger.With(zap.String("key", l.cfg.Display(key)))
}

func (l *Loop[K, C]) logFailure(ctx context.Context, t *task[K, C], o *outcome) {
	if Silent(l.cfg.Logger) {
		return
	}
	trigger := zap.String("trigger", fmt.Sprint(t.Causes))
	if o.terminal {
		l.logger(t.Key).Error("reconcile failed for good", zap.Error(o.err), trigger, logctx.Field(ctx))
		return
	}
	level := zap.WarnLevel
	if o.expected {
		level = zap.DebugLevel
	}
	if !l.cfg.Logger.Core().Enabled(level) {
		return
	}
	l.logger(t.Key).Log(level, "reconcile failed", zap.Error(o.err), trigger,
		zap.Duration("retry", l.backoff.Delay(t.failures)), zap.Int("failures", t.failures+1), logctx.Field(ctx))
}

// plan records a reconcile and schedules the next one. It needs mu.
func (l *Loop[K, C]) plan(t *task[K, C], o *outcome) {
	it := t.item
	if o.interrupted { // the next call of Work repeats it: no source would report a removed key again
		it.causes, it.queued = l.merge(t.Causes, it.causes), t.queued
		return
	}
	it.restUntil = 0
	it.hangLogged = it.hangLogged && l.hung(it, o.ended)
	if o.MinInterval > 0 {
		it.restUntil = o.ended.add(o.MinInterval)
	}
	again := max(0, o.RequeueAfter)
	if again > 0 {
		l.schedule(it, delay[K, C]{at: o.ended.add(again), cause: l.cfg.Requeued})
	}
	if o.err != nil && !o.terminal {
		again = l.retry(it, l.cfg.Retried)
	} else {
		it.failures = 0
	}
	if o.err != nil {
		l.noteFailure(t, o, again)
	} else {
		l.endStreak(it)
	}
	resync := l.cfg.Resync
	resyncComesFirst := resync > 0 && (again == 0 || again > resync)
	if resyncComesFirst && (o.exists || it.holders > 0) {
		l.schedule(it, delay[K, C]{at: o.ended.add(resync), cause: l.cfg.Resynced, priority: l.cfg.ResyncPriority})
	}
	keep := it.holders > 0 || o.Message != ""
	if l.cfg.Exists != nil {
		keep = o.exists && !it.dropped
	}
	if !keep && o.err == nil && again == 0 {
		it.last = record[C]{}
		return
	}
	it.last = record[C]{began: t.began, took: o.ended.sub(t.began), again: again, causes: t.Causes, message: o.Message, err: o.err}
}
