package agent

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// runRecord is the runFile of a run that outlives the agent. It is written before the unit starts, gets its Outcome before the Backend
// may forget that, and is removed before the next start is claimed. So a crash at any point neither loses a result nor repeats a run.
type runRecord struct {
	ID    string          `json:"id"`
	Unit  json.RawMessage `json:"unit"` // as it was started
	Began time.Time       `json:"began"`

	// Of an Exclusive unit.
	Sessions       []string      `json:"sessions,omitempty"`
	SessionTimeout time.Duration `json:"sessionTimeout,omitempty"`

	// IdleFor is set before the unit is stopped to sleep. A later process would otherwise take its exit for a result.
	IdleFor time.Duration `json:"idleFor,omitempty"`

	StartedUp bool     `json:"startedUp,omitempty"` // the startup probe has succeeded
	Ready     bool     `json:"ready,omitempty"`
	Outcome   *outcome `json:"outcome,omitempty"`
}

// stoppedWithAgent reports whether the run was stopped instead of detached, so that the unit must start again.
func (r *runRecord) stoppedWithAgent() bool {
	return r.Outcome != nil && r.Outcome.Phase == Bound && r.Outcome.Reason == errAgentStopped.reason
}

// loadRecord returns the record in the directory of a binding, or nil.
func (s *supervisor) loadRecord(binding string) *runRecord {
	var r runRecord
	if s.backend == nil || !s.load(filepath.Join(s.root, binding, runFile), &r) {
		return nil
	}
	return &r
}

// recordedUnit returns the unit of a record, or nil if the runner now has another version of the kind.
func (s *supervisor) recordedUnit(r *runRecord) kind.Instance {
	unit := s.kind.New()
	if json.Unmarshal(r.Unit, unit) != nil || unit.GetObjectKind().GroupVersionKind() != s.kind.GroupVersionKind() {
		return nil
	}
	return unit
}

// isRecorded implements agentapi.EngineConfig.Recorded.
func (a *Agent) isRecorded(runID string) bool {
	binding, _, _ := strings.Cut(runID, runSeparator)
	for _, s := range a.supervisors {
		if r := s.loadRecord(binding); r != nil && r.ID == runID && r.Outcome == nil {
			return true
		}
	}
	return false
}

// createRecord implements agentapi.Run.Outlive.
func (a *attempt) createRecord() error {
	w := a.worker
	unit := w.kind.Copy(a.unit)
	w.kind.Stamp(unit)
	data, err := json.Marshal(unit)
	if err != nil {
		return err
	}
	r := &runRecord{ID: a.id, Unit: data, Began: time.Now(), Sessions: w.ownSessions()}
	if s := w.agent.session.Load(); s != nil {
		r.SessionTimeout = s.timeout
	}
	if err := w.trySave(runFile, r); err != nil {
		return err
	}
	a.record.Store(r)
	return nil
}

// updateRecord changes the record, if the attempt has one.
func (a *attempt) updateRecord(change func(*runRecord)) {
	a.recording <- struct{}{}
	defer func() { <-a.recording }()
	if current := a.record.Load(); current != nil {
		next := *current
		change(&next)
		a.record.Store(&next)
		a.worker.save(runFile, &next)
	}
}

// detached reports whether the attempt is over for this process, but not for the unit.
func (a *attempt) detached() bool {
	if a.worker.backend == nil || a.ctx.Err() == nil {
		return false
	}
	stays := a.record.Load() != nil && a.worker.agent.restarting.Load() && errors.Is(context.Cause(a.ctx), errAgentStopped)
	return stays || agentapi.Crashed(a.ctx) != nil
}

// outlives reports whether the unit would keep running if the agent stopped now.
func (w *worker) outlives() bool {
	a := w.running.Load()
	return a != nil && a.record.Load() != nil && !w.agent.leaves()
}

// adopt continues the run of an earlier process, and returns its outcome and the version with which it was started.
func (w *worker) adopt() (outcome, kind.Instance) {
	r := w.record
	for _, id := range r.Sessions {
		w.sessions.Store(id, true)
	}
	unit := w.recordedUnit(r)
	if unit == nil {
		unit = w.unit()
	}
	if r.Outcome != nil {
		w.previous = r.Outcome
		return *r.Outcome, unit
	}
	if r.IdleFor > 0 {
		w.fallAsleep(r.IdleFor)
	}
	w.resumeDevices()
	w.prepared.CompareAndSwap(nil, &unit)
	a := w.newAttempt(unit)
	a.id, a.adopted, a.before = r.ID, true, nil
	a.record.Store(r)
	return w.runAttempt(a), unit
}

// adoptSession moves an adopted Exclusive unit to this process's session, and returns that. It returns "" if the earlier session must
// have expired. Such a unit has only one start, so nothing depends on stopping it in time.
func (w *worker) adoptSession(a *attempt) (id string) {
	w.agent.exclusive.Add(1)
	defer w.agent.exclusive.Add(-1)
	ctx, cancel := context.WithTimeout(a.ctx, a.record.Load().SessionTimeout)
	defer cancel()
	for w.agent.session.Load() == nil {
		if !rungroup.Sleep(ctx, 100*time.Millisecond) {
			return ""
		}
	}
	id = w.agent.session.Load().id
	w.sessions.Store(id, true)
	a.updateRecord(func(r *runRecord) { r.Sessions = w.ownSessions() })
	_, err := w.write(ctx, always, func(unit kind.Instance, s *UnitStatus) error {
		s.Session = id
		return stopRequest(unit, s)
	})
	if err != nil {
		return ""
	}
	return id
}

func (w *worker) ownSessions() (ids []string) {
	for id := range w.sessions.Range {
		ids = append(ids, id.(string))
	}
	return ids
}
