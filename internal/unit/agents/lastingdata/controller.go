package lastingdata

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/agents/liveness"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// dataController keeps the records of one kind's lasting data, and makes the units' status follow them. Its keys are those of units,
// whether or not they exist.
type dataController struct {
	*Keeper
	env      fleet.Env
	monitor  *liveness.Monitor
	units    *controller.Informer[kind.Instance]
	losses   syncmap.Map   // a lossTimer by controller.Key
	givingUp chan struct{} // has a value while a member's set is checked and its data is given up
	moves    *mover
}

// AddTo registers the controller.
func (d *Keeper) AddTo(m *controller.Manager, units *controller.Informer[kind.Instance], env fleet.Env, monitor *liveness.Monitor) error {
	r := &dataController{Keeper: d, env: env, monitor: monitor, units: units, givingUp: make(chan struct{}, 1)}
	r.moves = &mover{Keeper: d, env: env, placing: make(chan struct{}, 1)}
	indexErr := env.Leases.AddIndex(d.dataByUnit(), func(lease *coordinationv1.Lease) (keys []string) {
		for _, key := range r.keyOfRecord(lease) {
			keys = append(keys, key.String())
		}
		return keys
	})
	sources := []controller.Source{
		controller.From(units, r.keyIfData),
		controller.From(env.Agents, func(obj kind.Instance) []controller.Key { return r.keysOn(obj.GetName()) }, r.changesAccess),
		controller.From(env.Leases, func(lease *coordinationv1.Lease) []controller.Key {
			if name, ok := agentapi.NameOfLease(lease.Name, d.Resource); ok {
				return r.keysOn(name)
			}
			return r.keyOfRecord(lease)
		}, changesMachine),
	}
	if d.Sets != nil {
		sources = append(sources, controller.From(controller.InformerFor(m, kind.Untyped(d.Sets.Kind())), r.keysOfSet, changesOwnership))
	}
	_, err := controller.New(m, "unitdata-"+d.Units.String(), r, controller.Config{Workers: 4, MaxDelay: d.Timeout / 4}, sources...)
	return errors.Join(indexErr, err)
}

func (r *dataController) changesAccess(old, now kind.Instance) bool {
	return old == nil || now == nil || agent.Ready(old) != agent.Ready(now) || r.evacuates(old) != r.evacuates(now)
}

// evacuates reports whether an agent is drained by an administrator, or by its own offer.
func (r *dataController) evacuates(obj kind.Instance) bool {
	offer, _ := r.Offer(obj) // the scheduler reports a panic
	return offer.Evacuate || fleet.Evacuated(obj)
}

// changesOwnership reports whether a set was deleted, or has made its data disposable.
func changesOwnership(old, now kind.Instance) bool {
	if old == nil || now == nil {
		return now == nil
	}
	return old.GetUID() != now.GetUID() || unitset.PinsReplicas(old) != unitset.PinsReplicas(now)
}

// changesMachine ignores the renewals of agents' Leases.
func changesMachine(old, now kind.Instance) bool {
	before, _ := old.(*coordinationv1.Lease)
	after, _ := now.(*coordinationv1.Lease)
	return !fleet.Live(before) || !fleet.Live(after) || fleet.MachineOf(before) != fleet.MachineOf(after)
}

func (r *dataController) keyIfData(unit kind.Instance) []controller.Key {
	if s := r.Status(unit); s.Data() == nil {
		if s.Ended() {
			return nil
		}
		if needs, _ := r.Needs(unit); !needs.Data.Keep {
			return nil
		}
	}
	return []controller.Key{controller.KeyOf(unit)}
}

func (r *dataController) keyOfRecord(lease *coordinationv1.Lease) []controller.Key {
	if record := agentapi.DataRecordOf(lease); record != nil && record.Owner.Resource == r.Units.String() {
		return []controller.Key{{Namespace: record.Owner.Namespace, Name: record.Owner.Name}}
	}
	return nil
}

// keysOn returns the owners that have data on an agent.
func (r *dataController) keysOn(agentName string) (keys []controller.Key) {
	for _, lease := range r.records.indexedData(r.records.dataByAgent(), agentName) {
		keys = append(keys, r.keyOfRecord(lease)...)
	}
	return keys
}

func (r *dataController) keysOfSet(set kind.Instance) (keys []controller.Key) {
	for _, lease := range r.recordsNamed(set) {
		keys = append(keys, r.keyOfRecord(lease)...)
	}
	return keys
}

// Reconcile implements controller.Reconciler.
func (r *dataController) Reconcile(ctx context.Context, key controller.Key) (result controller.Result, err error) {
	unit, exists := r.units.Get(key.Namespace, key.Name)
	leases := r.env.Leases.ByIndex(r.dataByUnit(), key.String())
	if moving, err := r.moves.reconcile(ctx, key, unit, leases); err != nil {
		return result, client.IgnoreNotFound(err)
	} else if moving {
		defer func() { result.RequeueAfter = moveRecheck }()
	}
	for _, lease := range leases {
		record := &dataRecord{*agentapi.DataRecordOf(lease), lease}
		hasUnit := exists && r.dataOwner(unit) == record.Owner
		if hasUnit {
			if pending, err := r.noteOwner(ctx, unit, record); err != nil {
				return result, err
			} else if pending {
				result.RequeueAfter = r.Timeout
			}
		}
		if err := r.collect(ctx, record, hasUnit); err != nil {
			return result, client.IgnoreNotFound(err)
		}
	}
	gone := !exists || r.Status(unit).Ended() || unit.GetDeletionTimestamp() != nil
	if gone || r.keyIfData(unit) == nil {
		r.losses.Delete(key)
		return result, nil
	}
	needs, err := r.needsWithoutData(unit) // the pin follows the status, which may be behind the record
	if err != nil {
		return result, nil //nolint:nilerr // the scheduler reports it
	}
	message, again, err := r.follow(ctx, unit, &needs)
	if result.Message = message; again {
		result.RequeueAfter = r.Timeout / 4
	}
	return result, client.IgnoreNotFound(err)
}

// follow brings the record of a unit's data up to date, and then its status. again means that time alone can change the result.
func (r *dataController) follow(ctx context.Context, unit kind.Instance, needs *agent.Needs) (message string, again bool, _ error) {
	s := r.Status(unit)
	record, err := r.records.readData(ctx, r.dataOwner(unit))
	if err != nil {
		return "", false, err
	}
	record.recover(s.Data())
	pins, err := r.decidePin(ctx, unit, needs, record)
	if err != nil {
		return "", false, err
	}
	record.Existed, record.Idle = true, !pins
	current := record.Current()
	servesCurrent := current != nil && s.Available() && s.Data() != nil && s.Data().Generation == current.Generation
	if servesCurrent {
		record.Recovering = false
		record.removeMoved()
	}
	access, err := r.moveAccess(ctx, record)
	if err != nil {
		return "", false, err
	}
	if current != nil && r.PerAgent(unit) && !unitstatus.Holds(s) {
		access = r.drainedAccess(current) // the machine may be off for maintenance, so the give-up timer does not run
	}
	if current != nil && pins && access.why == "" {
		if access, err = r.access(ctx, current, needs, unitstatus.Holds(s)); err != nil {
			return "", false, err
		}
		if access.reason == agentapi.MachineDrained && unitstatus.ResumesAfterMove(s) {
			access = dataAccess{recheck: access.recheck}
		}
	}
	if current != nil && unit.GetAnnotations()[agentapi.GiveUpDataAnnotation] == strconv.FormatInt(current.Generation, 10) {
		return "", true, r.giveUp(ctx, unit, record, "on request")
	}
	if r.countLoss(controller.KeyOf(unit), record, access.lost, needs.Data.GiveUpAfter) {
		why, err := r.giveUpIfSafe(ctx, unit, needs, record)
		if why == "" || err != nil {
			return "", true, err
		}
		access.why += "; it is not given up yet, because " + why
		if s.Asleep() { // it is given up when the unit wakes, so a dial waits
			access.reason = ""
		}
	} else if access.lost && needs.Data.GiveUpAfter > 0 {
		access.why += fmt.Sprintf("; it is given up after %s, and the unit then starts empty", needs.Data.GiveUpAfter)
	} else if access.lost || access.reason == unitstate.ReasonDataMissing {
		if access, err = r.withAdvice(ctx, unit, record, access); err != nil {
			return "", false, err
		}
	}
	if access.reason == agentapi.MachineReplaced {
		access.why += "; " + agentapi.ReturnAdvice
	}
	again = access.recheck || (access.lost && needs.Data.GiveUpAfter > 0)
	if current == nil && !unitstatus.Holds(s) && pins {
		if access, err = r.accessToNewData(ctx, unit, record); err != nil {
			return "", false, err
		}
		again = access.why != ""
	} else if access.why == "" && hasGeneration(s.Data()) && !s.Available() {
		e, err := r.records.readDataEpoch(ctx)
		if err != nil {
			return "", false, err
		}
		why := r.holdsBack(&e, unit, s.Data().Created)
		if again = again || why != ""; e.Settled { // the wait until then needs no attention
			access.why = why
		}
	}
	if err := r.records.writeData(ctx, record); err != nil {
		return "", false, err
	}
	events := []unitstatus.Event{r.followRecord(unit, record, pins, access)}
	if unitstatus.Moving(s) && access.reason != unitstate.ReasonDataMoving && unitstatus.Is(s, unitstate.InQueue) {
		events = append(events, unitstatus.Obstruct{Why: access.why}) // or the message would have the move for a while
	}
	if s.Asleep() && current != nil && !pins {
		// An idle unit of a pool gets new data elsewhere. A claim would otherwise pin it to an agent on which it cannot start.
		if idle, err := r.access(ctx, current, needs, false); err != nil {
			return "", false, err
		} else if idle.why != "" {
			events = append(events, unitstatus.Wake{Why: idle.why})
		}
	}
	err = r.Send(ctx, r.env.Client, unit, events...)
	if apierrors.IsConflict(err) { // the unit's next event triggers another reconcile
		err = nil
	}
	return access.why, again, err
}

func hasGeneration(data *agent.DataStatus) bool {
	return data != nil && data.Generation > 0
}

// followRecord returns the event for a unit that has not ended. A binding keeps its directory, so a unit is stopped to get another.
func (r *dataController) followRecord(unit kind.Instance, record *dataRecord, pins bool, access dataAccess) unitstatus.Event {
	s := r.Status(unit)
	var data agent.DataStatus
	current := record.Current()
	switch {
	case unitstatus.Holds(s) && s.Data() == nil:
		return unitstatus.Evict{Reason: unitstate.ReasonDataChanged, Message: "the unit now needs lasting data"}
	case unitstatus.Holds(s):
		data = *s.Data()
		if why := record.supersedes(&data); why != "" {
			return unitstatus.Evict{Reason: unitstate.ReasonDataChanged, Message: why}
		}
		data.Created = current != nil && current.Generation == data.Generation
	case current != nil:
		data = agent.DataStatus{Generation: current.Generation, Agent: current.Agent, Created: true}
	}
	if record.Owner.Member {
		data.Set = record.Owner.UID
	}
	data.Pinned, data.Unavailable, data.Reason = pins && data.Agent != "", access.why, access.reason
	uncordoned := r.AwaitsUncordon(unit) && access.reason != agentapi.MachineDrained
	moved := unitstatus.Moving(s) && access.reason != unitstate.ReasonDataMoving
	return unitstatus.LocateData{Data: data, RestartWait: uncordoned || moved}
}

// dataAccess is why a pinned unit cannot use its directory. The zero value means that it can.
type dataAccess struct {
	why     string
	reason  string // see agent.DataStatus.Reason
	lost    bool   // the time until the data is given up is running
	recheck bool   // the agent may be found to be lost without an event
}

func (r *dataController) access(ctx context.Context, c *agentapi.DataCopy, needs *agent.Needs, bound bool) (dataAccess, error) {
	v, err := r.monitor.Judge(ctx, c.Agent)
	if err != nil {
		return dataAccess{}, err
	}
	where := fmt.Sprintf("its data is on %s %s", r.Kind.Name, c.Agent)
	lease, _ := r.env.Leases.Get(agentapi.LeaseNamespace, r.LeaseName(c.Agent))
	obj, exists := r.env.Agents.Get("", c.Agent)
	a := dataAccess{recheck: v.Presence == unitstatus.Present && v.Recheck > 0}
	switch drained := r.drainedAccess(c); {
	case v.Presence != unitstatus.Present:
		a.why, a.reason, a.lost = where+", which "+v.Why, agentapi.MachineLost, true
	case fleet.Live(lease) && fleet.MachineOf(lease) != "" && !c.On(c.Agent, fleet.MachineOf(lease)):
		a.why, a.reason, a.lost = where+", whose name another machine has taken", agentapi.MachineReplaced, true
	case c.Missing:
		a.why, a.reason, a.lost = fmt.Sprintf("its data has vanished from %s %s", r.Kind.Name, c.Agent), unitstate.ReasonDataMissing, true
	case bound: // the unit controller explains the rest
	case needs.Agent != "" && needs.Agent != c.Agent:
		a.why = fmt.Sprintf("%s, but it needs %s", where, needs.Agent)
	case drained.why != "":
		a.why, a.reason = drained.why+"; "+agentapi.MoveAdvice, drained.reason
	case !exists || !agent.Ready(obj):
		a.why = where + ", which is not ready"
	}
	return a, nil
}

// drainedAccess returns the zero value unless a directory's agent is drained.
func (r *dataController) drainedAccess(c *agentapi.DataCopy) dataAccess {
	if obj, exists := r.env.Agents.Get("", c.Agent); !exists || !r.evacuates(obj) {
		return dataAccess{}
	}
	why := fmt.Sprintf("its data is on %s %s, which is being drained", r.Kind.Name, c.Agent)
	return dataAccess{why: why, reason: agentapi.MachineDrained}
}
