package agent

import (
	"cmp"
	"context"
	"maps"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// restoreGate implements the steps that keep a binding from taking anything from a held run, until the control plane releases that run. It
// also corrects the status of a unit that only the backup shows as running. In all other cases, it sends no request.
type restoreGate struct {
	admission
	revived  bool // see agentapi.WaitingStart
	hasData  bool
	admitted atomic.Bool            // it has passed both steps
	standIn  atomic.Pointer[string] // see agentapi.StartVerdict; nil unless this wait has had a stand-in
}

// question is one wait of a start for the arbiter.
type question struct {
	agentapi.WaitingStart
	since    time.Time
	verdicts chan agentapi.StartVerdict // buffers the latest verdict
	granted  bool                       // the arbiter's goroutine owns it
}

func newRestoreGate(a admission, s *UnitStatus) *restoreGate {
	g := &restoreGate{admission: a, revived: s.StartedAt != nil && !a.dir.has(""), hasData: s.Data() != nil}
	g.admitted.Store(a.dir.has(unitFile) || a.dir.has(runFile)) // it must be able to start offline
	return g
}

// awaitPreparation lets a unit without data be prepared while the run that it replaces continues.
func (g *restoreGate) awaitPreparation(*start) error { return g.await(!g.hasData) }
func (g *restoreGate) awaitRun(*start) error         { return g.await(false) }

func (g *restoreGate) await(prepares bool) error {
	if g.admitted.Load() {
		return nil
	}
	if g.revived || g.hasRival() {
		defer g.question.Store(nil) // only once it is admitted, so that the arbiter always sees its claim on the machine
		if err := g.awaitRelease(prepares); err != nil {
			return err
		}
		defer g.awaitSuperseded()
	}
	g.admitted.Store(!prepares)
	return nil
}

// hasRival reports whether a run is held, or has just been adopted in the place of this binding.
func (g *restoreGate) hasRival() bool {
	for _, s := range g.supervisors {
		for w := range s.departing { // a run is held before it is adopted
			adopted := w.binding != g.binding && w.key == g.key && w.kind == g.kind && !w.superseded()
			if !w.finished.isSet() && (w.held.Load() != nil || adopted) {
				return true
			}
		}
	}
	return false
}

func (g *restoreGate) awaitRelease(prepares bool) error {
	defer g.standIn.Store(nil)
	return g.awaitGrant(g.wanted, agentapi.WaitingStart{Prepares: prepares, Revived: g.revived}, func(v agentapi.StartVerdict) {
		if v.StandIn != "" {
			g.standIn.Store(&v.StandIn)
		}
		if g.revived && v.Restored {
			g.reportHeldBack(v, &outcome{Reason: unitstate.ReasonRestored, Message: agentapi.EndedAfterBackup})
		} else if v.Wait != "" || g.standIn.Load() != nil {
			g.reportHeldBack(v, nil)
		}
	})
}

// ask waits until the control plane grants a start, and passes each of its verdicts to report. The arbiter asks for all starts of the
// machine at once, so the wait costs no request of its own.
func (b *binding) ask(ctx context.Context, start agentapi.WaitingStart, report func(agentapi.StartVerdict)) error {
	defer b.question.Store(nil)
	return b.awaitGrant(ctx, start, report)
}

// awaitGrant is ask for a caller that withdraws the question itself.
func (b *binding) awaitGrant(ctx context.Context, start agentapi.WaitingStart, report func(agentapi.StartVerdict)) error {
	start.Binding = b.id
	q := &question{WaitingStart: start, since: time.Now(), verdicts: make(chan agentapi.StartVerdict, 1)}
	b.question.Store(q)
	rungroup.Notify(b.link.runsChanged)
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case v := <-q.verdicts:
			if report(v); v.Wait == "" {
				return nil
			}
		}
	}
}

// heldBack reports whether a restore is why a request to start was denied.
func heldBack(err error) bool { return apierrors.HasStatusCause(err, agentapi.RestoredCause) }

// awaitRestore waits for as long as a restore holds back the start that has failed with an error, if it does. previous may be nil.
func (b *binding) awaitRestore(err error, previous *outcome) {
	if cause, ok := apierrors.StatusCause(err, agentapi.RestoredCause); ok {
		report := func(v agentapi.StartVerdict) { b.reportWait(v, previous) }
		report(agentapi.StartVerdict{Wait: cause.Message})
		_ = b.ask(b.wanted, agentapi.WaitingStart{Admitted: true}, report) // the next request sees a cancellation
	}
}

// reportWait is reportHeldBack for a verdict that does not grant the start.
func (b *binding) reportWait(v agentapi.StartVerdict, previous *outcome) {
	if v.Wait != "" {
		b.reportHeldBack(v, previous)
	}
}

// reportHeldBack reports that a unit is not running, and why. previous is the outcome of its last run, if known.
func (b *binding) reportHeldBack(v agentapi.StartVerdict, previous *outcome) {
	message := cmp.Or(v.Wait, "the control plane was restored, and the unit starts again")
	reason := unitstate.ReasonRestored
	if v.StandIn != "" {
		reason = unitstate.ReasonStandIn
	}
	s := b.status(b.unit())
	published := len(v.Addresses) == 0 || (s.Keelson != nil && maps.Equal(s.Keelson.Addresses, v.Addresses))
	reported := s.is(unitstate.Bound) && s.Reason == reason && s.Message == message
	if reported && published {
		return
	}
	_, _ = b.write(b.wanted, b.link.disconnected, func(unit kind.Instance, s *UnitStatus) error { // the start replaces it
		if cause := stopRequest(unit, s); cause != nil {
			return cause
		}
		if s.is(unitstate.Started) {
			noteUnreportedStop(s, previous)
		}
		if len(v.Addresses) > 0 {
			s.extended().Addresses = v.Addresses
		}
		s.Phase, s.Ready, s.Session, s.Reason, s.Message = Bound, false, "", reason, message
		return nil
	})
}
