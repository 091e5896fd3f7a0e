package agents

import (
	"cmp"
	"context"
	"errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/scheduler"
)

// A handover replaces a unit of a set by one that is prepared on the same agent meanwhile:
//
//  1. The set creates the successor with agentapi.ReplacesAnnotation.
//  2. The scheduler verifies that, and binds the successor with ExtendedStatus.Predecessor. The two share their resources from then on.
//  3. The agent prepares the successor, and the set stops the predecessor.
//  4. The handovers controller clears Predecessor when that unit holds no resources, and the agent starts the successor.

// predecessor returns the unit that a unit replaces on the agent to which it is bound, or asks to be bound. Once the unit is bound, the
// annotation no longer matters.
func (d *declared) predecessor(unit kind.Instance, needs *agent.Needs) (none agentapi.Predecessor) {
	switch s := d.status(unit); {
	case unitstatus.Holds(s) && unitstatus.HasPredecessor(s):
		return agentapi.Predecessor{Agent: s.Agent, UID: s.Keelson.Predecessor}
	case awaitsFirstStart(s) && needs.Gang == "" && d.view.InSet(unit):
		return agentapi.PredecessorOf(unit.GetAnnotations())
	}
	return none
}

// awaitsFirstStart reports whether a unit is unbound and has never started.
func awaitsFirstStart(s *agent.UnitStatus) bool {
	return s.Agent == "" && s.Starts == 0
}

// pinToPredecessor keeps a successor from being placed or moved elsewhere, and from preempting units while its predecessor still runs.
func (d *declared) pinToPredecessor(unit kind.Instance, needs *agent.Needs) {
	if old := d.predecessor(unit, needs); old.UID != "" {
		needs.Agent, needs.Preempts = cmp.Or(needs.Agent, old.Agent), false
	}
}

// successorRequest returns how much of a resource the successor of a unit on a target requests, or 0 if it has none.
func successorRequest(t *scheduler.Target, u *scheduler.Unit, name string) int64 {
	for _, other := range t.Units {
		if other.Predecessor == u.Object.GetUID() {
			return requestOf(other, name)
		}
	}
	return 0
}

// handovers is the controller that lets successors start. A successor and its predecessor are in one informer, which therefore never shows
// the binding of the successor before that of the predecessor.
type handovers struct {
	*declared
	client client.Client
	units  *controller.Informer[kind.Instance]
}

func (d *declared) addHandovers(m *controller.Manager) error {
	r := &handovers{declared: d, client: m.Client(), units: controller.InformerFor(m, kind.Untyped(d.Units))}
	queue, err := controller.New(m, "unithandover-"+d.Units.String(), r, controller.Config{Workers: 4, MaxDelay: d.Timeout / 4},
		controller.From(r.units, func(unit kind.Instance) []controller.Key {
			if !unitstatus.HasPredecessor(d.status(unit)) {
				return nil
			}
			return []controller.Key{controller.KeyOf(unit)}
		}))
	if err != nil {
		return err
	}
	r.units.OnChange(func(old, now kind.Instance) {
		if old == nil || !unitstatus.Holds(d.status(old)) {
			return
		}
		sameBinding := now != nil && unitstatus.Holds(d.status(now)) && d.status(now).Fence == d.status(old).Fence
		if sameBinding && d.view.SetUID(now) == d.view.SetUID(old) {
			return
		}
		for _, unit := range r.units.ByIndex(d.byAgent(), d.agentOf(old)) {
			if unitstatus.Extended(d.status(unit)).Predecessor == old.GetUID() {
				queue.Enqueue(controller.KeyOf(unit))
			}
		}
	})
	return nil
}

// Reconcile implements controller.Reconciler.
func (r *handovers) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	unit, exists := r.units.Get(key.Namespace, key.Name)
	if !exists || r.status(unit).Phase != agent.Bound || !unitstatus.HasPredecessor(r.status(unit)) {
		return controller.Result{}, nil
	}
	var err error
	switch old := r.findPredecessor(r.status(unit)); {
	case old == nil:
		err = r.grantDevices(ctx, r.client, unit, r.agentOf(unit), unitstatus.TakeOver{})
		if errors.Is(err, errNoDevices) { // a device was withdrawn
			err = r.cancel(ctx, unit, err.Error())
		}
	case r.view.SetUID(unit) == "" || r.view.SetUID(unit) != r.view.SetUID(old): // nothing would stop the predecessor
		err = r.cancel(ctx, unit, "the unit or its predecessor was taken out of their set")
	}
	return controller.Result{}, client.IgnoreNotFound(err)
}

// findPredecessor returns the unit that a successor waits for, or nil if the binding that it had then has ended.
func (r *handovers) findPredecessor(successor *agent.UnitStatus) kind.Instance {
	for _, other := range r.units.ByIndex(r.byAgent(), successor.Agent) {
		if other.GetUID() == successor.Keelson.Predecessor && r.status(other).Fence < successor.Fence {
			return other
		}
	}
	return nil
}

// cancel returns a successor to the queue, where its set replaces it by an ordinary unit.
func (r *handovers) cancel(ctx context.Context, unit kind.Instance, why string) error {
	return r.view.Send(ctx, r.client, unit, unitstatus.Evict{Reason: unitstate.ReasonHandoverCanceled, Message: why})
}
