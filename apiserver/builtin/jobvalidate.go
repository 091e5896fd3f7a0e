package builtin

import (
	"fmt"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
)

// Bounds of jobs. Source: k8s.io/api, batch/v1.
const (
	maxIndexedParallelism = 100000
	maxFailedIndexes      = 100000
	manyCompletions       = 100000 // from here on a job that counts failures per index has tighter bounds
	fewAtOnce             = 10000  // and these are they
	maxManagedBy          = 63
	maxPolicyRules        = 20
	maxPolicyExitCodes    = 255
	maxPolicyConditions   = 20
	maxSucceededIndexes   = 64 * 1024 // bytes
)

func validateJob(j, old *batchv1.Job) field.ErrorList {
	at, s := field.NewPath("spec"), &j.Spec
	var errs field.ErrorList
	if old == nil {
		errs = generatedSelector(j, at)
	}
	errs = append(errs, validateJobSpec(s, at)...)
	if s.Selector == nil {
		errs = append(errs, field.Required(at.Child("selector"), ""))
	} else {
		errs = append(errs, wellFormed(s.Selector, at.Child("selector"))...)
	}
	errs = append(errs, selected(s.Selector, &s.Template, at.Child("template"))...)
	if old != nil {
		errs = append(errs, validateJobUpdate(j, old, at)...)
	}
	// The pods of an indexed job are called <job>-<index>, and that is their host name too.
	if n := deref(s.Completions); n > 0 && indexed(s) {
		if last := fmt.Sprintf("%s-%d", j.Name, n-1); len(validation.IsDNS1123Label(last)) > 0 {
			errs = append(errs, field.Invalid(field.NewPath("metadata", "name"), j.Name, "will not able to create pod with invalid DNS label: "+last))
		}
	}
	return errs
}

func indexed(s *batchv1.JobSpec) bool { return deref(s.CompletionMode) == batchv1.IndexedCompletion }

// generatedSelector checks that nobody wrote, with other values, what prepareJob fills in.
func generatedSelector(j *batchv1.Job, at *field.Path) field.ErrorList {
	if deref(j.Spec.ManualSelector) {
		return nil
	}
	var errs field.ErrorList
	want := jobLabels(j)
	for _, l := range want {
		switch got, ok := j.Spec.Template.Labels[l.name]; {
		case !ok:
			errs = append(errs, field.Required(at.Child("template", "metadata", "labels").Key(l.name), "must be '"+l.value+"'"))
		case got != l.value:
			errs = append(errs, field.Invalid(at.Child("template", "metadata", "labels").Key(l.name), j.Spec.Template.Labels, "must be '"+l.value+"'"))
		}
	}
	set := make(labels.Set, len(want))
	for _, l := range want {
		set[l.name] = l.value
	}
	if s, err := metav1.LabelSelectorAsSelector(j.Spec.Selector); err == nil && !s.Matches(set) {
		errs = append(errs, field.Invalid(at.Child("selector"), j.Spec.Selector, "`selector` not auto-generated"))
	}
	return errs
}

// validateJobSpec checks what a job and a template of jobs have in common.
func validateJobSpec(s *batchv1.JobSpec, at *field.Path) field.ErrorList {
	errs := counts(at, optional("parallelism", s.Parallelism), optional("completions", s.Completions), optional("activeDeadlineSeconds", s.ActiveDeadlineSeconds),
		optional("backoffLimit", s.BackoffLimit), optional("ttlSecondsAfterFinished", s.TTLSecondsAfterFinished),
		optional("backoffLimitPerIndex", s.BackoffLimitPerIndex), optional("maxFailedIndexes", s.MaxFailedIndexes))
	if s.MaxFailedIndexes != nil && s.BackoffLimitPerIndex == nil {
		errs = append(errs, field.Required(at.Child("backoffLimitPerIndex"), "when maxFailedIndexes is specified"))
	}
	if s.ManagedBy != nil {
		errs = append(errs, validation.IsDomainPrefixedPath(at.Child("managedBy"), *s.ManagedBy)...)
		if len(*s.ManagedBy) > maxManagedBy {
			errs = append(errs, field.TooLong(at.Child("managedBy"), "", maxManagedBy))
		}
	}
	if m := s.CompletionMode; m != nil {
		errs = append(errs, supported(*m, at.Child("completionMode"), batchv1.NonIndexedCompletion, batchv1.IndexedCompletion)...)
	}
	if indexed(s) {
		errs = append(errs, validateIndexed(s, at)...)
	} else if m := s.CompletionMode; m == nil || *m == batchv1.NonIndexedCompletion {
		for _, f := range []struct {
			name string
			n    *int32
		}{{"backoffLimitPerIndex", s.BackoffLimitPerIndex}, {"maxFailedIndexes", s.MaxFailedIndexes}} {
			if f.n != nil {
				errs = append(errs, field.Invalid(at.Child(f.name), *f.n, "requires indexed completion mode"))
			}
		}
	}
	if s.PodFailurePolicy != nil {
		errs = append(errs, validateFailurePolicy(s, at.Child("podFailurePolicy", "rules"))...)
	}
	switch {
	case s.SuccessPolicy == nil:
	case !indexed(s):
		errs = append(errs, field.Invalid(at.Child("successPolicy"), gonames.Of(s.SuccessPolicy), "requires indexed completion mode"))
	default:
		errs = append(errs, validateSuccessPolicy(s, at.Child("successPolicy", "rules"))...)
	}
	if p := s.PodReplacementPolicy; p != nil {
		allowed := []batchv1.PodReplacementPolicy{batchv1.Failed, batchv1.TerminatingOrFailed}
		if s.PodFailurePolicy != nil {
			allowed = allowed[:1]
		}
		errs = append(errs, supported(*p, at.Child("podReplacementPolicy"), allowed...)...)
	}
	errs = append(errs, validatePodTemplate(&s.Template, at.Child("template"))...)
	return append(errs, endsByItself(s, at.Child("template", "spec", "restartPolicy"))...)
}

func endsByItself(s *batchv1.JobSpec, at *field.Path) field.ErrorList {
	switch p := s.Template.Spec.RestartPolicy; {
	case p == "" || p == corev1.RestartPolicyAlways: // the default of pods, so that whoever left it out reads what to write
		return field.ErrorList{field.Required(at, fmt.Sprintf("valid values: %q, %q", corev1.RestartPolicyOnFailure, corev1.RestartPolicyNever))}
	case p != corev1.RestartPolicyOnFailure && p != corev1.RestartPolicyNever:
		return supported(p, at, corev1.RestartPolicyOnFailure, corev1.RestartPolicyNever)
	case s.PodFailurePolicy != nil && p != corev1.RestartPolicyNever:
		return field.ErrorList{field.Invalid(at, p, `only "Never" is supported when podFailurePolicy is specified`)}
	}
	return nil
}

func validateIndexed(s *batchv1.JobSpec, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	bound := func(name string, n *int32, most int32, why string) {
		if n != nil && *n > most {
			errs = append(errs, field.Invalid(at.Child(name), *n, why))
		}
	}
	if s.Completions == nil {
		errs = append(errs, field.Required(at.Child("completions"), "when completion mode is Indexed"))
	}
	bound("parallelism", s.Parallelism, maxIndexedParallelism, fmt.Sprintf("must be less than or equal to %d when completion mode is Indexed", maxIndexedParallelism))
	if s.Completions != nil {
		bound("maxFailedIndexes", s.MaxFailedIndexes, *s.Completions, "must be less than or equal to completions")
	}
	bound("maxFailedIndexes", s.MaxFailedIndexes, maxFailedIndexes, fmt.Sprintf("must be less than or equal to %d", maxFailedIndexes))
	if deref(s.Completions) > manyCompletions && s.BackoffLimitPerIndex != nil {
		if s.MaxFailedIndexes == nil {
			errs = append(errs, field.Required(at.Child("maxFailedIndexes"), fmt.Sprintf("must be specified when completions is above %d", manyCompletions)))
		}
		why := fmt.Sprintf("must be less than or equal to %d when completions are above %d and used with backoff limit per index", fewAtOnce, manyCompletions)
		bound("parallelism", s.Parallelism, fewAtOnce, why)
		bound("maxFailedIndexes", s.MaxFailedIndexes, fewAtOnce, why)
	}
	return errs
}

// listed is oneOf for a value whose absence is answered with what there is.
func listed[S ~string](value S, at *field.Path, allowed ...S) field.ErrorList {
	if value == "" {
		return field.ErrorList{field.Required(at, fmt.Sprintf("valid values: %q", allowed))}
	}
	return supported(value, at, allowed...)
}

func validateFailurePolicy(s *batchv1.JobSpec, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	rules := s.PodFailurePolicy.Rules
	if len(rules) > maxPolicyRules {
		errs = append(errs, field.TooMany(at, len(rules), maxPolicyRules))
	}
	for i, r := range rules {
		here := at.Index(i)
		if r.Action != batchv1.PodFailurePolicyActionFailIndex {
			errs = append(errs, listed(r.Action, here.Child("action"), batchv1.PodFailurePolicyActionCount, batchv1.PodFailurePolicyActionFailIndex,
				batchv1.PodFailurePolicyActionFailJob, batchv1.PodFailurePolicyActionIgnore)...)
		} else if s.BackoffLimitPerIndex == nil {
			errs = append(errs, field.Invalid(here.Child("action"), r.Action, "requires the backoffLimitPerIndex to be set"))
		}
		if r.OnExitCodes != nil {
			errs = append(errs, validateExitCodes(r.OnExitCodes, &s.Template.Spec, here.Child("onExitCodes"))...)
		}
		conditions := here.Child("onPodConditions")
		if len(r.OnPodConditions) > maxPolicyConditions {
			errs = append(errs, field.TooMany(conditions, len(r.OnPodConditions), maxPolicyConditions))
		}
		for j, c := range r.OnPodConditions {
			errs = append(errs, checkName(string(c.Type), conditions.Index(j).Child("type"), validation.IsQualifiedName)...)
			errs = append(errs, listed(c.Status, conditions.Index(j).Child("status"), corev1.ConditionFalse, corev1.ConditionTrue, corev1.ConditionUnknown)...)
		}
		switch {
		case r.OnExitCodes != nil && len(r.OnPodConditions) > 0:
			errs = append(errs, field.Invalid(here, field.OmitValueType{}, "specifying both OnExitCodes and OnPodConditions is not supported"))
		case r.OnExitCodes == nil && len(r.OnPodConditions) == 0:
			errs = append(errs, field.Invalid(here, field.OmitValueType{}, "specifying one of OnExitCodes and OnPodConditions is required"))
		}
	}
	return errs
}

func validateExitCodes(e *batchv1.PodFailurePolicyOnExitCodesRequirement, s *corev1.PodSpec, at *field.Path) field.ErrorList {
	errs := listed(e.Operator, at.Child("operator"), batchv1.PodFailurePolicyOnExitCodesOpIn, batchv1.PodFailurePolicyOnExitCodesOpNotIn)
	named := func(c corev1.Container) bool { return c.Name == *e.ContainerName }
	if e.ContainerName != nil && !slices.ContainsFunc(s.Containers, named) && !slices.ContainsFunc(s.InitContainers, named) {
		errs = append(errs, field.Invalid(at.Child("containerName"), *e.ContainerName, "must be one of the container or initContainer names in the pod template"))
	}
	values := at.Child("values")
	switch n := len(e.Values); {
	case n == 0:
		errs = append(errs, field.Invalid(values, e.Values, "at least one value is required"))
	case n > maxPolicyExitCodes:
		errs = append(errs, field.TooMany(values, n, maxPolicyExitCodes))
	}
	twice := make(seen[int32], len(e.Values))
	for i, v := range e.Values {
		if v == 0 && e.Operator == batchv1.PodFailurePolicyOnExitCodesOpIn {
			errs = append(errs, field.Invalid(values.Index(i), v, "must not be 0 for the In operator"))
		}
		errs = append(errs, twice.add(v, values.Index(i))...)
	}
	if !slices.IsSorted(e.Values) {
		errs = append(errs, field.Invalid(values, e.Values, "must be ordered"))
	}
	return errs
}

func validateSuccessPolicy(s *batchv1.JobSpec, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	rules, completions := s.SuccessPolicy.Rules, deref(s.Completions)
	if len(rules) == 0 {
		errs = append(errs, field.Required(at, "at least one rules must be specified when the successPolicy is specified"))
	}
	if len(rules) > maxPolicyRules {
		errs = append(errs, field.TooMany(at, len(rules), maxPolicyRules))
	}
	for i, r := range rules {
		here := at.Index(i)
		if r.SucceededCount == nil && r.SucceededIndexes == nil {
			errs = append(errs, field.Required(here, "at least one of succeededCount or succeededIndexes must be specified"))
		}
		total := int32(0)
		if list := r.SucceededIndexes; list != nil {
			if len(*list) > maxSucceededIndexes {
				errs = append(errs, field.TooLong(here.Child("succeededIndexes"), "", maxSucceededIndexes))
			}
			spans, err := parseIndexes(*list, completions)
			if err != nil {
				errs = append(errs, field.Invalid(here.Child("succeededIndexes"), *list, "error parsing succeededIndexes: "+err.Error()))
			}
			for _, s := range spans {
				total += s.last - s.first + 1
			}
		}
		if n, where := r.SucceededCount, here.Child("succeededCount"); n != nil {
			errs = append(errs, notNegative(*n, where)...)
			if *n > completions {
				errs = append(errs, field.Invalid(where, *n, fmt.Sprintf("must be less than or equal to %d (the number of specified completions)", completions)))
			}
			if r.SucceededIndexes != nil && *n > total {
				errs = append(errs, field.Invalid(where, *n, fmt.Sprintf("must be less than or equal to %d (the number of indexes in the specified succeededIndexes field)", total)))
			}
		}
	}
	return errs
}

func validateJobUpdate(j, old *batchv1.Job, at *field.Path) field.ErrorList {
	now, before := &j.Spec, &old.Spec
	var errs field.ErrorList
	if !indexed(now) {
		errs = immutable(now.Completions, before.Completions, at.Child("completions"))
	} else if now.Completions != nil && !same(now.Completions, before.Completions) && *now.Completions != deref(now.Parallelism) {
		errs = append(errs, field.Invalid(at.Child("completions"), *now.Completions, "can only be modified in tandem with spec.parallelism"))
	}
	errs = append(errs, immutable(now.Selector, before.Selector, at.Child("selector"))...)
	errs = append(errs, validateJobTemplateUpdate(j, old, at)...)
	errs = append(errs, immutable(now.CompletionMode, before.CompletionMode, at.Child("completionMode"))...)
	errs = append(errs, immutable(now.PodFailurePolicy, before.PodFailurePolicy, at.Child("podFailurePolicy"))...)
	errs = append(errs, immutable(now.BackoffLimitPerIndex, before.BackoffLimitPerIndex, at.Child("backoffLimitPerIndex"))...)
	errs = append(errs, immutable(now.ManagedBy, before.ManagedBy, at.Child("managedBy"))...)
	return append(errs, immutable(now.SuccessPolicy, before.SuccessPolicy, at.Child("successPolicy"))...)
}

// validateJobTemplateUpdate refuses changes of the template, except that while a job is suspended and has no pods others may say where they
// will run, and how much they get. Source: KEPs 2926 and 5440.
func validateJobTemplateUpdate(j, old *batchv1.Job, at *field.Path) field.ErrorList {
	now, before := &j.Spec.Template, old.Spec.Template.DeepCopy()
	resting := old.Status.Active == 0 && (old.Status.StartTime == nil || jobHas(old, batchv1.JobSuspended))
	if !deref(old.Spec.Suspend) || !resting {
		return immutable(now, before, at.Child("template"))
	}
	a, b := &now.Spec, &before.Spec
	if a.Affinity != nil || b.Affinity != nil {
		kept := deref(b.Affinity)
		kept.NodeAffinity = deref(a.Affinity).NodeAffinity
		if b.Affinity = &kept; a.Affinity == nil && kept == (corev1.Affinity{}) {
			b.Affinity = nil
		}
	}
	b.NodeSelector, b.Tolerations, b.SchedulingGates = a.NodeSelector, a.Tolerations, a.SchedulingGates
	for _, list := range [][2][]corev1.Container{{a.Containers, b.Containers}, {a.InitContainers, b.InitContainers}} {
		for i := range list[0] {
			if len(list[0]) == len(list[1]) && list[0][i].Name == list[1][i].Name {
				list[1][i].Resources = list[0][i].Resources
			}
		}
	}
	return immutable(*a, *b, at.Child("template.spec"))
}
