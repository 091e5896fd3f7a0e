package controller

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// ManagerConfig adjusts a Manager.
type ManagerConfig struct {
	Logger         *zap.Logger     // nil means that the standard logger prints only panics, lasting failures and hangs, once each
	LeaderElection *LeaderElection // nil means that controllers run without asking
	Host           string          // what events name as their source host; empty means none

	// CacheSyncTimeout makes Run fail if the informers that were requested before it have not synced in this time, except
	// those of Optionally. The error names each kind and the cause. 0 means that Run waits and retries indefinitely, as for
	// a CRD that is installed later. It still fails if the server lacks a built-in kind that is needed outside Independently.
	CacheSyncTimeout time.Duration

	// EmptyIfUnserved lets the informer of a built-in kind that the server lacks, such as one of a later Kubernetes version, sync as if
	// there were no objects. It logs a warning, and fills once the server has the kind.
	EmptyIfUnserved bool

	// Metrics is told what controllers, queues and informers do while the manager runs (docs/metrics.md); nil means that nothing is counted.
	Metrics prometheus.Registerer

	// TracerProvider gets a span for each reconcile, which is in the reconciler's context. It continues the trace of the write that caused
	// it: see docs/metrics.md. Nil means none.
	TracerProvider trace.TracerProvider
}

// Runnable is anything with a loop: it returns nil when ctx ends, and an error when it can't go on.
type Runnable interface {
	Run(ctx context.Context) error
}

// RunnableFunc is a Runnable made of a function.
type RunnableFunc func(ctx context.Context) error

// Run calls f.
func (f RunnableFunc) Run(ctx context.Context) error { return f(ctx) }

// Idler is implemented by runnables that [Manager.Idle] should wait for: Idle returns when nothing is left to do, or
// with ctx's error.
type Idler interface {
	Idle(ctx context.Context) error
}

// Manager owns what controllers share, and runs it all. Informers and recorders run from the start; controllers and
// what was given to Add run once the informers that were known by then are synced (or their own: [Manager.Independently]) and, with leader election, this
// process leads. The first error ends everything. It is safe for concurrent use. Make it with [NewManager].
type Manager struct {
	client   client.Client
	cfg      ManagerConfig
	logger   *zap.Logger
	election *election // nil without leader election
	leading  chan struct{}
	leads    atomic.Bool // with leader election
	metrics  *metrics
	standby  *group // informers, recorders: run without leadership
	leader   *group // controllers and runnables

	mu          sync.Mutex
	ran         bool
	informers   map[informerID]any // *Informer[T]
	asked       []*informer        // what is asked for while Independently runs; else nil
	cores       []*informer
	optional    int                // depth of calls to Optionally
	required    map[*informer]bool // requested outside Optionally
	essential   []*informer        // of built-in kinds, requested outside Independently
	names       map[string]bool    // of controllers, including those that New is still setting up
	controllers []*Controller
	recorders   map[string]*Recorder
	readyKinds  []*kind.Kind // whose condition Ready a controller keeps

	privateManager
}

type privateManager = private.Fields[struct {
	Watched func() []*kind.Kind // the kinds of the informers that are required

	// Troubled is called within seconds of the time when Troubles gains an entry. It must not block. Set it before Run, or leave it nil.
	Troubled func()
}]

func (m *Manager) watched() (kinds []*kind.Kind) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, i := range m.cores {
		if m.required[i] && !slices.ContainsFunc(kinds, i.kind.Is) {
			kinds = append(kinds, i.kind)
		}
	}
	return kinds
}

type informerID struct {
	resource                 schema.GroupVersionResource
	typ                      reflect.Type
	namespace, label, fields string
}

// NewManager makes a manager that talks to a control plane through c. Nothing runs before Run.
//
// The client may be nil if the controllers get their keys from [Controller.Enqueue] or [From]. Leader election and other
// sources are then rejected, and requesting an informer or a recorder makes Run fail.
func NewManager(c client.Client, cfg ManagerConfig) (*Manager, error) {
	if c == nil {
		if cfg.LeaderElection != nil {
			return nil, fmt.Errorf("manager: LeaderElection needs a Lease, but %w", errNoClient)
		}
		c = noClient{}
	}
	if cfg.CacheSyncTimeout < 0 {
		return nil, fmt.Errorf("manager: CacheSyncTimeout is %v, must not be negative", cfg.CacheSyncTimeout)
	}
	m := &Manager{
		client: c, cfg: cfg, logger: cfg.Logger, leading: make(chan struct{}),
		standby: newGroup(), leader: newGroup(), names: map[string]bool{},
		informers: map[informerID]any{}, recorders: map[string]*Recorder{}, required: map[*informer]bool{},
	}
	private.Of(m).Watched = m.watched
	if m.logger == nil {
		m.logger = zap.NewNop()
	}
	if cfg.Metrics != nil {
		m.metrics = newMetrics(m)
	}
	if cfg.LeaderElection != nil {
		e, err := newElection(c, *cfg.LeaderElection, m.logger)
		if err != nil {
			return nil, err
		}
		m.election = e
	}
	return m, nil
}

// Panics is how many reconciles have panicked, which the manager survives: a test wants to know.
func (m *Manager) Panics() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	var n int64
	for _, c := range m.controllers {
		n += c.loop.Panics()
	}
	return n
}

// Client is the client that the manager was made with. If that was nil, it is a client whose requests fail.
func (m *Manager) Client() client.Client { return m.client }

// Logger is the manager's logger, never nil.
func (m *Manager) Logger() *zap.Logger { return m.logger }

// Leading is closed when the controllers start: when this manager became the leader or, without leader election, when
// the informers are synced.
func (m *Manager) Leading() <-chan struct{} { return m.leading }

// InformerFor is the shared informer of all objects of a kind. A manager that runs already starts it at once.
func InformerFor[T kind.Instance](m *Manager, t kind.Type[T]) *Informer[T] {
	return SelectedInformer(m, t, InformerConfig{})
}

// SelectedInformer is the shared informer of the objects that cfg selects; the same selection gives the same informer.
func SelectedInformer[T kind.Instance](m *Manager, t kind.Type[T], cfg InformerConfig) *Informer[T] {
	id := informerID{t.Kind().GroupVersionResource(), reflect.TypeFor[T](), cfg.Namespace, cfg.LabelSelector, cfg.FieldSelector}
	m.mu.Lock()
	if i, ok := m.informers[id].(*Informer[T]); ok {
		m.note(i.core)
		m.mu.Unlock()
		return i
	}
	if cfg.Logger == nil {
		cfg.Logger = m.logger
	}
	i := NewInformer(m.client, t, cfg)
	i.core.metrics = m.metrics
	i.core.manager.Store(m)
	i.core.emptyIfUnserved = m.cfg.EmptyIfUnserved && builtIn(t.Kind())
	m.informers[id] = i
	m.cores = append(m.cores, i.core)
	m.note(i.core)
	m.mu.Unlock()
	m.addClientUser("informer of "+t.Kind().Name, i.core)
	return i
}

// note records a request for an informer, for Independently and Optionally. The caller holds mu.
func (m *Manager) note(i *informer) {
	if m.optional == 0 {
		m.required[i] = true
	}
	i.optional.Store(!m.required[i])
	if m.asked != nil {
		m.asked = append(m.asked, i)
	} else if !m.ran && !slices.Contains(m.essential, i) && builtIn(i.kind) {
		m.essential = append(m.essential, i)
	}
}

// Recorder is the recorder for events of one component. The manager runs it.
func (m *Manager) Recorder(component string) *Recorder {
	m.mu.Lock()
	r, ok := m.recorders[component]
	if !ok {
		r = NewRecorder(m.client, component, m.cfg.Host)
		r.logger = m.logger
		m.recorders[component] = r
	}
	m.mu.Unlock()
	if !ok {
		m.addClientUser("recorder of "+component, r)
	}
	return r
}

// Add has a runnable run beside the controllers, under the same conditions. A manager that leads starts it at once.
func (m *Manager) Add(r Runnable) { m.leader.add(r) }

// AddStandby has a runnable run from the start, whether this process leads or not.
func (m *Manager) AddStandby(r Runnable) { m.standby.add(r) }

// Independently calls add, and has the controllers and runnables that it adds wait for no other informers than those that it asks for: one that can't
// follow its kind, as when an object can't be converted or nobody serves the kind, then stops only who needs it. It is for programs that bring
// controllers of several people together, before Run.
func (m *Manager) Independently(add func() error) error { return m.scoped(add, false) }

// Optionally is like Independently, and in addition nothing else waits for an informer that only add asks for: no other controller, no enclosing
// Independently, and not Leading. Use it for kinds that the program can work without, such as when a controller watches every kind.
func (m *Manager) Optionally(add func() error) error { return m.scoped(add, true) }

func (m *Manager) scoped(add func() error, optional bool) error {
	m.mu.Lock()
	outer, depth := m.asked, m.optional
	m.asked = []*informer{}
	if optional {
		m.optional++
	}
	m.mu.Unlock()
	n := m.leader.size()
	err := add()
	m.mu.Lock()
	asked := m.asked
	m.asked, m.optional = outer, depth
	if outer != nil && !optional {
		m.asked = append(outer, asked...)
	}
	m.mu.Unlock()
	m.leader.need(n, asked, optional)
	return err
}

// reserve claims the name and the metrics of a new controller. It is the last step of New that can fail.
func (m *Manager) reserve(c *Controller) error {
	m.mu.Lock()
	taken := m.names[c.name]
	m.names[c.name] = true
	m.mu.Unlock()
	if taken {
		return errors.New("the manager has one of this name already: choose another, as with Definition.Name")
	}
	err := m.metrics.add(c.loop.Collector())
	if err != nil {
		m.mu.Lock()
		delete(m.names, c.name)
		m.mu.Unlock()
	}
	return err
}

func (m *Manager) adopt(c *Controller) {
	m.mu.Lock()
	m.controllers = append(m.controllers, c)
	m.mu.Unlock()
	m.leader.add(c)
}

// Run runs everything until ctx ends, and returns nil then; or until something fails, and returns its error. First the
// controllers end, then the lease is given back, then informers and recorders end; no goroutine is left.
func (m *Manager) Run(ctx context.Context) error {
	m.mu.Lock()
	if m.ran {
		m.mu.Unlock()
		return fmt.Errorf("manager: %w", ErrAlreadyRun)
	}
	m.ran = true
	m.mu.Unlock()

	defer m.metrics.unregister()
	if err := m.metrics.register(); err != nil {
		return fmt.Errorf("manager: Config: Metrics: %w: several managers need a registerer each, "+
			"or labels (prometheus.WrapRegistererWith)", err)
	}
	work, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	base, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer m.standby.wait() // after stop
	defer stop()
	if timeout, awaited := m.cfg.CacheSyncTimeout, m.awaited(); timeout > 0 {
		m.standby.add(RunnableFunc(func(ctx context.Context) error { return syncWithin(ctx, awaited, timeout) }))
	} else if len(m.essential) > 0 {
		m.standby.add(RunnableFunc(func(ctx context.Context) error { return requireServed(ctx, m.essential) }))
	}
	m.standby.start(base, fail, nil)
	m.runLeader(work, base, fail)
	if err := context.Cause(work); !errors.Is(err, context.Cause(ctx)) {
		return err
	}
	return nil
}

// runLeader waits for its turn, runs the controllers until work ends, and gives the lease back.
func (m *Manager) runLeader(work, base context.Context, fail context.CancelCauseFunc) {
	defer m.leader.wait()
	known := m.awaited()
	synced := func() bool {
		for _, i := range known {
			if i.wait(work) != nil {
				return false
			}
		}
		return true
	}
	if m.election != nil {
		if !m.leader.independent() && !synced() {
			return
		}
		if m.election.acquire(work) != nil {
			return
		}
		m.leads.Store(true)
		held, lose := context.WithCancel(base)
		work = rungroup.WithLease(client.WithFence(work, m.election.fence()), held)
		var renewing sync.WaitGroup
		renew, stop := context.WithCancel(base)
		renewing.Go(func() {
			defer m.leads.Store(false)
			err := m.election.renew(renew)
			lose()
			if err != nil {
				fail(ErrLeadershipLost)
			}
		})
		defer func() {
			m.leader.wait()
			stop()
			renewing.Wait()
			m.election.release(base)
		}()
	}
	m.logger.Debug("controllers start")
	m.leader.start(work, fail, known)
	if m.election != nil || synced() {
		close(m.leading)
	}
	<-work.Done()
}

// awaited returns the informers that must sync before the controllers start.
func (m *Manager) awaited() []*informer {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(m.cores), func(i *informer) bool { return !m.required[i] })
}

func (m *Manager) known() []*informer {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.cores)
}
