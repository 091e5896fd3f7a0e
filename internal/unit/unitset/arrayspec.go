package unitset

import (
	"fmt"

	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// The record of an array has a gap for each active or failed unit at most, and each may fail. So these limits keep it below 450 KB.
const (
	maxCompletions   = 1_000_000
	maxParallelism   = 10_000
	maxFailedIndexes = 10_000
)

func completionsOf(obj kind.Instance) *int32 { return *fieldOf[*int32](obj, "Spec", "Completions") }

func isArray(obj kind.Instance) bool { return completionsOf(obj) != nil }

// keepRecord is the Strategy.PrepareStatus of sets. If a client omitted the record of an array, all indexes would run again.
func (s *Sets) keepRecord(obj, old kind.Instance) {
	if own := s.cfg.Kind.PrepareStatus; own != nil {
		own(obj, old)
	}
	written := fieldOf[*agent.ArrayStatus](obj, "Status", "Array")
	if stored := *fieldOf[*agent.ArrayStatus](old, "Status", "Array"); *written == nil && stored != nil {
		*written = new(*stored)
	}
}

// validateArray checks the fields of arrays in any set. old may be nil.
func (s *Sets) validateArray(now *set, old kind.Instance, path *field.Path) (errs field.ErrorList) {
	spec := &now.Spec
	forbid := func(present bool, name, why string) {
		if present {
			errs = append(errs, field.Forbidden(path.Child(name), why))
		}
	}
	limit := func(name string, n, most int32) {
		if n < 0 || n > most {
			errs = append(errs, field.Invalid(path.Child(name), n, fmt.Sprintf("must be between 0 and %d in an array", most)))
		}
	}
	if n := spec.Completions; n != nil && (*n < 1 || *n > maxCompletions) {
		problem := fmt.Sprintf("must be between 1 and %d: if there is no work, create no array", maxCompletions)
		errs = append(errs, field.Invalid(path.Child("completions"), *n, problem))
	}
	_, annotated := spec.Template.Metadata.Annotations[agentapi.ArrayAnnotation]
	forbid(annotated, "template", "an array itself sets "+agentapi.ArrayAnnotation)
	if old != nil {
		errs = append(errs, validateArrayUpdate(now, old, path)...)
	}
	if spec.Completions == nil {
		const why = "only an array has this field: set completions, or omit it"
		forbid(spec.MaxFailedIndexes != 0, "maxFailedIndexes", why)
		forbid(spec.Suspended, "suspended", why)
		forbid(spec.Canceled, "canceled", why)
		return errs
	}
	limit("maxFailedIndexes", spec.MaxFailedIndexes, maxFailedIndexes)
	if spec.Replicas != nil {
		limit("replicas", max(0, *spec.Replicas), maxParallelism) // validateNumbers reports a negative one
	}
	const noRollout = "an array has no rollouts: omit this field"
	forbid(spec.PerAgent, "perAgent", "an array has a number of completions: set only one of completions and perAgent")
	forbid(spec.Ordered, "ordered", "an array starts its lowest indexes first: omit this field, and set replicas to 1 to run one at a time")
	forbid(spec.MaxSurge != nil, "maxSurge", noRollout)
	forbid(spec.MaxUnavailable != nil, "maxUnavailable", noRollout)
	forbid(spec.MinReadySeconds != 0, "minReadySeconds", noRollout)
	forbid(spec.ProgressDeadlineSeconds != 0, "progressDeadlineSeconds", noRollout)
	forbid(spec.RevisionHistoryLimit != nil, "revisionHistoryLimit", noRollout)
	forbid(spec.MinAvailable != nil, "minAvailable", "an array has no disruption budget: omit this field")
	forbid(spec.Paused, "paused", "an array has no rollouts: scale it to 0 to let its units finish, or set suspended to stop them")
	// Only spare, which validateSpare rejects, leaves replicas without its default. An array stays editable after Needs has changed.
	validSoFar := len(errs) == 0 && spec.Replicas != nil
	if validSoFar && (old == nil || desiredOf(old) != *spec.Replicas) {
		errs = append(errs, s.validateArrayTemplate(now, path)...)
	}
	return errs
}

func validateArrayUpdate(now *set, old kind.Instance, path *field.Path) field.ErrorList {
	before, err := decode(old)
	if err != nil {
		return field.ErrorList{field.InternalError(path, err)}
	}
	errs := apivalidation.ValidateImmutableField(now.Spec.Completions, before.Spec.Completions, path.Child("completions"))
	if before.Spec.Completions != nil && !sameTemplate(&before.Spec.Template, &now.Spec.Template) {
		errs = append(errs, field.Forbidden(path.Child("template"), "all indexes of an array run the same template: create another array"))
	}
	if before.Spec.Canceled && !now.Spec.Canceled {
		errs = append(errs, field.Forbidden(path.Child("canceled"), "an array stays canceled: create another one"))
	}
	return errs
}

func (s *Sets) validateArrayTemplate(set *set, path *field.Path) (errs field.ErrorList) {
	spec := &set.Spec
	invalid := func(format string, args ...any) {
		errs = append(errs, field.Invalid(path.Child("template", "spec"), field.OmitValueType{}, fmt.Sprintf(format, args...)))
	}
	if _, has := spec.Template.Metadata.Labels[agent.IndexLabel]; has {
		errs = append(errs, field.Forbidden(path.Child("template", "metadata"), "the set itself sets "+agent.IndexLabel))
	}
	needs, _ := s.templateNeeds(set) // validateTemplate reports the error
	switch {
	case needs.Policy.Restart == agent.Always:
		invalid("its units have the restart policy Always, and would never succeed: use retries or OnFailure")
	case needs.Suspended:
		invalid("its units would stay suspended: set spec.suspended instead")
	case needs.Gang == "":
	case needs.GangSize != int(*spec.Completions):
		invalid("its gang has the size %d, want the number of completions, %d", needs.GangSize, *spec.Completions)
	case *spec.Replicas < *spec.Completions:
		problem := fmt.Sprintf("must be %d, since all members of a gang run at once", *spec.Completions)
		errs = append(errs, field.Invalid(path.Child("replicas"), *spec.Replicas, problem))
	}
	return errs
}
