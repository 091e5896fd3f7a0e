package unitset

import (
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// A set that has only replicas replaces a unit with another, which cannot get its directory. So the API rejects lasting data in such a set,
// unless that is declared disposable. A stored set can have it all the same: an earlier release has accepted it, or the application's Needs
// have changed, or differ between a unit and its template. The set then never removes a unit with a directory, and starts none in its
// place. A user's deletion of the unit, or its expiry, is the order.

// PinsReplicas reports whether a set has only replicas, and must not drop their data.
func PinsReplicas(obj kind.Instance) bool {
	return !IsOrdered(obj) && !IsPerAgent(obj) && !HasSpare(obj) && !isArray(obj) && !disposable(obj)
}

func disposable(set metav1.Object) bool {
	return set.GetAnnotations()[agentapi.DisposableDataAnnotation] == "true"
}

// validateReplicaData rejects a write that gives lasting data to a set that has only replicas. old may be nil.
func (s *Sets) validateReplicaData(obj, old kind.Instance) field.ErrorList {
	annotation := field.NewPath("metadata", "annotations").Key(agentapi.DisposableDataAnnotation)
	value, annotated := obj.GetAnnotations()[agentapi.DisposableDataAnnotation]
	alwaysKeeps := IsOrdered(obj) || IsPerAgent(obj)
	isStored := old != nil && value != "" && old.GetAnnotations()[agentapi.DisposableDataAnnotation] == value
	switch {
	case isStored: // an earlier release has accepted any value, and the set stays editable
	case annotated && !disposable(obj):
		return field.ErrorList{field.Invalid(annotation, value, `must be "true"`)}
	case annotated && alwaysKeeps:
		const problem = "a set with ordered or perAgent keeps its data: remove this annotation"
		return field.ErrorList{field.Forbidden(annotation, problem)}
	}

	if !PinsReplicas(obj) || !s.TemplateNeeds(obj).Data.Keep || s.hadReplicaData(old) {
		return nil
	}
	const problem = "its units have lasting data (Needs.Data.Keep), which a set with only replicas would lose in a rollout or a drain: " +
		"set spec.ordered in a new set to keep the data, or spec.spare for a pool whose claimed units keep it; " +
		"if it is only a cache, give the set the annotation " + agentapi.DisposableDataAnnotation + `: "true"`
	return field.ErrorList{field.Forbidden(field.NewPath("spec", "template", "spec"), problem)}
}

// hadReplicaData reports whether a stored set, which may be nil, already breaks the rule. Its units can do so although its template does
// not, and it must then be able to return to theirs.
func (s *Sets) hadReplicaData(old kind.Instance) bool {
	if old == nil || !PinsReplicas(old) {
		return false
	}
	conditions := *fieldOf[[]metav1.Condition](old, "Status", "Conditions")
	return s.TemplateNeeds(old).Data.Keep || meta.IsStatusConditionTrue(conditions, agentapi.DataInReplicas)
}

// noteOwnData marks a replica that has a directory or is creating one, and a replica that gets one when it starts. The data of a claimed
// unit ends with its claim, as in a pool.
func (m *member) noteOwnData() {
	if m.deleted || m.claimed() {
		return
	}
	data := m.status.Data()
	m.ownsData = data != nil && data.Generation > 0
	isNew := m.active() && m.status.Starts == 0 // another may run without a directory, since Needs can change
	m.awaitsData = isNew && m.keepsData && !m.ownsData
	m.pinned = m.pinned || m.ownsData
}

// The reasons of the condition DataInReplicas.
const (
	reasonDataInTemplate = "NotOrdered"
	reasonDataInUnits    = "UnitsKeepData" // the templates do not show it
)

// observeReplicaData finds out which templates give their units lasting data. An application's Needs can hide that from a template, as by
// reading the unit's name. Then only the units tell, and the set's condition remembers them while there are none.
func (s *snapshot) observeReplicaData(current, stable *agent.Needs) {
	s.replicasKeepData, s.stableKeepsData = current.Data.Keep, stable.Data.Keep
	if s.replicasKeepData || s.stableKeepsData {
		return
	}

	if active := filter(s.members, (*member).active); len(active) > 0 {
		s.hidesData = !slices.ContainsFunc(active, func(m *member) bool { return !m.keepsData })
		return
	}
	c := meta.FindStatusCondition(s.set.Status.Conditions, agentapi.DataInReplicas)
	s.hidesData = c != nil && c.Reason == reasonDataInUnits
}

// holdsPlace reports whether a unit has ended, and must not be replaced with an empty one. One that was never pinned has ended under an
// earlier release, which has replaced it.
func (m *member) holdsPlace() bool { return m.ownsData && m.class == ended && m.status.Data().Pinned }

// rollsOutByDeletion reports whether a user drives the rollout. A stable unit in place of a deleted one would have to be deleted again.
func (r *replicas) rollsOutByDeletion() bool {
	ownsOldData := func(m *member) bool { return m.ownsData && !r.updated(m) }
	stableHasData := r.stableKeepsData || r.hidesData || slices.ContainsFunc(r.members, ownsOldData)
	return !r.halted && stableHasData
}

// spareOwnData completes the plan of a set whose replicas own data.
func (r *replicas) spareOwnData() {
	if !slices.ContainsFunc(r.members, func(m *member) bool { return m.ownsData || m.awaitsData }) {
		return
	}

	// An old unit that has yet to start can still go without a decision. It must go before its successor comes, or both get a directory.
	if r.rollsOutByDeletion() {
		for _, m := range filter(r.members, func(m *member) bool { return m.awaitsData && m.stays() }) {
			if r.outdated(m) && !r.lacksAgents(m) {
				r.removeOutgoing(m)
			}
		}
	}

	// Such a unit keeps its place even if this plan removes it: the deletion fails if the unit has started since it was read.
	placed := count(r.members, func(m *member) bool {
		keepsPlace := m.stays() && (m.ownsData || !r.outgoing(m))
		return keepsPlace || m.holdsPlace() || m.awaitsData
	})
	r.creations = r.creations[:min(len(r.creations), int(max(0, r.status.DesiredReplicas-placed)))]

	excess := count(r.members, func(m *member) bool { return m.ownsData && m.active() }) > r.status.DesiredReplicas
	lacksUnits := count(r.members, (*member).active) < r.status.DesiredReplicas
	r.undecided = filter(r.members, func(m *member) bool {
		if !m.active() {
			return m.holdsPlace() && lacksUnits
		}
		return m.ownsData && (excess || !r.updated(m))
	})
	r.shrinking = excess
}

func (r *report) awaitsDataDecision() bool { return len(r.undecided) > 0 }

func (r *report) describeDataDecision() string {
	if !r.awaitsDataDecision() {
		return ""
	}
	first := slices.MinFunc(r.undecided, func(a, b *member) int { return strings.Compare(a.name(), b.name()) })
	deletion := strings.TrimSuffix(fmt.Sprintf("delete %s %s -n %s", r.unitKind, first.name(), r.set.Namespace), " -n ")
	const text = "%d units stay because of their lasting data: %q permanently removes that of one, and lets the set proceed; " +
		`to keep the data, see the condition %s`
	return fmt.Sprintf(text, len(r.undecided), deletion, agentapi.DataInReplicas)
}

// writeReplicaData sets or removes the condition DataInReplicas.
func (r *report) writeReplicaData() {
	if !r.replicasKeepData && !r.hidesData && !slices.ContainsFunc(r.members, func(m *member) bool { return m.ownsData }) {
		meta.RemoveStatusCondition(&r.status.Conditions, agentapi.DataInReplicas)
		return
	}
	const text = "it has only replicas, so it cannot replace or remove its units without losing their lasting data; " +
		"to keep the data, delete the set, create it again with spec.ordered, and run %s; " +
		`if the data is only a cache, give the set the annotation %s: "true"`
	message := fmt.Sprintf(text, r.command("data adopt"), agentapi.DisposableDataAnnotation)
	reason := reasonDataInTemplate
	if r.hidesData {
		reason = reasonDataInUnits
	}
	r.setCondition(agentapi.DataInReplicas, metav1.ConditionTrue, reason, message)
}
