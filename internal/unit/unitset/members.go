package unitset

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// The support for ordered sets apart from their plan: the names of members, validation, and the inputs of the snapshot.

func memberName(set metav1.Object, index int) string {
	return set.GetName() + "-" + strconv.Itoa(index)
}

// nameMember makes a new unit the member of an ordered set. It must have labels and annotations.
func nameMember(unit kind.Instance, owner *set, index int) {
	unit.SetGenerateName("")
	unit.SetName(memberName(owner, index))
	unit.GetLabels()[agent.IndexLabel] = strconv.Itoa(index)
	unit.GetAnnotations()[agentapi.MemberAnnotation] = string(owner.UID)
}

// IsOrdered reports whether the units of a set are members with an index.
func IsOrdered(obj kind.Instance) bool { return *fieldOf[bool](obj, "Spec", "Ordered") }

func (s *Sets) validateOrdered(set *set, path *field.Path) (errs field.ErrorList) {
	spec := &set.Spec
	forbid := func(present bool, path *field.Path, why string) {
		if spec.Ordered && present {
			errs = append(errs, field.Forbidden(path, why))
		}
	}
	forbid(spec.PerAgent, path.Child("perAgent"), "an ordered set has a number of replicas: set only one of ordered and perAgent")
	forbid(spec.MaxSurge != nil, path.Child("maxSurge"), "an ordered set stops a member before it creates it again: omit this field")
	forbid(spec.MaxUnavailable != nil, path.Child("maxUnavailable"), "an ordered set replaces one member at a time: omit this field")
	_, hasIndex := spec.Template.Metadata.Labels[agent.IndexLabel]
	forbid(hasIndex, path.Child("template", "metadata"), "the set itself sets "+agent.IndexLabel)
	if spec.Ordered {
		needs, _ := s.templateNeeds(set) // validateTemplate reports the error
		forbid(needs.Gang != "", path.Child("template", "spec"), "a gang starts all at once, and an ordered set one member at a time")
	}
	return errs
}

// validateKeptData rejects a template with which the members of an ordered set would start without the data that they have.
func (s *Sets) validateKeptData(now, before *set, path *field.Path) field.ErrorList {
	if !now.Spec.Ordered {
		return nil
	}
	had, _ := s.templateNeeds(before) // a template that has become invalid must be replaceable
	if needs, err := s.templateNeeds(now); err != nil || needs.Data.Keep || !had.Data.Keep {
		return nil // validateTemplate reports the error
	}
	const problem = "the members keep data, and would start without it: leave Needs.Data.Keep set, or create another set"
	return field.ErrorList{field.Forbidden(path, problem)}
}

// observeMembers completes the snapshot of an ordered set.
func (r *reconciler) observeMembers(obj kind.Instance, snap *snapshot) {
	snap.taken = map[int]string{}
	for index := range min(int(desiredOf(obj)), int(snap.set.Status.InitializedReplicas)+len(snap.members)+1) {
		unit, exists := r.units.Get(snap.set.Namespace, memberName(snap.set, index))
		switch {
		case !exists || controller.OwnedBy(unit, obj):
		case unit.GetDeletionTimestamp() != nil:
			snap.taken[index] = fmt.Sprintf("the name %s is taken by another %s that is still being deleted",
				unit.GetName(), r.cfg.Units.Name)
		default:
			snap.taken[index] = fmt.Sprintf("the name %s is taken by another %s that is not the set's: delete that%s",
				unit.GetName(), r.cfg.Units.Name, unitstatus.DeletionCost(unit, r.unitStatus(unit)))
		}
	}
}

// retiredMembers returns the ended units of an ordered set whose members have yet to get units again.
func (a *actions) retiredMembers() []*member {
	return slices.Concat(a.ended, filter(a.retired, func(old *member) bool {
		replaced := slices.ContainsFunc(a.members, func(m *member) bool { return m.name() == old.name() && !m.deleted })
		return !replaced && a.indexOf(old) < int(a.status.DesiredReplicas)
	}))
}

// nameChanged queues the ordered set whose member has the name of a unit that is created or deleted, whatever owns that unit.
func (r *reconciler) nameChanged(old, now kind.Instance) {
	unit := now
	switch {
	case now == nil:
		unit = old
	case old != nil && old.GetUID() == now.GetUID() && old.GetDeletionTimestamp().Equal(now.GetDeletionTimestamp()):
		return
	}
	name := agentapi.SetOfName(unit.GetName())
	if obj, ok := r.sets.Get(unit.GetNamespace(), name); ok && IsOrdered(obj) && !controller.OwnedBy(unit, obj) {
		r.queue.Enqueue(controller.KeyOf(obj))
	}
}

// Size returns how many units a set wants.
func Size(set kind.Instance) int { return int(desiredOf(set)) }

// DueMembers returns the names of the members that an ordered set creates without waiting for others.
func DueMembers(set kind.Instance) (names []string) {
	if set.GetDeletionTimestamp() != nil {
		return nil
	}
	initialized := int(*fieldOf[int32](set, "Status", "InitializedReplicas"))
	for index := range min(initialized+1, Size(set)) {
		names = append(names, memberName(set, index))
	}
	return names
}

// MinReady returns the MinReadySeconds of a set.
func MinReady(set kind.Instance) time.Duration {
	return seconds(*fieldOf[int32](set, "Spec", "MinReadySeconds"))
}

// AgentsAtOnce returns on how many agents a perAgent set replaces its units at once.
func AgentsAtOnce(set kind.Instance) int {
	share := func(name string) int {
		return rollout.Share(*fieldOf[*intstr.IntOrString](set, "Spec", name), int(*fieldOf[int32](set, "Status", "DesiredReplicas")))
	}
	return max(1, share("MaxUnavailable"), share("MaxSurge"))
}

// CurrentTemplate returns the agentapi.RevisionLabel of a set's template, and whether its rollout is paused or has failed.
func CurrentTemplate(obj kind.Instance) (hash string, halted bool, _ error) {
	set, err := decode(obj)
	if err != nil {
		return "", false, err
	}
	s := recordRevision(set)
	failed := s.Revision == set.Status.Revision && meta.IsStatusConditionFalse(s.Conditions, agentapi.Progressing)
	return latestOf(&s).Hash, failed || set.Spec.Paused, nil
}
