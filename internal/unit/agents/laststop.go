package agents

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// repeatInterval is how often a unit that keeps stopping in the same way gets an event. The recorder limits the other events.
const repeatInterval = 10 * time.Minute

// extendInVersion adds unitstatus.Complete to another version of the kind whose PrepareStatus replaces that of the storage version.
func (d *declared) extendInVersion(version *kind.Kind) *kind.Kind {
	status, err := agentapi.LocateStatus[agent.UnitStatus](version.GoType())
	if err != nil || version.PrepareStatus == nil {
		return version
	}
	return version.With(kind.Strategy{PrepareStatus: func(unit, old kind.Instance) {
		version.PrepareStatus(unit, old)
		needsOf := func(obj kind.Instance) func() (agent.Needs, error) {
			return func() (agent.Needs, error) {
				stored, err := version.ToStored(context.Background(), obj)
				if err != nil {
					return agent.Needs{}, err
				}
				return d.needs(stored)
			}
		}
		w := d.write(nil, nil)
		w.Needs = needsOf(unit)
		unitstatus.Complete(status(old), status(unit), w)
	}})
}

// recordStop records an event if a change of a unit calls for one.
func (r *unitController) recordStop(old, unit kind.Instance) {
	updated := old != nil && unit != nil
	if !updated || unit.GetDeletionTimestamp() != nil || !stopNeedsEvent(r.status(old), r.status(unit)) {
		return
	}
	stop := r.status(unit).LastStop()
	meaning, eventType := unitstate.StopFor(stop.Reason), corev1.EventTypeWarning
	if meaning.Normal {
		eventType = corev1.EventTypeNormal
	}
	r.lifecycle.Recorder.Event(unit, eventType, meaning.Event, "On %s: %s: %s", stop.Agent, stop.Reason, stop.Message)
}

// stopNeedsEvent reports whether a change shows a stop that has no event yet. A unit that returns to the queue gets the event Unbound.
func stopNeedsEvent(was, now *agent.UnitStatus) bool {
	before, stop := was.LastStop(), now.LastStop()
	switch {
	case stop == nil, now.Phase == agent.Stopped, now.Agent == "", now.Fence != was.Fence:
		return false
	case before == nil:
		return true
	case equality.Semantic.DeepEqual(before, stop):
		return was.Phase == agent.Stopped && was.StartedAt != nil && now.Ended() // only now is it known that it stays with its agent
	}
	repeats := before.Reason == stop.Reason && before.Message == stop.Message && before.Agent == stop.Agent
	return !repeats || now.Ended() || !before.At.Truncate(repeatInterval).Equal(stop.At.Truncate(repeatInterval))
}

// LastFailure describes the last failure of a declared unit. It returns "" if there is none, and for any other object.
func (p *Pools) LastFailure(k *kind.Kind, obj kind.Instance) string {
	if d := p.declaredAs(k); d != nil && d.status(obj).LastFailure() != nil {
		return unitstatus.DescribeStop(d.status(obj).LastFailure())
	}
	return ""
}
