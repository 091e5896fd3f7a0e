package agent

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// restoreGate implements the steps that keep a binding from taking anything from a held run, until the control plane releases that run. It
// also corrects the status of a unit that only the backup shows as running. In all other cases, it sends no request.
type restoreGate struct {
	admission
	revived  bool // see agentapi.WaitingStart
	hasData  bool
	admitted atomic.Bool              // it has passed both steps
	question atomic.Pointer[question] // for the arbiter; nil unless it waits
	standIn  atomic.Pointer[string]   // see agentapi.StartVerdict; nil unless this wait has had a stand-in
}

// question is one wait at a restoreGate.
type question struct {
	prepares bool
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
		defer g.question.Store(nil)
		if err := g.ask(prepares); err != nil {
			return err
		}
		defer g.awaitSuperseded()
	}
	g.admitted.Store(!prepares)
	return nil
}

// hasRival reports whether a run is held, or has just been adopted in the place of this binding.
func (g *restoreGate) hasRival() bool {
	rival := func(w *worker) bool {
		adopted := w.binding != g.binding && w.key == g.key && w.kind == g.kind && !w.superseded()
		return !w.finished.isSet() && (w.held.Load() != nil || adopted)
	}
	return slices.ContainsFunc(g.supervisors, func(s *supervisor) bool { return s.find(rival) != nil })
}

func (g *restoreGate) ask(prepares bool) error {
	q := &question{prepares: prepares, since: time.Now(), verdicts: make(chan agentapi.StartVerdict, 1)}
	g.question.Store(q)
	defer g.standIn.Store(nil)
	rungroup.Notify(g.link.runsChanged)
	for {
		select {
		case <-g.wanted.Done():
			return context.Cause(g.wanted)
		case v := <-q.verdicts:
			if v.StandIn != "" {
				g.standIn.Store(&v.StandIn)
			}
			if g.revived && v.Restored {
				g.reportHeldBack(v, &outcome{Reason: unitstate.ReasonRestored, Message: agentapi.EndedAfterBackup})
			} else if v.Wait != "" || g.standIn.Load() != nil {
				g.reportHeldBack(v, nil)
			}
			if v.Wait == "" {
				return nil
			}
		}
	}
}

// reportDenial reports in the status that a request to start has failed because of a restore, if it has. previous may be nil.
func (b *binding) reportDenial(err error, previous *outcome) {
	if cause, ok := apierrors.StatusCause(err, agentapi.RestoredCause); ok {
		b.reportHeldBack(agentapi.StartVerdict{Wait: cause.Message}, previous)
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
