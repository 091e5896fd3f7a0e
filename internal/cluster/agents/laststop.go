package agents

import (
	"cmp"
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

const (
	reasonCompleted = "Completed"

	// repeatInterval is how often a unit that keeps stopping in the same way gets an event. The recorder limits the others.
	repeatInterval = 10 * time.Minute
)

// extend completes UnitStatus.Keelson in a write that changes was into now. It costs no write of its own, and needs nothing from agents
// and clients of earlier releases, which omit the field. It never changes what was points to.
func (d *declared) extend(was, now *agent.UnitStatus, needs func() (agent.Needs, error)) {
	at, process := time.Now(), processOf(was, now)
	preparing := now.Reason == agentapi.Preparing || now.Reason == agentapi.PrepareFailed
	if preparing && now.Phase == agent.Stopping && was.Phase != agent.Stopping { // an eviction that gives no reason of its own
		now.Reason, now.Message = "", ""
	}
	stop := newStop(was, now)
	now.Keelson = cmp.Or(now.Keelson, was.Keelson)
	if stop == nil {
		stop = was.LastStop()
	} else {
		stop.Agent, stop.Start, stop.At = was.Agent, was.Starts, metav1.NewTime(at)
		if stop.Reason == "" {
			stop.Reason, stop.Message = reasonCompleted, "the unit exited without an error"
		}
	}
	changeExtended(now, func(e *agent.ExtendedStatus) { e.LastStop, e.Process, e.NoOutput = stop, process, d.noOutput(was, now) })
	d.applyNeeds(was, now, needs)
	dropTerms(was, now)
	omitIfEmpty(now)
	if was.Phase == agent.Waiting && was.Reason == "Suspended" && holds(now) { // the scheduler has seen the resumption first
		now.QueuedAt = new(metav1.NewTime(at))
	}
}

func mayRun(s *agent.UnitStatus) bool { return s.Phase == agent.Running || s.Phase == agent.Stopping }

// processOf returns ExtendedStatus.Process after a write. An agent of an earlier release starts a unit without one.
func processOf(was, now *agent.UnitStatus) string {
	switch {
	case !mayRun(now):
	case now.Keelson != nil:
		return now.Keelson.Process
	case was.Keelson != nil && now.Starts == was.Starts:
		return was.Keelson.Process
	}
	return ""
}

// newStop returns the reason, message and exit code of the stop that a write reveals, or nil.
func newStop(was, now *agent.UnitStatus) *agent.Stop {
	last, given := was.LastStop(), now.LastStop()
	switch {
	case given != nil && !equality.Semantic.DeepEqual(given, last): // guard denies this to all but the unit's agent
		return new(*given)
	case failsToPrepare(was, now):
		return &agent.Stop{Reason: now.Reason, Message: now.Message}
	case !mayRun(was), last != nil && last.Start == was.Starts: // a unit can be asked to stop while it waits for its restart
		return nil
	case now.Starts != was.Starts:
		return &agent.Stop{Reason: "Unknown", Message: "the agent restarted the unit without reporting why"}
	case mayRun(now), now.Phase == agent.Succeeded, now.Reason == agentapi.Preparing:
		return nil
	case now.Phase == agent.Stopped:
		return &agent.Stop{Reason: cmp.Or(now.Reason, "Evicted"), Message: cmp.Or(now.Message, "the unit was evicted")}
	}
	return &agent.Stop{Reason: now.Reason, Message: now.Message, ExitCode: now.ExitCode}
}

// failsToPrepare reports whether a change shows a new failure of the step before a start.
func failsToPrepare(was, now *agent.UnitStatus) bool {
	if was.Phase != agent.Bound || now.Reason != agentapi.PrepareFailed || now.Phase == agent.Stopping {
		return false
	}
	return now.Phase != agent.Bound || now.Reason != was.Reason || now.Message != was.Message
}

// extendInVersion adds extend to another version of the kind whose PrepareStatus replaces that of the storage version.
func (d *declared) extendInVersion(version *kind.Kind) *kind.Kind {
	status, err := agentapi.LocateStatus[agent.UnitStatus](version.GoType())
	if err != nil || version.PrepareStatus == nil {
		return version
	}
	return version.With(kind.Strategy{PrepareStatus: func(unit, old kind.Instance) {
		version.PrepareStatus(unit, old)
		d.extend(status(old), status(unit), func() (agent.Needs, error) {
			stored, err := version.ToStored(context.Background(), unit)
			if err != nil {
				return agent.Needs{}, err
			}
			return d.needs(stored)
		})
	}})
}

// recordStop records an event if a change of a unit calls for one.
func (r *unitController) recordStop(old, unit kind.Instance) {
	if old == nil || unit == nil || unit.GetDeletionTimestamp() != nil || !stopNeedsEvent(r.status(old), r.status(unit)) {
		return
	}
	reason := "Stopped"
	stop := r.status(unit).LastStop()
	eventType, message := corev1.EventTypeWarning, fmt.Sprintf("On %s: %s: %s", stop.Agent, stop.Reason, stop.Message)
	switch stop.Reason {
	case reasonCompleted, "SpecChanged", "AgentStopped", "Canceled":
		eventType = corev1.EventTypeNormal
	case agentapi.PrepareFailed:
		reason = agentapi.PrepareFailed
	}
	r.lifecycle.recorder.Event(unit, eventType, reason, "%s", message)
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
	return !repeats || !before.At.Truncate(repeatInterval).Equal(stop.At.Truncate(repeatInterval))
}
