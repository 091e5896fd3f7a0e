package unitset

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// member is a unit of a set. Each plan has its own.
type member struct {
	class class

	// From the unit's object.
	unit        kind.Instance
	status      *agent.UnitStatus
	hash        string               // of its template
	agent       string               // the agent that it is meant for, with PerAgent
	replaces    agentapi.Predecessor // for which it was created
	proof       time.Duration        // see agentapi.ProofAnnotation
	confirmed   bool                 // its agent has confirmed that proof
	deleted     bool
	restartFrom time.Time // see RestartDue

	// From its needs.
	busy, suspends, canceled bool
	pinned                   bool // it can run on one agent only, and so could its successor
	spread                   bool
	sleepy                   bool // it has Needs.SleepAfter
	cost                     int32
	keepsData                bool // it has Needs.Data.Keep
	ganged, wholeGang        bool
	gangSize                 int

	// From its agent, and the controller's memory.
	departure  departure
	site       machine // its agent, if that prepares units; otherwise zero
	confirms   bool    // its agent can confirm a proof, and its status would keep that
	belowFloor bool    // its agent gets no new unit until it is upgraded
	silent     bool    // see Pool.Silent; the assessment clears it unless the unit is watched
	restarting bool    // its agent has been asked to restart it, so it is no longer ready
	wasBusy    bool    // known only for a unit that has succeeded

	// From its set.
	ownsData, awaitsData bool // see noteOwnData

	// From the assessment.
	unproven    bool   // it is available only after a proof
	worse       bool   // its template has been found to fail more requests than the stable one
	watched     bool   // see mayHarm
	failedAgent string // see blame
	returning   bool   // see classifyWaking
	retained    bool   // see retainUnits

	// From the actions.
	successor *member       // the successor that waits for it
	removal   removalReason // zero unless it is removed
	spared    bool          // a policy has proposed its removal, but the reason spares it
}

// memberOf builds a member from the unit's object alone.
func (s *Sets) memberOf(unit kind.Instance) member {
	needs, err := s.cfg.Needs(unit)
	status := s.unitStatus(unit)
	m := member{
		unit: unit, status: status, deleted: unit.GetDeletionTimestamp() != nil,
		hash: unit.GetLabels()[agentapi.RevisionLabel], agent: unit.GetAnnotations()[agentapi.AgentAnnotation],
		replaces: agentapi.PredecessorOf(unit.GetAnnotations()), restartFrom: RestartDue(unit, status, &needs),
		proof: agentapi.ProofOf(unit), confirmed: s.confirmed(unit),

		busy:     needs.Busy || err != nil, // the scheduler reports the error
		suspends: needs.Suspended, canceled: needs.Canceled, pinned: needs.Agent != "", spread: len(needs.Spread) > 0,
		sleepy: needs.SleepAfter > 0, cost: needs.DeletionCost, keepsData: needs.Data.Keep,
		ganged: needs.Gang != "", wholeGang: needs.WholeGang, gangSize: needs.GangSize,
	}
	m.class = classOf(&m)
	return m
}

func (s *Sets) confirmed(unit kind.Instance) bool {
	return agentapi.ProofOf(unit) > 0 && !unitstatus.Unproven(unit, s.unitStatus(unit))
}

func (m *member) name() string { return m.unit.GetName() }

func (m *member) createdAt() *metav1.Time { return new(m.unit.GetCreationTimestamp()) }

func (m *member) is(states unitstate.State) bool { return unitstatus.Is(m.status, states) }

// extended returns a unit's ExtendedStatus, which is zero if it has none.
func (m *member) extended() agent.ExtendedStatus { return unitstatus.Extended(m.status) }

// claimed reports whether a unit has been claimed. Its spec is then no longer the template's, so its failures are no evidence about the
// template.
func (m *member) claimed() bool { return m.unit.GetLabels()[agentapi.ClaimLabel] != "" }

// heldByData reports whether replacing a unit would take it from its lasting data.
func (m *member) heldByData() bool { return m.pinned && m.status.Data() != nil }

func (m *member) removed() bool { return m.removal != 0 }

// stays reports whether a unit is active, and the plan does not remove it.
func (m *member) stays() bool { return m.active() && !m.removed() }

// stops reports whether a unit that may be running is deleted, or the plan removes it.
func (m *member) stops() bool { return m.class == terminating || (m.active() && m.removed()) }

func count[T any](all []T, match func(T) bool) (n int32) {
	for _, item := range all {
		if match(item) {
			n++
		}
	}
	return n
}

func filter(members []*member, match func(*member) bool) (out []*member) {
	for _, m := range members {
		if match(m) {
			out = append(out, m)
		}
	}
	return out
}

// find returns the first member that matches, or nil.
func find(members []*member, match func(*member) bool) *member {
	for _, m := range members {
		if match(m) {
			return m
		}
	}
	return nil
}
