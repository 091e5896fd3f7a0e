package problems

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/wording"
	"github.com/keelson-dev/keelson/store"
)

const (
	// roundInterval is how often the objects that have changed are judged. Every other round also gathers the Facts.
	roundInterval = 5 * time.Second

	saveInterval = 10 * time.Second // the minimum time between writes of the history
	saveTimeout  = 2 * time.Second
	syncTimeout  = time.Second // for informers; one that cannot sync must not hold up the list

	// refreshTimeout is longer than the probe of a frozen member.
	refreshTimeout = 4 * time.Second
)

// ErrNotKept means that a Keeper does not run.
var ErrNotKept = errors.New("it does not run the controllers")

// Config configures a Keeper. Only Metrics, StableUntil and Alerts may be nil.
type Config struct {
	Kinds   Kinds
	Facts   func(context.Context) Facts // must return within a few seconds
	Store   *store.Store
	Logger  *zap.Logger
	Metrics prometheus.Registerer

	// OnDemand replaces the periodic rounds with one for each call of List.
	OnDemand bool

	// StableUntil returns the time before which the Facts gain a problem only after a write to the store or a value in Alerts, which has
	// a buffer. The rounds pause until then, or until an object is due. Nil, or a time that has passed, means no pause.
	StableUntil func() time.Time
	Alerts      chan struct{}

	// Target returns the object that gets the events about a problem's object, or about the zero value. It must not wait for a quorum.
	Target func(adminapi.ProblemObject) kind.Instance
}

// Keeper keeps the list of problems for one leadership term. It is safe for concurrent use.
type Keeper struct {
	cfg       Config
	sources   *sources
	informers map[*source]*controller.Informer[kind.Instance]
	refreshes chan chan struct{} // each is closed after a whole round

	started, stopped chan struct{} // the first is closed after the first round

	// Only run uses these.
	announcer announcer
	watched   map[ref]bool // the objects that are judged at each whole round
	awaited   []*source    // that had not synced at the last round
	saved     time.Time
	active    activity
	custom    customKinds
	failing   map[adminapi.ProblemObject]bool // the objects that have the problem ReconcileFailing

	changeMu sync.Mutex
	changed  map[ref]bool

	mu     sync.Mutex
	ledger *ledger
}

// NewKeeper adds a Keeper to a manager. It runs while that leads, and waits for no informer.
func NewKeeper(m *controller.Manager, cfg Config) (*Keeper, error) {
	k := &Keeper{
		cfg: cfg, informers: map[*source]*controller.Informer[kind.Instance]{}, refreshes: make(chan chan struct{}),
		started: make(chan struct{}), stopped: make(chan struct{}), watched: map[ref]bool{}, changed: map[ref]bool{},
	}
	k.announcer = announcer{
		log: cfg.Logger, event: m.Recorder("problems").Event, target: cfg.Target, budgets: map[string]*budget{}, paid: map[key]bool{},
	}
	k.sources, k.custom = newSources(cfg.Kinds), customKinds{client: m.Client(), followed: map[customKind]follower{}}
	k.awaited = slices.Clone(k.sources.all)
	err := m.Optionally(func() (err error) {
		for _, s := range k.awaited {
			informer := controller.SelectedInformer(m, kind.Untyped(s.kind), s.selection)
			for name, values := range s.indexes {
				err = errors.Join(err, informer.AddIndex(name, values))
			}
			k.informers[s], s.table, s.available = informer, informer, func() bool { return rungroup.IsClosed(informer.Synced()) }
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return k, m.Independently(func() error {
		m.Add(controller.RunnableFunc(k.run))
		return nil
	})
}

func (k *Keeper) run(ctx context.Context) error {
	defer close(k.stopped)
	defer k.custom.running.Wait()
	k.announcer.style = wording.Of(ctx)
	k.ledger = newLedger(load(k.cfg.Store), time.Now())
	if metrics := k.cfg.Metrics; metrics != nil {
		gauges := newCollector(k)
		if err := metrics.Register(gauges); err != nil {
			return err
		}
		defer metrics.Unregister(gauges)
	}
	syncing, cancel := context.WithTimeout(ctx, syncTimeout)
	for s, informer := range k.informers {
		informer.OnChange(func(old, obj kind.Instance) { k.noteChange(s, old, obj) })
		_ = informer.Wait(syncing) // its trouble is a problem
	}
	cancel()
	k.round(ctx, wholeRound)
	close(k.started)
	ticker := time.NewTicker(roundInterval)
	defer ticker.Stop()
	if k.cfg.OnDemand {
		ticker.Stop()
	}
	for next := partialRound; ; k.saveHistory(ctx) {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
			k.round(ctx, next)
			if next == wholeRound {
				next = partialRound
				for k.rest(ctx) {
					k.round(ctx, wholeRound)
				}
			} else {
				next = wholeRound
			}
		case done := <-k.refreshes:
			k.serveRefresh(ctx, done)
		}
	}
}

func (k *Keeper) serveRefresh(ctx context.Context, done chan struct{}) {
	k.catchUp(ctx)
	k.round(ctx, refreshRound)
	close(done)
}

// noteChange runs in an informer, for every change of every object.
func (k *Keeper) noteChange(s *source, old, obj kind.Instance) {
	if !s.concerns(old) && !s.concerns(obj) {
		return
	}
	var affected []ref
	if s.affected != nil {
		affected = s.affected(old, obj)
	}
	if obj == nil {
		obj = old
	}
	rungroup.Notify(k.cfg.Alerts) // an informer that recovers is later than the write
	k.changeMu.Lock()
	defer k.changeMu.Unlock()
	k.changed[ref{source: s, key: controller.KeyOf(obj)}] = true
	for _, r := range affected {
		k.changed[r] = true
	}
}

// catchUp waits until noteChange has seen the writes that the informers have.
func (k *Keeper) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	for s, informer := range k.informers {
		if s.available() {
			_ = informer.Idle(ctx) // the next round has the rest
		}
	}
}

// extent is the scope of a round.
type extent int

const (
	partialRound extent = iota // judges the objects that have changed
	wholeRound                 // also judges the Facts, and the objects under observation
	refreshRound               // also has no patience with urgent findings
)

func (k *Keeper) round(ctx context.Context, e extent) {
	began := time.Now()
	k.followCustomKinds(ctx)
	var facts Facts
	findings, whole := map[ref][]finding{}, e != partialRound
	if whole {
		facts = k.cfg.Facts(ctx)
		if ctx.Err() != nil || !HasQuorum(facts.Members) { // the facts are incomplete, and each member reports a lost quorum itself
			return
		}
		findings[ref{}] = judgeFacts(&facts, time.Now())
		k.failing = map[adminapi.ProblemObject]bool{}
		for i, f := range findings[ref{}] {
			if f.Cause == ReconcileFailing {
				k.failing[f.Object] = true
			}
			if f.urgent && e == refreshRound {
				findings[ref{}][i].patience = 0
			}
		}
	}
	now := time.Now()
	for r := range k.takeDue(whole) {
		findings[r] = k.judge(r, now)
	}
	k.sources.round = newRoundCache()

	k.mu.Lock()
	if whole {
		if !k.cfg.OnDemand {
			k.ledger.recordDelay(time.Now())
		}
		k.ledger.renewed = began
	}
	for scope, each := range findings {
		k.ledger.record(scope, each, now)
	}
	for _, r := range facts.Reports {
		for _, outage := range r.Outages {
			k.ledger.recordOutage(r.Member, outage)
		}
	}
	k.ledger.advance(now)
	changes := k.ledger.changes
	k.ledger.changes = nil
	k.mu.Unlock()
	k.announcer.announce(changes, now)
}

// takeDue returns the objects to judge. When an informer has synced, that is all of them, since judges also read other sources.
func (k *Keeper) takeDue(whole bool) map[ref]bool {
	k.changeMu.Lock()
	due := k.changed
	k.changed = map[ref]bool{}
	k.changeMu.Unlock()
	if whole {
		maps.Copy(due, k.watched)
	}
	before := len(k.awaited)
	if k.awaited = slices.DeleteFunc(k.awaited, func(s *source) bool { return s.available() }); len(k.awaited) == before {
		return due
	}
	for s, informer := range k.informers {
		for _, obj := range informer.List() {
			if s.concerns(obj) {
				due[ref{source: s, key: controller.KeyOf(obj)}] = true
			}
		}
	}
	return due
}

func (k *Keeper) judge(r ref, now time.Time) (findings []finding) {
	if obj, exists := r.source.get(r.key.Namespace, r.key.Name); exists {
		findings = r.source.judge(obj, now)
	}
	delete(k.watched, r)
	if slices.ContainsFunc(findings, func(f finding) bool { return r.source.volatile || f.observed || f.redundant }) {
		k.watched[r] = true
	}
	return slices.DeleteFunc(findings, func(f finding) bool { return f.redundant && k.failing[f.Object] })
}

func (k *Keeper) saveHistory(ctx context.Context) {
	now := time.Now()
	if !k.ledger.unsaved || now.Sub(k.saved) < saveInterval { // only run changes the ledger's entries
		return
	}
	k.saved = now
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	err := save(ctx, k.cfg.Store, k.ledger.history(now))
	if k.ledger.unsaved = err != nil; err != nil { // the list has the store's problems
		k.cfg.Logger.Debug("cannot save the history of problems", zap.Error(err))
	}
}

// List returns the problems that a query selects, or ErrNotKept.
func (k *Keeper) List(ctx context.Context, q Query) (adminapi.ProblemList, error) {
	if !rungroup.IsClosed(k.started) || rungroup.IsClosed(k.stopped) {
		return adminapi.ProblemList{}, ErrNotKept
	}
	if q.Refresh || k.cfg.OnDemand {
		k.refresh(ctx)
	}
	k.mu.Lock()
	current, ended := k.ledger.current(), k.ledger.recent(time.Now())
	outdated, isOutdated := k.ledger.outdated(time.Now())
	k.mu.Unlock()

	if isOutdated {
		at, _ := slices.BinarySearchFunc(current, outdated, compare)
		current = slices.Insert(slices.Clone(current), at, outdated)
	}
	return q.Select(current, ended), ctx.Err()
}

// refresh waits for a whole round. If that takes too long, the previous round's result is used, which may be outdated.
func (k *Keeper) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	done := make(chan struct{})
	select {
	case k.refreshes <- done:
	case <-k.stopped:
		return
	case <-ctx.Done():
		return
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}
