package scheduler

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/tracing"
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

	// InitialBackoff and MaxBackoff bound how long a unit waits after an attempt; it doubles each time. 0 means 1 s
	// and 10 s.
	InitialBackoff, MaxBackoff time.Duration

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
	client   client.Client
	cfg      Config
	profiles map[string]*profile // by schedulerName
	cache    *cache
	queue    *queue
	units    *controller.Informer[kind.Instance]
	targets  *controller.Informer[kind.Instance]
	recorder *controller.Recorder
	permits  permits
	ended    endedMembers
	started  atomic.Bool
	binding  tasks
	log      *zap.Logger
	panics   *prometheus.CounterVec
	metrics  *metrics     // nil without Config.Metrics
	tracer   trace.Tracer // may be nil
	calls    onPanic
	wording  *strings.Replacer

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
	if err := cfg.Workload.validate(); err != nil {
		return nil, err
	}
	profiles, err := cfg.profiles(plugins)
	if err != nil {
		return nil, err
	}
	s := &Scheduler{
		client: c, cfg: cfg, profiles: profiles, cache: newCache(), log: cfg.Logger, wording: cfg.Workload.wording(),
		units:    controller.NewInformer(c, kind.Untyped(cfg.Workload.Units), controller.InformerConfig{Logger: cfg.Logger}),
		targets:  controller.NewInformer(c, kind.Untyped(cfg.Workload.Targets), controller.InformerConfig{Logger: cfg.Logger}),
		recorder: controller.NewRecorder(c, cfg.Name, ""),
		permits:  permits{waiting: make(map[controller.Key]*waiting)},
	}
	all, err := s.plugins()
	if err != nil {
		return nil, err
	}
	s.calls, s.panics, s.answered = s.panicked, newPanics(all), answered(all)
	s.queue = newQueue(cfg.InitialBackoff, cfg.MaxBackoff, s.couldHelp)
	s.tracer = tracing.Tracer(cfg.TracerProvider, "scheduler")
	if cfg.Metrics != nil {
		s.metrics = s.newMetrics()
	}
	s.units.OnChange(s.unitChanged)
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
		if !hasStage(p) {
			s.log.Warn("a plugin has no stage, and is never asked: look at the signatures of its methods", zap.String("plugin", p.Name()))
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
	unregister, err := s.register()
	if err != nil {
		return err
	}
	defer unregister()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	failures := make(chan error, 5)
	for _, run := range []func(context.Context) error{s.units.Run, s.targets.Run, s.recorder.Run, s.runOthers, s.findKinds} {
		wg.Go(func() {
			if err := run(ctx); err != nil {
				failures <- err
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

// Ready waits until the scheduler knows all targets and units.
func (s *Scheduler) Ready(ctx context.Context) error {
	if err := s.othersReady(ctx); err != nil {
		return err
	}
	if err := s.targets.Wait(ctx); err != nil {
		return err
	}
	return s.units.Wait(ctx)
}

// Pending is how many units wait for a target.
func (s *Scheduler) Pending() int { return s.queue.len() }

// Snapshot is the scheduler's present picture: targets with the units bound to them or assumed on them.
func (s *Scheduler) Snapshot() *Snapshot { return s.cache.take() }

func (s *Scheduler) loop(ctx context.Context) {
	if s.Ready(ctx) != nil {
		return
	}
	for {
		e, u, err := s.next(ctx)
		if err != nil {
			return
		}
		s.schedule(ctx, e, u)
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
	s.scheduleAlone(ctx, e, u)
}

func (s *Scheduler) scheduleAlone(ctx context.Context, e *entry, u *Unit) {
	c, d := s.decide(u)
	s.carryOut(ctx, e, c, d)
}

// carryOut does what was decided of a unit.
func (s *Scheduler) carryOut(ctx context.Context, e *entry, c *Cycle, d Decision) {
	u := c.Unit
	ctx, a := s.decided(ctx, e, u, d.Target)
	switch {
	case d.Failed != nil:
		defer a.end(&Verdict{Code: Failed, Plugin: d.Failed.Plugin, Reason: d.Failed.Reason})
		s.log.Warn("scheduling failed", zap.Stringer("unit", u.key), zap.String("plugin", d.Failed.Plugin), zap.String("reason", d.Failed.Reason))
		s.refuse(ctx, u, corev1.PodReasonSchedulerError, d.Failed.failure())
		s.queue.retry(e)
	case d.Target == nil:
		n := s.findRoom(ctx, c, &d)
		s.log.Debug("no target fits", zap.Stringer("unit", u.key), zap.Strings("rejected by", d.rejecters()), zap.String("room is made on", n.Target))
		if n.Refused == "" {
			s.claim(u, n.Target)
		}
		why := whyNot(c, &d, n)
		s.refuse(ctx, u, corev1.PodReasonUnschedulable, why)
		a.end(&Verdict{Reason: why})
		if n.Target == "" {
			s.queue.park(e, d.rejecters())
			return
		}
		if !s.queue.holds(e) { // it left during its cycle, and nobody will tell again
			s.claim(u, "")
			return
		}
		s.displace(n.Target, func(other *Unit) bool { return other.Priority() < u.Priority() })
		s.binding.Go(func() { s.makeRoom(ctx, e, u, n, d.rejecters()) })
	default:
		s.log.Debug("chose a target", zap.Stringer("unit", u.key), zap.String("target", d.Target.Name), zap.Any("scores", d.Scores))
		s.cache.place(u, d.Target.Name, true)
		if !s.queue.holds(e) {
			s.cache.forget(u)
			c.quorum.say(false)
			a.end(&Verdict{Reason: "it was deleted or bound during the attempt"})
			return
		}
		s.binding.Go(func() { a.end(s.bind(ctx, e, c, d.Target)) })
	}
}

// decide looks at groups of targets if it can, and at each of them if it has to or when none fits.
func (s *Scheduler) decide(u *Unit) (*Cycle, Decision) {
	p := s.profile(u)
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

// mine says whether a unit waits for this scheduler.
func (s *Scheduler) mine(u *Unit) bool {
	name := u.Pod.Spec.SchedulerName
	return (s.profiles[name] != nil || name == "") && u.target() == "" && u.Object.GetDeletionTimestamp() == nil &&
		!u.finished() && len(u.Pod.Spec.SchedulingGates) == 0
}

// unitChanged sorts a unit's new state: on a target, in the queue, or out of sight.
func (s *Scheduler) unitChanged(old, obj kind.Instance) {
	if obj == nil {
		s.ended.forget(controller.KeyOf(old))
		s.unitGone(controller.KeyOf(old))
		return
	}
	u, v := s.unit(obj)
	if v != nil { // what it took up, it still does
		s.queue.remove(controller.KeyOf(obj))
		s.recorder.Event(obj, corev1.EventTypeWarning, "FailedScheduling", "%s", v.failure())
		return
	}
	s.noteEnded(u)
	switch {
	case u.finished():
		s.unitGone(u.key)
	case u.target() != "":
		s.queue.remove(u.key)
		s.permits.drop(u.key)
		was := s.cache.place(u, u.target(), false)
		if kept := s.cache.nominate(u, ""); kept != "" && kept != u.target() {
			s.queue.happened(Event{Kind: UnitGone, Unit: u}) // what was kept for it elsewhere is free
		}
		s.queue.happened(Event{Kind: UnitChanged, Unit: u, Was: was})
	case s.mine(u):
		if left := s.cache.unplace(u.key); left != nil {
			s.queue.happened(Event{Kind: UnitGone, Unit: left})
		}
		s.claim(u, s.claimed(old, u))
		s.queue.put(u, old == nil || differs(s.cfg.Workload.Units, old, obj))
	default:
		s.queue.remove(u.key)
		s.claim(u, "")
	}
}

// claimed is where room is kept for a waiting unit: where its object says so anew, as after a restart or from somebody else's
// hand, or else where this scheduler has it, whose own word may not have arrived yet.
func (s *Scheduler) claimed(old kind.Instance, u *Unit) string {
	now, before := u.Pod.Status.NominatedNodeName, ""
	if old != nil {
		s.calls.call(workload, "Pod", func() *Verdict { before = s.cfg.Workload.Pod(old).Status.NominatedNodeName; return nil })
	}
	if now != before {
		return now
	}
	return s.cache.claimOf(u.key)
}

func (s *Scheduler) unitGone(key controller.Key) {
	s.queue.remove(key)
	s.permits.drop(key)
	if gone := s.cache.remove(key); gone != nil {
		s.queue.happened(Event{Kind: UnitGone, Unit: gone})
	}
}

// differs says whether a decision could depend on what has changed of a unit or target. Stages may look at anything, so that only what agents and
// the scheduler itself write all the time is left out.
func differs(k *kind.Kind, a, b kind.Instance) bool {
	return !equality.Semantic.DeepEqual(essence(k, a), essence(k, b))
}

func essence(k *kind.Kind, obj kind.Instance) kind.Instance {
	obj = k.Copy(obj)
	obj.SetResourceVersion("")
	obj.SetManagedFields(nil)
	switch o := obj.(type) {
	case *corev1.Pod:
		o.Status = corev1.PodStatus{ResourceClaimStatuses: o.Status.ResourceClaimStatuses} // what its claims are called
	case *corev1.Node:
		for i := range o.Status.Conditions {
			o.Status.Conditions[i].LastHeartbeatTime = metav1.Time{}
		}
		o.Status.Images, o.Status.VolumesInUse, o.Status.VolumesAttached = nil, nil, nil
	}
	return obj
}

func (s *Scheduler) targetChanged(old, obj kind.Instance) {
	if obj == nil {
		s.targetGone(old.GetName())
		return
	}
	t, v := s.target(obj)
	if v != nil {
		s.report(obj, v)
		s.targetGone(obj.GetName())
		return
	}
	known, now := s.cache.setTarget(t)
	switch {
	case known == nil:
		s.queue.happened(Event{Kind: TargetAdded, New: now})
	case differs(s.cfg.Workload.Targets, known.Object, obj):
		s.queue.happened(Event{Kind: TargetChanged, Old: known, New: now})
	}
}

func (s *Scheduler) targetGone(name string) {
	s.cache.removeTarget(name)
	s.displace(name, func(*Unit) bool { return true })
}

// couldHelp asks the plugins that rejected a unit whether an event changes their minds.
func (s *Scheduler) couldHelp(rejectedBy []string, u *Unit, e Event) bool {
	if e.Kind == OtherChanged {
		return slices.Contains(rejectedBy, e.by)
	}
	if len(rejectedBy) == 0 {
		return e.Kind == TargetAdded // there was no target to ask about
	}
	for _, name := range rejectedBy {
		r, ok := s.profile(u).plugin(name).(Requeuer)
		helps := true // also when it panics
		if ok {
			s.calls.call(name, "Requeue", func() *Verdict { helps = r.Requeue(u, e); return nil })
		}
		if helps {
			return true
		}
	}
	return false
}
