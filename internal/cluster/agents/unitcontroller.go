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
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/matching"
	"github.com/keelson-dev/keelson/internal/syncmap"
)

// unitController applies transition to the units of one declared kind, and completes their deletion.
type unitController struct {
	*declared
	lifecycle *lifecycle
	units     *controller.Informer[kind.Instance]
	queue     *controller.Controller
	expired   syncmap.Map // a sessionEnd by controller.Key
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
	r.units.OnChange(func(old, unit kind.Instance) {
		select {
		case <-m.Leading(): // the informer runs on every member
			r.recordStop(old, unit)
		default:
		}
	})
	r.queue, err = controller.New(m, "unitlifecycle-"+d.Units.String(), r, controller.Config{Workers: 8, MaxDelay: d.Timeout / 4},
		controller.For(kind.Untyped(d.Units)),
		controller.From(l.agents, func(obj kind.Instance) []controller.Key { return r.keysOf(obj.GetName()) }, r.agentChanged),
		controller.From(l.leases, func(lease *coordinationv1.Lease) []controller.Key {
			if name, ok := agentapi.NameOfLease(lease.Name, d.resource); ok {
				return r.keysOf(name)
			}
			return nil
		}))
	err = errors.Join(err, d.addDataController(m, r.units, l))
	expiry, expiryErr := d.addExpiry(m, r.units, l)
	return r, errors.Join(err, r.units.AddIndex(byGang, d.gangIndex), expiryErr, d.addSetController(m, expiry))
}

// agentChanged reports whether a change of an agent's object concerns the units that are bound to it. See examine.
func (r *unitController) agentChanged(old, now kind.Instance) bool {
	if controller.GenerationChanged(old, now) || agent.Ready(old) != agent.Ready(now) || ephemeral(old) != ephemeral(now) {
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
		return result, nil
	}
	s := r.status(unit)
	needs, needsErr := r.needs(unit) // which the scheduler reports
	c := circumstances{
		deleted: unit.GetDeletionTimestamp() != nil, canceled: needs.Canceled, suspended: needs.Suspended, sleeps: needs.SleepAfter > 0,
		created: unit.GetCreationTimestamp().Time, waitTimeout: needs.WaitTimeout, retryLimit: needs.Retry.Limit,
	}
	if r.awaitsUncordon(unit) {
		c.waitTimeout = 0
	}
	if s.Phase == agent.Waiting && needs.Gang != "" {
		r.lifecycle.checkGangSize(unit, &needs)
	}
	if needs.WholeGang {
		c.gangFence = r.pools.store.Position().Revision
	}
	if holds(s) {
		c.reassigned = needs.Agent != "" && needs.Agent != s.Agent
		c.keepsFailing = r.shouldMove(unit, &needs)
		if result, err = r.examine(ctx, key, s, &needs, &c); err != nil {
			return result, err
		}
	}
	evacuated := c.evacuated
	// A set replaces its units, within its budget. A unit that needs this agent could run nowhere else.
	c.evacuated = evacuated && !needs.Busy && !r.replacedBySet(unit) && needs.Agent == ""
	now := time.Now()
	next := transition(*s, c, now)
	if holds(&next) && needsErr == nil { // in case a write has bypassed applyNeeds
		setDurations(&next, &needs)
	}
	if needsErr == nil {
		r.publishGroup(&next, unit, &needs)
	}
	if due := untilDue(&next, c, now); due > 0 {
		result.RequeueAfter = min(due, cmp.Or(result.RequeueAfter, due))
	}
	result.Message = cmp.Or(result.Message, awaited(&next, evacuated, r.perAgent(unit), &needs))
	if result.Message == "" && queued(&next) && lacksIndex(unit, &needs) {
		result.Message = awaitedIndex(&needs)
	}
	if why := dataObstacle(&next); why != "" && holds(&next) {
		result.Message = strings.TrimPrefix(result.Message+"; "+why, "; ")
	}
	if next != *s && !equality.Semantic.DeepEqual(next, *s) {
		err = r.setStatus(ctx, r.lifecycle.client, unit, next)
		if err == nil && next.Asleep() && !s.Asleep() {
			r.lifecycle.recorder.Event(unit, corev1.EventTypeNormal, agentapi.Asleep, "On %s: %s", s.Agent, next.Message)
		} else if err == nil && next.Agent != s.Agent {
			r.lifecycle.recorder.Event(unit, corev1.EventTypeWarning, "Unbound", "From %s: %s", s.Agent, next.Message)
		}
		if err == nil && next.Reason == reasonWaitTimedOut && !s.Ended() {
			r.lifecycle.recorder.Event(unit, corev1.EventTypeWarning, reasonWaitTimedOut, "%s", next.Message)
		}
	} else if grace := unit.GetDeletionGracePeriodSeconds(); grace != nil && *grace > 0 && s.Ended() {
		if r.lifecycle.gangMustLearnOf(gangMember{r.declared, unit, s, needs}) {
			return controller.Result{RequeueAfter: time.Second, Message: "the rest of its gang has yet to fail"}, nil
		}
		units := client.For(r.lifecycle.client, kind.Untyped(r.Units))
		err = units.Delete(ctx, key.Namespace, key.Name, client.GracePeriod(0), client.IfUID(unit.GetUID()))
	}
	return result, client.IgnoreNotFound(err)
}

// awaited returns what a unit waits for on its agent, or why it has failed. The scheduler explains those that have no agent.
func awaited(s *agent.UnitStatus, evacuated, perAgent bool, needs *agent.Needs) string {
	switch {
	case s.Phase == agent.Failed:
		return "it has failed: " + cmp.Or(s.Message, s.Reason)
	case backingOff(s):
		return fmt.Sprintf("it is in a back-off until %s: %s", s.Keelson.RetryAt.UTC().Format(time.RFC3339), s.Message)
	case !holds(s) && !s.Ended() && extendedOf(s).GangFence != 0:
		return awaitedGang
	case s.Asleep():
		return "it is asleep until a connection wakes it: " + s.Message
	case !holds(s):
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
		return awaitedStart(s)
	case !s.Ready:
		return fmt.Sprintf("it is not ready yet after start %d", s.Starts)
	}
	return ""
}

// awaitedStart returns what a unit in the phase Bound waits for.
func awaitedStart(s *agent.UnitStatus) string {
	switch e := extendedOf(s); {
	case e.Prepared && e.Predecessor != "":
		return "it is prepared, and waits until its predecessor on " + s.Agent + " has stopped"
	case s.Reason == agentapi.Preparing:
		return strings.TrimSuffix(s.Agent+" is preparing it: "+s.Message, ": ")
	case s.Reason == agentapi.PrepareFailed:
		return s.Agent + " has failed to prepare it: " + s.Message
	case s.Reason != "" && s.StartedAt != nil:
		return fmt.Sprintf("%s has yet to restart it; start %d ended with: %s", s.Agent, s.Starts, cmp.Or(s.Message, s.Reason))
	case s.Reason != "":
		return s.Agent + " has yet to start it: " + cmp.Or(s.Message, s.Reason)
	}
	return s.Agent + " has yet to start it"
}

// examine adds what concerns a bound unit's agent and session to c, and returns when that may change without an event.
func (r *unitController) examine(ctx context.Context, key controller.Key, s *agent.UnitStatus, needs *agent.Needs, c *circumstances,
) (controller.Result, error) {
	verdict, err := r.lifecycle.judge(ctx, s.Agent)
	if err != nil {
		return controller.Result{}, err
	}
	lease, _ := r.lifecycle.leases.Get(agentapi.LeaseNamespace, r.leaseName(s.Agent))
	if live(lease) && !slices.Contains(r.states.of(lease).Runs, r.Units.String()) {
		verdict.presence, verdict.why = gone, "has no runner for "+r.Units.Plural
	}
	if live(lease) && boundToPredecessor(lease, s.Fence) {
		verdict.presence, verdict.why = gone, "was replaced by another machine"
	}
	if live(lease) && (matching.FeatureSet(needs) != 0 || len(devicesOf(s)) > 0) {
		c.outdated = ignoredTerm(s, needs, r.states.of(lease))
	}
	if c.agent = verdict.presence; c.agent != present {
		c.why = fmt.Sprintf("%s %s %s", r.Kind.Name, s.Agent, verdict.why)
	}
	if obj, ok := r.lifecycle.agents.Get("", s.Agent); ok {
		offer, _ := r.offer(obj) // the scheduler reports a panic
		c.evacuated = offer.Evacuate
	}
	result := controller.Result{RequeueAfter: verdict.recheck, Message: c.why}
	if s.Session == "" {
		return result, nil
	}
	if open, err := r.hasSession(ctx, r.sessionKey(s.Agent, s.Session), ""); open || err != nil {
		return result, err
	}
	stored, _ := r.expired.Load(key)
	end, _ := stored.(sessionEnd)
	if end.session != s.Session {
		end = sessionEnd{s.Session, time.Now()}
		r.expired.Store(key, end)
	}
	left := s.Policy.GracePeriod() - time.Since(end.seen)
	c.fenced = left <= 0
	return controller.Result{RequeueAfter: max(0, left), Message: "its session has expired, and it may still be stopping"}, nil
}
