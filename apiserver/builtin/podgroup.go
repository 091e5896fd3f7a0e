package builtin

import (
	"fmt"
	"slices"
	"time"

	schedulingv1beta1 "k8s.io/api/scheduling/v1beta1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func podGroups() behaviour[*schedulingv1beta1.PodGroup] {
	type group = schedulingv1beta1.PodGroup
	return behaviour[*group]{
		status: true,
		defaults: func(g *group) {
			if g.Spec.DisruptionMode == nil {
				g.Spec.DisruptionMode = &schedulingv1beta1.DisruptionMode{Single: &schedulingv1beta1.SingleDisruptionMode{}}
			}
		},
		validate: func(g, old *group) field.ErrorList {
			at := field.NewPath("spec")
			rules := rulesOf(&g.Spec)
			errs := rules.validate(at)
			if g.Spec.ParentCompositePodGroupName != nil {
				errs = append(errs, field.Forbidden(at.Child("parentCompositePodGroupName"), "composite PodGroups are not supported"))
			}
			if ref := g.Spec.WorkloadRef; ref != nil {
				errs = append(errs, needName(ref.WorkloadName, at.Child("workloadRef", "workloadName"), dnsSubdomain)...)
				errs = append(errs, needName(ref.TemplateName, at.Child("workloadRef", "templateName"), dnsLabel)...)
			}
			if old == nil {
				return errs
			}
			errs = append(errs, immutable(g.Spec.WorkloadRef, old.Spec.WorkloadRef, at.Child("workloadRef"))...)
			return append(errs, rules.unchanged(rulesOf(&old.Spec), at)...)
		},
		columns: []kind.Column{
			nameColumn(),
			column("Min", "How many pods are placed at once", func(g *group, _ time.Time) any {
				if gang := g.Spec.SchedulingPolicy.Gang; gang != nil {
					return int64(gang.MinCount)
				}
				return int64(1)
			}),
			text("Scheduled", "Whether so many were placed", func(g *group) string {
				if c := meta.FindStatusCondition(g.Status.Conditions, schedulingv1beta1.PodGroupInitiallyScheduled); c != nil {
					return string(c.Status)
				}
				return ""
			}),
			ageColumn(),
		},
	}
}

func workloads() behaviour[*schedulingv1beta1.Workload] {
	type workload = schedulingv1beta1.Workload
	return behaviour[*workload]{
		generation: kind.GenerationAlways,
		validate: func(w, old *workload) field.ErrorList {
			at := field.NewPath("spec")
			var errs field.ErrorList
			if ref := w.Spec.ControllerRef; ref != nil {
				here := at.Child("controllerRef")
				errs = append(errs, mayName(ref.APIGroup, here.Child("apiGroup"), dnsSubdomain)...)
				errs = append(errs, needName(ref.Kind, here.Child("kind"), pathSegment)...)
				errs = append(errs, needName(ref.Name, here.Child("name"), pathSegment)...)
			}
			if len(w.Spec.CompositePodGroupTemplates) > 0 {
				errs = append(errs, field.Forbidden(at.Child("compositePodGroupTemplates"), "composite PodGroups are not supported"))
			}
			list := at.Child("podGroupTemplates")
			switch n := len(w.Spec.PodGroupTemplates); {
			case n == 0:
				errs = append(errs, field.Required(list, "must have at least one item"))
			case n > schedulingv1beta1.WorkloadMaxPodGroupTemplates:
				errs = append(errs, field.TooMany(list, n, schedulingv1beta1.WorkloadMaxPodGroupTemplates))
			}
			names := make(seen[string], len(w.Spec.PodGroupTemplates))
			for i := range w.Spec.PodGroupTemplates {
				t, here := &w.Spec.PodGroupTemplates[i], list.Index(i)
				errs = append(errs, needName(t.Name, here.Child("name"), dnsLabel)...)
				errs = append(errs, names.add(t.Name, here.Child("name"))...)
				errs = append(errs, rulesOfTemplate(t).validate(here)...)
			}
			if all := w.Spec.PodGroupTemplates; slices.ContainsFunc(all, func(t schedulingv1beta1.PodGroupTemplate) bool {
				return t.PriorityClassName != all[0].PriorityClassName || !same(t.Priority, all[0].Priority)
			}) {
				errs = append(errs, field.Invalid(at, nil, "detected multiple priority configurations"))
			}
			if old == nil {
				return errs
			}
			errs = append(errs, immutable(w.Spec.ControllerRef, old.Spec.ControllerRef, at.Child("controllerRef"))...)
			if len(w.Spec.PodGroupTemplates) != len(old.Spec.PodGroupTemplates) {
				return append(errs, field.Forbidden(list, "templates may not be added or removed"))
			}
			for i := range w.Spec.PodGroupTemplates {
				t, before, here := &w.Spec.PodGroupTemplates[i], &old.Spec.PodGroupTemplates[i], list.Index(i)
				errs = append(errs, immutable(t.Name, before.Name, here.Child("name"))...)
				errs = append(errs, rulesOfTemplate(t).unchanged(rulesOfTemplate(before), here)...)
			}
			return errs
		},
		columns: []kind.Column{nameColumn(), ageColumn()},
	}
}

// groupRules are the fields that a PodGroup and its template in a Workload have in common.
type groupRules struct {
	policy      schedulingv1beta1.PodGroupSchedulingPolicy
	constraints *schedulingv1beta1.PodGroupSchedulingConstraints
	claims      []schedulingv1beta1.PodGroupResourceClaim
	disruption  *schedulingv1beta1.DisruptionMode
	class       string
	priority    *int32
	preemption  *schedulingv1beta1.PreemptionPolicy
}

func rulesOf(s *schedulingv1beta1.PodGroupSpec) *groupRules {
	return &groupRules{s.SchedulingPolicy, s.SchedulingConstraints, s.ResourceClaims, s.DisruptionMode, s.PriorityClassName, s.Priority, s.PreemptionPolicy}
}

func rulesOfTemplate(t *schedulingv1beta1.PodGroupTemplate) *groupRules {
	return &groupRules{t.SchedulingPolicy, t.SchedulingConstraints, t.ResourceClaims, t.DisruptionMode, t.PriorityClassName, t.Priority, t.PreemptionPolicy}
}

func (r *groupRules) validate(at *field.Path) field.ErrorList {
	errs := exactlyOne(at.Child("schedulingPolicy"), "basic", r.policy.Basic != nil, "gang", r.policy.Gang != nil)
	if gang := r.policy.Gang; gang != nil && gang.MinCount < 1 {
		errs = append(errs, field.Invalid(at.Child("schedulingPolicy", "gang", "minCount"), gang.MinCount, "must be greater than or equal to 1"))
	}
	if c := r.constraints; c != nil {
		list := at.Child("schedulingConstraints", "topology")
		if len(c.Topology) > 1 {
			errs = append(errs, field.TooMany(list, len(c.Topology), 1))
		}
		for i, t := range c.Topology {
			errs = append(errs, needName(t.Key, list.Index(i).Child("key"), validation.IsQualifiedName)...)
		}
	}
	if len(r.claims) > 0 {
		errs = append(errs, field.Forbidden(at.Child("resourceClaims"), "not supported: name one shared ResourceClaim in the pods"))
	}
	if d := r.disruption; d != nil {
		errs = append(errs, exactlyOne(at.Child("disruptionMode"), "single", d.Single != nil, "all", d.All != nil)...)
	}
	errs = append(errs, mayName(r.class, at.Child("priorityClassName"), dnsSubdomain)...)
	if p := r.priority; p != nil && *p > highestUserPriority {
		errs = append(errs, field.Invalid(at.Child("priority"), *p, fmt.Sprintf("must be less than or equal to %d", highestUserPriority)))
	}
	if r.preemption != nil {
		errs = append(errs, field.Forbidden(at.Child("preemptionPolicy"), "not supported: set it on the pods"))
	}
	return errs
}

// unchanged rejects an update that changes anything but minCount.
func (r *groupRules) unchanged(old *groupRules, at *field.Path) field.ErrorList {
	policy := at.Child("schedulingPolicy")
	errs := immutable(r.policy.Basic, old.policy.Basic, policy.Child("basic"))
	if (r.policy.Gang == nil) != (old.policy.Gang == nil) {
		errs = append(errs, field.Invalid(policy.Child("gang"), r.policy.Gang, "field cannot be set or unset once it is created"))
	}
	errs = append(errs, immutable(r.constraints, old.constraints, at.Child("schedulingConstraints"))...)
	errs = append(errs, immutable(r.disruption, old.disruption, at.Child("disruptionMode"))...)
	errs = append(errs, immutable(r.class, old.class, at.Child("priorityClassName"))...)
	return append(errs, immutable(r.priority, old.priority, at.Child("priority"))...)
}

func exactlyOne(at *field.Path, a string, hasA bool, b string, hasB bool) field.ErrorList {
	switch {
	case hasA && hasB:
		return field.ErrorList{field.Invalid(at, a+", "+b, fmt.Sprintf("must specify exactly one of: `%s`, `%s`", a, b))}
	case !hasA && !hasB:
		return field.ErrorList{field.Invalid(at, "", fmt.Sprintf("must specify one of: `%s`, `%s`", a, b))}
	}
	return nil
}
