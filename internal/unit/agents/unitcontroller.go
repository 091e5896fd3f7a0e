package agents

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// unitController sends unitstatus.Observe to the units of one declared kind, and completes their deletion.
type unitController struct {
	*declared
	lifecycle *lifecycle
	units     *controller.Informer[kind.Instance]
	sets      *controller.Informer[kind.Instance] // nil if the kind has none
	queue     *controller.Controller
	expired   syncmap.Map // a sessionEnd by controller.Key
	warned    syncmap.Map // the last warning of warnUnapplied, by controller.Key
}

// sessionEnd is when the controller found that a unit's session had expired.
type sessionEnd struct {
	session string
	seen    time.Time
}

func (d *declared) addControllers(m *controller.Manager, l *lifecycle) (_ *unitController, err error) {
	r := &unitController{declared: d, lifecycle: l}
	if r.units, err = d.informer(m); err != nil {
		return nil, err
	}
	if d.view.Sets != nil {
		r.sets = controller.InformerFor(m, kind.Untyped(d.view.Sets.Kind()))
	}
	r.units.OnChange(r.chart)
	r.units.OnChange(func(old, unit kind.Instance) {
		select {
		case <-m.Leading(): // the informer runs on every member
			r.recordStop(old, unit)
			d.pools.metrics.countStop(d, old, unit)
		default:
		}
	})
	r.queue, err = controller.New(m, "unitlifecycle-"+d.Units.String(), r, controller.Config{Workers: 8, MaxDelay: d.Timeout / 4},
		controller.For(kind.Untyped(d.Units)),
		controller.From(l.Agents, func(obj kind.Instance) []controller.Key { return r.keysOf(obj.GetName()) }, r.agentChanged),
		controller.From(l.Leases, func(lease *coordinationv1.Lease) []controller.Key {
			if name, ok := agentapi.NameOfLease(lease.Name, d.resource); ok {
				return r.keysOf(name)
			}
			return nil
		}))
	err = errors.Join(err, d.data.AddTo(m, r.units, l.Env, l.monitor))
	err = errors.Join(err, d.addAttemptArchiver(m))
	expiry, expiryErr := d.addExpiry(m, r.units, l)
	return r, errors.Join(err, r.units.AddIndex(byGang, d.gangIndex), expiryErr, d.addSetController(m, expiry))
}

// agentChanged reports whether a change of an agent's object concerns the units that are bound to it. See examine.
func (r *unitController) agentChanged(old, now kind.Instance) bool {
	if controller.GenerationChanged(old, now) || agent.Ready(old) != agent.Ready(now) || fleet.Ephemeral(old) != fleet.Ephemeral(now) {
		return true
	}
	before, _ := r.offer(old) // the scheduler reports a panic
	after, _ := r.offer(now)
	return before.Evacuate != after.Evacuate
}

// keysOf returns the units that hold resources of an agent.
func (r *unitController) keysOf(agentName string) (keys []controller.Key) {
	for _, unit := range r.units.ByIndex(r.byAgent(), agentName) {
		keys = append(keys, controller.KeyOf(unit))
	}
	return keys
}

// Reconcile implements controller.Reconciler.
func (r *unitController) Reconcile(ctx context.Context, key controller.Key) (result controller.Result, err error) {
	unit, exists := r.units.Get(key.Namespace, key.Name)
	if !exists || r.status(unit).Session == "" {
		r.expired.Delete(key)
	}
	if !exists {
		r.warned.Delete(key)
		return result, nil
	}
	s := r.status(unit)
	needs, needsErr := r.needs(unit) // the scheduler reports the error
	lease, _ := r.lifecycle.Leases.Get(agentapi.LeaseNamespace, r.view.LeaseName(s.Agent))
	c := &unitstatus.Observe{
		Needs: needs, NeedsUnknown: needsErr != nil, Created: unit.GetCreationTimestamp().Time, Deleted: unit.GetDeletionTimestamp() != nil,
	}
	c.OwesAttempt = r.owesAttempt(unit)
	c.KeptAwake = r.keptAwake(unit)
	if needs.Peers {
		c.Group = r.groupOf(unit, &needs)
	}
	if r.data.AwaitsUncordon(unit) {
		c.Needs.WaitTimeout = 0
	}
	if s.Phase == agent.Waiting && needs.Gang != "" {
		r.lifecycle.checkGangSize(unit, &needs)
	}
	if needs.WholeGang {
		c.GangFence = r.pools.Store.Position().Revision
	}
	if unitstatus.Holds(s) {
		c.KeepsFailing = r.shouldMove(unit, &needs)
		if result, err = r.examine(ctx, key, s, lease, c); err != nil {
			return result, err
		}
	}
	evacuated := c.Evacuated
	// A set replaces its units, within its budget. A unit that needs this agent could run nowhere else.
	c.Evacuated = evacuated && !needs.Busy && !r.view.ReplacedBySet(unit) && needs.Agent == ""
	now := time.Now()
	next, err := r.view.Advance(ctx, r.lifecycle.Client, unit, c)
	if due := unitstatus.UntilDue(&next, c, now); due > 0 {
		result.RequeueAfter = min(due, cmp.Or(result.RequeueAfter, due))
	}
	if c.OwesAttempt && !next.Ended() {
		result.Message = "its retry waits until the failed attempt has been archived"
	}
	result.Message = cmp.Or(result.Message, awaited(&next, evacuated, r.view.PerAgent(unit), &needs))
	if result.Message == "" && queued(&next) && lacksIndex(unit, &needs) {
		result.Message = awaitedIndex(&needs)
	}
	if result.Message == "" && next.Phase == agent.Waiting && hasOwnerOtherThanSet(unit) {
		// The explanation of an owner does not ask the scheduler, and only a set summarizes its units.
		result.Message = strings.TrimSuffix("it is waiting to be placed: "+cmp.Or(whyGated(unit, &next, &needs), next.Message), ": ")
	}
	if why := unitstatus.DataObstacle(&next); why != "" && unitstatus.Holds(&next) {
		result.Message = strings.TrimPrefix(result.Message+"; "+why, "; ")
	}
	if err == nil && c.Agent == unitstatus.Present {
		why := explainUnapplied(&next, &needs)
		r.warnUnapplied(unit, why)
		result.Message = strings.Trim(result.Message+"; "+why, "; ")
	}
	if !unitstatus.Equal(s, &next) {
		if err == nil && next.Asleep() && !s.Asleep() {
			if unitstatus.Extended(s).Sleeps == 0 { // the status counts the later ones, for each of which the event would cost a write
				r.lifecycle.Recorder.Event(unit, corev1.EventTypeNormal, unitstate.ReasonAsleep, "On %s: %s", s.Agent, next.Message)
			}
		} else if err == nil && next.Agent != s.Agent {
			r.lifecycle.Recorder.Event(unit, corev1.EventTypeWarning, "Unbound", "From %s: %s", s.Agent, next.Message)
		}
		if err == nil && unitstatus.CauseOf(&next) == unitstate.CauseWaitTimedOut && !s.Ended() {
			r.lifecycle.Recorder.Event(unit, corev1.EventTypeWarning, next.Reason, "%s", next.Message)
		}
	} else if grace := unit.GetDeletionGracePeriodSeconds(); grace != nil && *grace > 0 && s.Ended() {
		if r.lifecycle.gangMustLearnOf(gangMember{r.declared, unit, s, needs}) {
			return controller.Result{RequeueAfter: time.Second, Message: "the rest of its gang has yet to fail"}, nil
		}
		units := client.For(r.lifecycle.Client, kind.Untyped(r.Units))
		err = units.Delete(ctx, key.Namespace, key.Name, client.GracePeriod(0), client.IfUID(unit.GetUID()))
	}
	return result, client.IgnoreNotFound(err)
}

func hasOwnerOtherThanSet(unit kind.Instance) bool {
	return len(unit.GetOwnerReferences()) > 0 && unit.GetLabels()[agent.SetLabel] == ""
}

// awaited returns what a unit waits for on its agent, or why it has failed. The scheduler explains units that have no agent.
func awaited(s *agent.UnitStatus, evacuated, perAgent bool, needs *agent.Needs) string {
	switch {
	case s.Phase == agent.Failed:
		return "it has failed: " + cmp.Or(s.Message, s.Reason)
	case unitstatus.AwaitsRetry(s):
		return fmt.Sprintf("it is in a back-off until %s: %s", s.Keelson.RetryAt.UTC().Format(time.RFC3339), s.Message)
	case !unitstatus.Holds(s) && !s.Ended() && unitstatus.Extended(s).GangFence != 0:
		return awaitedGang
	case s.Asleep():
		return "it is asleep until a connection wakes it: " + s.Message
	case !unitstatus.Holds(s):
		return ""
	case s.Phase == agent.Stopping:
		return fmt.Sprintf("%s has yet to stop it: %s", s.Agent, cmp.Or(s.Message, "the unit was evicted"))
	case evacuated && needs.Busy:
		return s.Agent + " is being drained, and the unit stays while it is busy"
	case evacuated && perAgent:
		return s.Agent + " is being drained, and the unit stays until the other units have gone and its set can spare it"
	case evacuated && needs.Agent != "":
		return s.Agent + " is being drained, but the unit can run nowhere else"
	case evacuated:
		return s.Agent + " is being drained, and the unit stays until its set can spare it"
	case s.Phase == agent.Bound:
		return unitstatus.AwaitedStart(s)
	case s.Phase == agent.Running && s.Reason == unitstate.ReasonPrepareFailed:
		return s.Agent + " has failed to prepare its latest version: " + s.Message
	case !s.Ready:
		return fmt.Sprintf("it is not ready yet after start %d", s.Starts)
	}
	return ""
}

// examine adds the state of a bound unit's agent and session to c, and returns when that state may change without an event.
func (r *unitController) examine(ctx context.Context, key controller.Key, s *agent.UnitStatus, lease *coordinationv1.Lease,
	c *unitstatus.Observe,
) (controller.Result, error) {
	verdict, err := r.lifecycle.monitor.Judge(ctx, s.Agent)
	if err != nil {
		return controller.Result{}, err
	}
	if fleet.Live(lease) && !slices.Contains(r.states.of(lease).Runs, r.Units.String()) {
		verdict.Presence, verdict.Why = unitstatus.Gone, "has no runner for "+r.Units.Plural
	}
	if fleet.Live(lease) && fleet.BoundToPredecessor(lease, s.Fence) {
		verdict.Presence, verdict.Why = unitstatus.Gone, "was replaced by another machine"
	}
	if c.Agent = verdict.Presence; c.Agent != unitstatus.Present {
		c.Why = fmt.Sprintf("%s %s %s", r.Kind.Name, s.Agent, verdict.Why)
	}
	if obj, ok := r.lifecycle.Agents.Get("", s.Agent); ok {
		offer, _ := r.offer(obj) // the scheduler reports a panic
		c.Evacuated = offer.Evacuate
	}
	result := controller.Result{RequeueAfter: verdict.Recheck, Message: c.Why}
	if s.Session == "" {
		return result, nil
	}
	if open, err := r.sessions.IsOpen(ctx, s.Agent, s.Session, ""); open || err != nil {
		return result, err
	}
	stored, _ := r.expired.Load(key)
	end, _ := stored.(sessionEnd)
	if end.session != s.Session {
		end = sessionEnd{s.Session, time.Now()}
		r.expired.Store(key, end)
	}
	left := s.Policy.GracePeriod() - time.Since(end.seen)
	c.Fenced = left <= 0
	return controller.Result{RequeueAfter: max(0, left), Message: "its session has expired, and it may still be stopping"}, nil
}
