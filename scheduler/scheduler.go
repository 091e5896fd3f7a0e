package scheduler

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/stack"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

// Config adjusts a scheduler. The zero value schedules pods of the default scheduler's name on nodes.
type Config struct {
	// Name is the schedulerName of the units that are this scheduler's. Empty means "default-scheduler".
	Name string

	// Workload says what is placed where, instead of pods on nodes. Pods then need a scheduler of their own.
	Workload Workload

	// Weights multiply the scores of plugins, by name; a plugin without one has its own (Weigher) or 1.
	Weights map[string]int64

	// Profiles are more ways to place units on the same targets, by the schedulerName of units that want them.
	Profiles map[string]Profile

	// InitialBackoff and MaxBackoff bound how long a unit waits after an error or a rejection from Reserve on, and between two
	// attempts to free capacity for it. The wait doubles each time. A unit that only lacks capacity does not back off.
	// 0 means 1 s and 10 s.
	InitialBackoff, MaxBackoff time.Duration

	// ReserveAfter is the age at which a unit or gang that fits nowhere reserves capacity as it is freed, so that a stream of smaller
	// units cannot starve it. Only more important units are placed in that capacity, which is otherwise idle: use it for units that
	// end. One unit or gang of each priority can reserve at a time. Likewise, the first unit or gang of a namespace that a [Holder]
	// holds reserves quota as it is freed. 0 means never.
	//
	// Capacity is reserved on the suitable target with the fewest units. If that target gets no emptier for ReserveAfter, the reservation
	// moves to one that has freed capacity meanwhile, and that wait doubles with each move. A gang with a topology moves only within its
	// domain. A unit reserves no quota if it exceeds the whole quota or would fit no empty target. A target that an extender rejects is
	// not suitable for either reservation, even if the extender only finds it full.
	ReserveAfter time.Duration

	// Logger is where decisions are reported at debug level and failures above; nil means nowhere.
	Logger *zap.Logger

	// Metrics registers kube-scheduler's metrics of attempts and queues, and a count of panics, while Run runs. Nil means none.
	Metrics prometheus.Registerer

	// TracerProvider gets a trace for each attempt to place a unit, with its binding. Nil means none.
	TracerProvider trace.TracerProvider
}

// ErrAlreadyRun is returned by a second Run.
var ErrAlreadyRun = errors.New("scheduler: Run was called before; make a new Scheduler")

// Scheduler places units on targets. All its methods are safe for concurrent use.
type Scheduler struct {
	privateScheduler

	client   client.Client
	cfg      Config
	profiles map[string]*profile // by schedulerName
	cache    *cache
	queue    *queue
	kinds    []*unitKind
	targets  *controller.Informer[kind.Instance]
	recorder *controller.Recorder
	permits  permits
	ended    endedMembers
	started  atomic.Bool
	failed   context.Context // canceled with the error that stops Run
	fail     context.CancelCauseFunc
	binding  tasks
	log      *zap.Logger
	panics   *prometheus.CounterVec
	metrics  *metrics     // nil without Config.Metrics
	tracer   trace.Tracer // may be nil
	calls    onPanic

	// changes is held while a change is applied to both the cache and the queue.
	changes  sync.Mutex
	taken    uint64      // counts assumptions and nominations; only the loop uses it
	outdated atomic.Bool // cached rejections may not hold, because a plugin has reported a change

	reservations reservations
	promises     promises

	answered []corev1.ResourceName // by Answerers

	jobs   *controller.Informer[*batchv1.Job] // run by others, and nil without it
	others *controller.Manager                // has what Informed plugins look at; nil: there are none
}

// New makes a scheduler of plugins (usually plugins.Default()), in the order in which their stages are to run. The
// error names the field or plugin that is wrong.
func New(c client.Client, plugins []Plugin, cfg Config) (*Scheduler, error) {
	if cfg.Name == "" {
		cfg.Name = corev1.DefaultSchedulerName
	}
	if cfg.InitialBackoff <= 0 {
		cfg.InitialBackoff = time.Second
	}
	if cfg.MaxBackoff <= 0 {
		cfg.MaxBackoff = max(10*time.Second, cfg.InitialBackoff)
	}
	if cfg.Logger == nil {
		cfg.Logger = zap.NewNop()
	}
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	profiles, err := newProfiles(cfg, plugins)
	if err != nil {
		return nil, err
	}
	s := &Scheduler{
		client: c, cfg: cfg, profiles: profiles, cache: newCache(), log: cfg.Logger,
		targets:  controller.NewInformer(c, kind.Untyped(cfg.Workload.Targets), controller.InformerConfig{Logger: cfg.Logger}),
		recorder: controller.NewRecorder(c, cfg.Name, ""),
		permits:  permits{waiting: make(map[unitKey]*waiting)},
	}
	private.Of(s).Hold = s.findHold
	private.Of(s).Exclusions = s.findExclusions
	private.Of(s).Failing = func(least time.Duration) []failingUnit { return s.queue.failingUnits(least) }
	s.failed, s.fail = context.WithCancelCause(context.Background())
	s.reservations.units = make(map[unitKey]*Unit)
	all, err := s.plugins()
	if err != nil {
		return nil, err
	}
	s.calls, s.panics, s.answered = s.panicked, newPanics(all), answered(all)
	s.queue = newQueue(cfg.InitialBackoff, cfg.MaxBackoff, s.couldHelp)
	s.queue.speculative = s.speculative
	if err := s.share(all); err != nil {
		return nil, err
	}
	s.tracer = tracing.Tracer(cfg.TracerProvider, "scheduler")
	if cfg.Metrics != nil {
		s.metrics = s.newMetrics()
	}
	s.addKind(cfg.Workload)
	for _, w := range cfg.Workload.More {
		s.addKind(w)
	}
	if cfg.Workload.Targets.Namespaced {
		if err := s.targets.AddIndex(targetsByName, func(t kind.Instance) []string { return []string{t.GetName()} }); err != nil {
			return nil, err
		}
		s.targets.OnChange(s.namespacedTargetChanged)
	} else {
		s.targets.OnChange(s.targetChanged)
	}
	if err := s.inform(all); err != nil {
		return nil, err
	}
	for _, p := range all {
		if err := checkStage(p); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// Run schedules until ctx ends, then waits for bindings in flight. It returns nil, or the error of a second call, or
// of a workload whose kinds the server does not have.
func (s *Scheduler) Run(ctx context.Context) error {
	if s.started.Swap(true) {
		return ErrAlreadyRun
	}
	if s.client == nil {
		s.fail(errors.New("scheduler: the client is nil: to place units without an API server, use NewPlan"))
		return context.Cause(s.failed)
	}
	unregister, err := s.register()
	if err != nil {
		s.fail(err)
		return err
	}
	defer unregister()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	parts := []func(context.Context) error{s.targets.Run, s.recorder.Run, s.runOthers, s.findKinds}
	for _, k := range s.kinds {
		parts = append(parts, k.informer.Run)
	}
	failures := make(chan error, len(parts))
	for _, run := range parts {
		wg.Go(func() {
			if err := run(ctx); err != nil {
				failures <- err
				s.fail(err)
				cancel()
			}
		})
	}
	s.loop(ctx)
	s.binding.Wait()
	s.queue.close()
	wg.Wait()
	select {
	case err := <-failures:
		return err
	default:
		return nil
	}
}

// Ready waits until the scheduler knows all targets and units. If Run fails first, Ready returns its error.
func (s *Scheduler) Ready(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(s.failed, cancel)
	defer stop()
	if err := s.synced(ctx); err != nil {
		return cmp.Or(context.Cause(s.failed), err)
	}
	return nil
}

func (s *Scheduler) synced(ctx context.Context) error {
	if err := s.othersReady(ctx); err != nil {
		return err
	}
	if err := s.targets.Wait(ctx); err != nil {
		return err
	}
	for _, k := range s.kinds {
		if err := k.informer.Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Pending is how many units wait for a target.
func (s *Scheduler) Pending() int { return s.queue.len() }

// Snapshot is the scheduler's present picture: targets with the units bound to them or assumed on them.
func (s *Scheduler) Snapshot() *Snapshot { return s.cache.take() }

func (s *Scheduler) loop(ctx context.Context) {
	if s.Ready(ctx) != nil {
		return
	}
	s.awaitGangRules(ctx)
	for {
		e, u, err := s.next(ctx)
		if err != nil {
			return
		}
		s.schedule(ctx, e, u)
		s.queue.epochs.end() // a streak of failures may have ended, or a plugin has changed without an event
	}
}

// groupsIdle is how long the groups are kept while nothing is scheduled. They refer to pods, also to deleted ones.
const groupsIdle = 10 * time.Minute

// next waits for the next unit.
func (s *Scheduler) next(ctx context.Context) (*entry, *Unit, error) {
	if e, u := s.queue.tryPop(); e != nil {
		return e, u, nil
	}
	busy, cancel := context.WithTimeout(ctx, groupsIdle)
	defer cancel()
	if e, u, err := s.queue.pop(busy); err == nil || ctx.Err() != nil {
		return e, u, err
	}
	for _, p := range s.profiles {
		p.groups = newGroups(&p.stages, p.weights)
	}
	return s.queue.pop(ctx)
}

// schedule decides a unit, with others if it has a gang, and starts its binding.
func (s *Scheduler) schedule(ctx context.Context, e *entry, u *Unit) {
	if u.gang != (gang{}) {
		s.scheduleGang(ctx, e, u)
		return
	}
	s.scheduleAlone(ctx, e, u, 0)
}

// scheduleAlone decides one unit. peers is the number of placed members of its gang that let it go alone.
func (s *Scheduler) scheduleAlone(ctx context.Context, e *entry, u *Unit, peers int) {
	c, d := s.decide(u)
	if d.Target != nil && s.outranked(e) {
		ok := !s.yield(ctx, e, gang{})
		if ok {
			c, d, ok = s.confirm(u, nil, d.Target.Name)
		}
		if !ok {
			s.queue.putBack(e)
			return
		}
	}
	if d.Target != nil && peers > 0 && sum(s.cache.gang(u.gang)) < peers { // it may have found the capacity of one that has left
		s.queue.putBack(e)
		return
	}
	s.carryOut(ctx, e, c, d)
}

// carryOut does what was decided of a unit.
func (s *Scheduler) carryOut(ctx context.Context, e *entry, c *Cycle, d decision) {
	u := c.Unit
	s.permits.drop(u.key) // the refusal of an earlier attempt
	ctx, a := s.decided(ctx, e, u, d.Target)
	if d.Target == nil && d.Failed == nil {
		s.reserveQuota([]*gangUnit{{e: e, u: u, d: d}}, []*domain{c.within})
	} else {
		s.queue.releaseQuota(u)
	}
	switch {
	case d.Failed != nil:
		defer a.end(&Verdict{Code: Failed, Plugin: d.Failed.Plugin, Reason: d.Failed.Reason})
		s.log.Warn("scheduling failed", zap.Stringer("unit", u.key), zap.String("plugin", d.Failed.Plugin), zap.String("reason", d.Failed.Reason))
		s.refuse(ctx, u, corev1.PodReasonSchedulerError, d.Failed.failure())
		s.queue.noteFailure(e, d.Failed)
		s.queue.retry(e)
	case d.Target == nil && !s.queue.mayPreempt(e):
		a.end(&Verdict{Reason: d.Sentence(len(c.Snapshot.Targets))})
		s.queue.parkIn(s.cohortOf(e, c, d.rejecters()), e, d.rejecters())
	case d.Target == nil:
		n := s.findRoom(ctx, e, c, &d)
		if n.Target != "" || len(s.profile(u).postFilters) > 0 {
			s.queue.preempted(e)
		}
		s.log.Debug("no target fits", zap.Stringer("unit", u.key), zap.Strings("rejected by", d.rejecters()), zap.String("room is made on", n.Target))
		if n.Refused == "" {
			s.claim(u, n.Target)
		}
		why := whyNot(c, &d, n)
		s.refuse(ctx, u, corev1.PodReasonUnschedulable, why)
		a.end(&Verdict{Reason: why})
		if n.Target == "" {
			rejectedBy := n.addRejecters(d.rejecters())
			s.queue.parkIn(s.cohortOf(e, c, rejectedBy), e, rejectedBy)
			return
		}
		s.taken++
		if !s.queue.holds(e) { // it left during its cycle, and nobody will tell again
			s.claim(u, "")
			return
		}
		s.displace(n.Target, func(other *Unit) bool { return other.Priority() < u.Priority() })
		s.promise(u, n.Options[n.Target].Units)
		if n.reserved {
			s.queue.park(e, d.rejecters())
			return
		}
		s.binding.Go(func() { s.makeRoom(ctx, e, u, n, d.rejecters()) })
	default:
		s.log.Debug("chose a target", zap.Stringer("unit", u.key), zap.String("target", d.Target.Name), zap.Any("scores", d.Scores))
		s.cache.place(u, d.Target.Name, true)
		if !s.queue.holds(e) {
			s.unassume(u)
			c.gang.withdraw()
			a.end(&Verdict{Reason: "it was deleted or bound during the attempt"})
			return
		}
		s.assumed(u, d.Target.Name)
		s.binding.Go(func() {
			stack.Grow() // the API server may run on this goroutine
			a.end(s.bind(ctx, e, c, d.Target))
		})
	}
}

// assumed wakes the units that an assumption could help. They must not wait for the report of the binding, since later units would not.
func (s *Scheduler) assumed(u *Unit, target string) {
	s.taken++
	if kept := s.cache.claimOf(u.key); kept != "" && kept != target {
		s.queue.happened(Event{Kind: UnitGone, Unit: u})
	}
	s.queue.happened(Event{Kind: unitAssumed, Unit: u})
}

// unassume takes back an assumption, and offers the capacity to the waiting units.
func (s *Scheduler) unassume(u *Unit) {
	s.changes.Lock()
	defer s.changes.Unlock()
	s.cache.forget(u)
	s.queue.happened(Event{Kind: UnitGone, Unit: u})
}

// decide looks at groups of targets if it can, and at each of them if it has to or when none fits.
func (s *Scheduler) decide(u *Unit) (*Cycle, decision) {
	if d, held := s.hold(u); held {
		return NewCycle(u, &Snapshot{}), d
	}
	if s.outdated.Swap(false) {
		for _, p := range s.profiles {
			clear(p.groups.refusals)
			clear(p.groups.memos)
		}
	}
	p := s.profile(u)
	if p.mixed != nil {
		if c, d := s.decideMixed(p, u); c != nil {
			return c, d
		}
		c := s.cycle(u)
		return c, p.decide(c)
	}
	if c, whole := p.groups.cycle(u, s.cache, s.calls); c != nil {
		if d := p.decide(c); d.Target != nil || d.Failed != nil {
			if whole != nil {
				c.Snapshot = whole
			}
			return c, d
		}
	}
	c := s.cycle(u)
	if m := p.groups.memo(u, len(c.Snapshot.Targets)); m != nil {
		if d, ok := p.recall(c, m); ok {
			return c, d
		}
		c = s.cycle(u)
	}
	if first, ok := p.groups.refusedLike(c); ok {
		again := *first.c
		again.Unit = u
		return &again, first.d
	}
	d := p.decide(c)
	p.groups.refused(c, d)
	return c, d
}

func (s *Scheduler) cycle(u *Unit) *Cycle {
	c := NewCycle(u, s.cache.take())
	c.Nominated, c.calls = s.cache.claimOf(u.key), s.calls
	return c
}
