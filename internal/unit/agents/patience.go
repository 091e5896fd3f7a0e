package agents

import (
	"cmp"
	"context"
	"io"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

const (
	// A request that reaches a unit while it is stopping is repeated after a pause that doubles.
	minStopPause = 10 * time.Millisecond
	maxStopPause = 500 * time.Millisecond

	// maxReportDelay is how long the status may show a unit as ready after its agent has stopped it.
	maxReportDelay = 5 * time.Second
)

// patience selects the states of a unit that a request waits out. Every request waits for a waking unit.
type patience struct {
	unready bool // a unit that may sleep, and runs without being ready
	restart bool // any unit that has run before, and will again
	start   bool // any unit that will be ready, unless it runs and accepts the connection
	refused bool // with start: the unit has not accepted the connection
	stop    bool // a unit that drains, or whose agent restarts; a client that repeats its dial waits for these itself
}

// patienceOf returns what a dial waits for.
func patienceOf(call *kind.Call) patience {
	switch {
	case call.Query.Has(agentapi.DialSetParameter): // the gateway has other units, and sees when one is ready
		return patience{unready: true}
	case call.Query.Get(agentapi.DialRepeatsParameter) == "true": // the gateway may have no permission to watch the unit
		return patience{unready: true, start: true}
	}
	return patience{unready: true, restart: true, stop: true}
}

// waits reports whether a request waits until a unit is ready, rather than being served or rejected at once.
func (d *declared) waits(p patience, unit kind.Instance) bool {
	s := d.status(unit)
	if !d.becomesReady(unit) || (drains(unit, s) && !p.stop) {
		return false
	}
	needs, _ := d.needs(unit) // the scheduler reports a panic
	sleeps := needs.SleepAfter > 0 || s.Asleep() || unitstatus.CauseOf(s) == unitstate.CauseWaking
	if unitstatus.MayRun(s) && !drains(unit, s) {
		return (p.start && (p.refused || s.Phase != agent.Running)) || (p.unready && sleeps)
	}
	return p.start || sleeps || (p.restart && s.Starts > 0)
}

// whenReady calls open for a version of a unit that may accept the request, after waking the unit if necessary.
func (d *declared) whenReady(ctx context.Context, unit kind.Instance, p patience, open func(kind.Instance) (io.ReadCloser, error),
) (io.ReadCloser, error) {
	deadline, reportDue := time.Now().Add(maxWakeWait), time.Time{}
	for pause := minStopPause; ; pause = min(2*pause, maxStopPause) {
		if d.waits(p, unit) {
			var err error
			if unit, err = d.awaitReady(ctx, deadline, unit); err != nil {
				return nil, err
			}
		}
		output, err := open(unit)
		again := false
		s := d.status(unit)
		awaitsReadiness := p.start && !p.refused && !s.Ready
		switch {
		case err == nil, s.Phase != agent.Running, s.AgentLost, unit.GetDeletionTimestamp() != nil:
		case apierrors.HasStatusCause(err, agentapi.ClaimedCause):
		case apierrors.HasStatusCause(err, agentapi.DrainingCause):
			again = p.stop
		case apierrors.IsServiceUnavailable(err): // the unit may have outlived its agent
			again = p.stop && d.agentState(ctx, s.Agent).Stopped
		case awaitsReadiness && (apierrors.IsConflict(err) || apierrors.ReasonForError(err) == duplex.ReasonRefused):
			again, p.refused = true, true
		case apierrors.IsConflict(err): // its agent has most likely stopped it, and is about to report that
			reportDue = cmp.Or(reportDue, time.Now().Add(maxReportDelay))
			awaitsRestart, sleeps := p.start || p.restart, unitstatus.Extended(s).SleepAfter != nil
			again = awaitsRestart && sleeps // the report is the first step of a wake-up, which may take until the deadline
			again = again || ((awaitsRestart || sleeps) && time.Now().Before(reportDue))
		}
		if !again || time.Now().After(deadline) || !rungroup.Sleep(ctx, pause) {
			return output, err
		}
		unit = d.refreshed(ctx, unit)
	}
}

// execHandler returns the handler of exec. A command wakes its unit, but a plain request for the agent's own Handler does not.
func (d *declared) execHandler() kind.Handler {
	handler := d.forwarder("exec")
	forward := handler.Post
	handler.Post = func(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
		if call.Input == nil || !call.Query.Has("command") {
			return forward(ctx, call)
		}
		return d.whenReady(ctx, call.Object, patience{}, func(unit kind.Instance) (io.ReadCloser, error) {
			call.Object = unit
			return forward(ctx, call)
		})
	}
	handler.Upgrade = handler.Post
	return handler
}
