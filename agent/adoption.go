package agent

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// runRecord is the runFile of a run that outlives the agent. It is written before the unit starts, gets its Outcome before the Backend
// may forget that, and is removed before the next start is claimed. So a crash at any point neither loses a result nor repeats a run.
type runRecord struct {
	ID    string          `json:"id"`
	Unit  json.RawMessage `json:"unit"` // as it was started
	Began time.Time       `json:"began"`

	// These fields are for an Exclusive unit.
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
	return r.Outcome != nil && r.Outcome.Phase == Bound && r.Outcome.Restart == ""
}

// loadRecord returns the record in the directory of a binding, or nil.
func (s *supervisor) loadRecord(binding string) *runRecord {
	var r runRecord
	if s.backend == nil || !s.dirOf(binding).Load(runFile, &r) {
		return nil
	}
	return &r
}

// unit returns the unit of a record, a placeholder if the runner's Go type cannot hold it, or nil if the runner now has another version of
// the kind.
func (r *runRecord) unit(k unitKind) kind.Instance {
	unit, err := k.kind.DecodeJSON(r.Unit, false)
	var written metav1.TypeMeta
	if json.Unmarshal(r.Unit, &written) != nil || written.GroupVersionKind() != k.kind.GroupVersionKind() {
		return nil
	}
	if err != nil {
		policy := undecodable.PolicyOf(k.allowPlaceholders(context.Background()))
		unit, _ = policy.FromJSON(k.kind, r.Unit, err) // nil if even the metadata is unreadable
	}
	return unit
}

// isRecorded implements agentapi.EngineConfig.Recorded.
func (a *Agent) isRecorded(runID string) bool {
	binding, _, _ := strings.Cut(runID, runSeparator)
	return slices.ContainsFunc(a.supervisors, func(s *supervisor) bool {
		r := s.loadRecord(binding)
		return r != nil && r.ID == runID && r.Outcome == nil
	})
}

// createRecord implements agentapi.Run.Outlive.
func (a *attempt) createRecord() error {
	b := a.binding
	data, err := json.Marshal(stamped(b.kind, a.unit))
	if err != nil {
		return err
	}
	r := &runRecord{ID: a.id, Unit: data, Began: time.Now(), Sessions: b.ownSessions()}
	if s := b.link.session.Load(); s != nil {
		r.SessionTimeout = s.timeout
	}
	if err := b.dir.Save(runFile, r); err != nil {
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
		a.binding.dir.saveOrWarn(runFile, &next)
	}
}

// detached reports whether the attempt is over for this process, while the unit keeps running.
func (a *attempt) detached() bool { return a.ctx.Err() != nil && a.outlasts(context.Cause(a.ctx)) }

// outlasts reports whether a stop with the given cause leaves the run's container running.
func (a *attempt) outlasts(cause error) bool {
	if a.runner.backend == nil {
		return false
	}
	return (isAgentRestart(cause) && a.record.Load() != nil) || agentapi.Crashed(a.ctx) != nil
}

// isAgentRestart reports whether a cause is a stop of the agent after which the agent resumes its units.
func isAgentRestart(cause error) bool {
	return errors.Is(cause, errAgentStopped) && !errors.Is(cause, ErrRevoked) && !errors.Is(cause, ErrCloned)
}
