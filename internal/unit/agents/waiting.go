package agents

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/collection/ttlcache"
	"github.com/keelson-dev/keelson/internal/unit/unitneeds"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/scheduler"
)

const (
	// A waiting unit is first checked after minCheckDelay, when the scheduler has had its chance, and then at growing intervals.
	minCheckDelay = 3 * time.Second
	maxCheckDelay = time.Minute

	// reportsPerMinute bounds the obstacles that are written in a namespace, as when all agents are lost under a long queue.
	reportsPerMinute = 100

	maxRecentNeeds = 1024
)

// obstacleReporter records in the status of waiting units why they cannot be placed. A unit that only waits for its turn costs no write.
// A unit whose status is current rests: its checks are skipped until the unit or the scheduler's state changes.
type obstacleReporter struct {
	*declared
	client     client.Client
	units      *controller.Informer[kind.Instance]
	scheduler  *scheduler.Scheduler
	placed     *ttlcache.Cache[struct{}] // the needs of units that were bound in the last minute
	controller *controller.Controller
	began      time.Time

	// The controller's only worker owns these.
	checks   map[controller.Key]*obstacleCheck
	resting  []controller.Key // may also have units that have been woken or deleted
	watching bool             // see watchScheduler
	reports  map[string]int   // by namespace, in minute
	minute   time.Duration    // since began
}

// obstacleCheck is the next check of a unit.
type obstacleCheck struct {
	generation int64
	delay      time.Duration
	due        time.Time
	resting    bool
}

// reportObstacles adds the controllers that tell waiting units why the pool's scheduler cannot place them.
func (p *pool) reportObstacles(m *controller.Manager, s *scheduler.Scheduler) error {
	var errs []error
	for _, u := range p.kinds {
		d := u.declared
		r := &obstacleReporter{
			declared: d, client: m.Client(), units: controller.InformerFor(m, kind.Untyped(d.Units)), scheduler: s,
			placed: ttlcache.New[struct{}](maxRecentNeeds), began: time.Now(),
			checks: map[controller.Key]*obstacleCheck{}, reports: map[string]int{},
		}
		r.units.OnChange(r.noteBinding)
		var err error
		r.controller, err = controller.New(m, "unitqueue-"+d.Units.String(), r, controller.Config{Workers: 1},
			controller.From(r.units, r.keyIfQueued))
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (r *obstacleReporter) noteBinding(old, unit kind.Instance) {
	updated := old != nil && unit != nil
	if updated && r.agentOf(old) == "" && r.agentOf(unit) != "" {
		r.placed.Put(r.needsKey(unit), struct{}{}, time.Now().Add(time.Minute))
	}
}

func (r *obstacleReporter) needsKey(unit kind.Instance) ttlcache.Key {
	n, _ := r.needs(unit)
	values := append(unitneeds.Queueing.Values(&n), unit.GetNamespace())
	return sha256.Sum256(fmt.Appendln(nil, values...))
}

func (r *obstacleReporter) keyIfQueued(unit kind.Instance) []controller.Key {
	if !queued(r.status(unit)) {
		return nil
	}
	return []controller.Key{controller.KeyOf(unit)}
}

func queued(s *agent.UnitStatus) bool { return unitstatus.Is(s, unitstate.InQueue) }

// Reconcile implements controller.Reconciler.
func (r *obstacleReporter) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	if key == (controller.Key{}) {
		r.wakeResting()
		return controller.Result{}, nil
	}
	unit, exists := r.units.Get(key.Namespace, key.Name)
	if !exists || !queued(r.status(unit)) {
		delete(r.checks, key)
		return controller.Result{}, nil
	}

	check := r.checks[key]
	switch {
	case check == nil || check.generation != unit.GetGeneration(): // a write now could conflict with the binding
		check = &obstacleCheck{generation: unit.GetGeneration(), delay: minCheckDelay, due: time.Now().Add(minCheckDelay)}
		r.checks[key] = check
	case check.resting: // likewise, since the change may let it be placed
		check.resting = false
		r.advance(check)
	case time.Until(check.due) <= 0:
		r.watchScheduler()
		current, err := r.report(ctx, unit)
		if client.IgnoreNotFound(err) != nil {
			return controller.Result{}, err
		}
		if current {
			check.resting, r.resting = true, append(r.resting, key)
			return controller.Result{}, nil
		}
		r.advance(check)
	}
	return controller.Result{RequeueAfter: max(time.Until(check.due), time.Nanosecond)}, nil
}

// watchScheduler has the empty key reconciled after the scheduler's next change.
func (r *obstacleReporter) watchScheduler() {
	if !r.watching {
		r.watching = true
		r.scheduler.AfterChange(func() { r.controller.Enqueue(controller.Key{}) })
	}
}

func (r *obstacleReporter) wakeResting() {
	for _, key := range r.resting {
		r.controller.Enqueue(key)
	}
	r.resting, r.watching = nil, false
}

// advance moves a check to its first time in the future. All units that have reached maxCheckDelay are checked at the same times, so that
// the scheduler can share its verdicts among them.
func (r *obstacleReporter) advance(check *obstacleCheck) {
	for check.delay < maxCheckDelay && time.Until(check.due) <= 0 {
		check.delay = min(2*check.delay, maxCheckDelay)
		check.due = check.due.Add(check.delay)
	}
	if check.delay == maxCheckDelay {
		check.due = r.began.Add(time.Since(r.began).Truncate(maxCheckDelay) + maxCheckDelay)
	}
}

// report writes a unit's obstacle, unless that has to wait. It returns whether the status is current until something changes.
func (r *obstacleReporter) report(ctx context.Context, unit kind.Instance) (current bool, _ error) {
	if err := r.scheduler.Ready(ctx); err != nil {
		return false, err
	}
	obstacle := unitstatus.DataObstacle(r.status(unit))
	if v := r.scheduler.Obstacle(unit); v != nil && obstacle == "" {
		if r.queueMoves(unit, v) {
			return false, nil
		}
		obstacle = v.Why()
	}

	s, event := r.status(unit), unitstatus.Obstruct{Why: obstacle}
	next, err := unitstatus.Apply(*s, time.Now(), event)
	switch {
	case err != nil || next == *s:
		return true, err
	case obstacle != "" && !r.mayReport(unit.GetNamespace()):
		return false, nil
	}
	return true, r.view.Send(ctx, r.client, unit, event)
}

// queueMoves reports whether units like this one are being placed despite an obstacle, as on agents that come and go with each job.
// The application's plugins may object to one unit and not to another with the same needs.
func (r *obstacleReporter) queueMoves(unit kind.Instance, v *scheduler.Verdict) bool {
	_, placed := r.placed.Get(r.needsKey(unit))
	return placed && !slices.ContainsFunc(r.Stages, func(p scheduler.Plugin) bool { return p.Name() == v.Plugin })
}

func (r *obstacleReporter) mayReport(namespace string) bool {
	if minute := time.Since(r.began).Truncate(time.Minute); minute != r.minute {
		r.minute, r.reports = minute, map[string]int{}
	}
	r.reports[namespace]++
	return r.reports[namespace] <= reportsPerMinute
}

// OutsideQueue reports whether an object is a declared unit that does not wait for the scheduler. why is empty unless it waits for
// something else.
func (p *Pools) OutsideQueue(k *kind.Kind, obj kind.Instance) (why string, outside bool) {
	d := p.declaredAs(k)
	if d == nil || queued(d.status(obj)) {
		return "", false
	}
	s := d.status(obj)
	if s.Agent != "" || s.Ended() {
		return "", true
	}
	needs, _ := d.needs(obj) // the scheduler reports a panic
	return cmp.Or(whyGated(obj, s, &needs), s.Message), true
}

// whyUnbound describes a unit without an agent, for a request that needs one.
func (u *unitKind) whyUnbound(unit kind.Instance) string {
	s := &agent.UnitStatus{}
	if u.declared != nil {
		s = u.declared.status(unit)
	}
	state := "is not bound to any " + u.Kind.Name + " yet"
	switch {
	case s.Ended():
		state = "has ended without any " + u.Kind.Name + ": " + cmp.Or(s.Message, string(s.Phase))
	case s.Asleep():
		state = "is asleep, and has no " + u.Kind.Name + " until a connection to one of its ports wakes it"
	case unitstatus.Is(s, unitstate.Suspended):
		state = "is suspended, and has no " + u.Kind.Name + " until it is resumed"
	case s.QueuedAt != nil && s.Reason != "" && s.Reason != unitstatus.ReasonUnschedulable: // otherwise it was resumed
		state = strings.TrimSuffix("has left its "+u.Kind.Name+" and waits to be placed again: "+s.Message, ": ")
	case s.Message != "":
		state += ": " + s.Message
	}
	return fmt.Sprintf("%s %s %s", u.Units.Name, unit.GetName(), state)
}
