package builtin

import (
	"slices"
	"time"

	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func podDisruptionBudgets() behaviour[*policyv1.PodDisruptionBudget] {
	amount := func(v *intstr.IntOrString) string {
		if v == nil {
			return "N/A"
		}
		return v.String()
	}
	return behaviour[*policyv1.PodDisruptionBudget]{
		name:           pathSegment,
		prepare:        prepareDisruptionBudget,
		validate:       validateDisruptionBudget,
		validateStatus: validateDisruptionBudgetStatus,
		status:         true,
		columns: []kind.Column{
			nameColumn(),
			text("Min Available", "Pods that must stay", func(b *policyv1.PodDisruptionBudget) string { return amount(b.Spec.MinAvailable) }),
			text("Max Unavailable", "Pods that may be away", func(b *policyv1.PodDisruptionBudget) string { return amount(b.Spec.MaxUnavailable) }),
			number("Allowed Disruptions", "Pods that may be evicted now", func(b *policyv1.PodDisruptionBudget, _ time.Time) any {
				return int64(b.Status.DisruptionsAllowed)
			}),
			ageColumn(),
		},
	}
}

// prepareDisruptionBudget removes a reserved key from a new selector, unless it stands for the empty selector of policy/v1beta1, which matches no pod.
func prepareDisruptionBudget(b, old *policyv1.PodDisruptionBudget) {
	const key = "pdb.kubernetes.io/deprecated-v1beta1-empty-selector-match"
	s, matchNone := b.Spec.Selector, &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: key, Operator: metav1.LabelSelectorOpExists}}}
	if s != nil && !same(s, matchNone) && (old == nil || !same(s, old.Spec.Selector)) {
		s.MatchExpressions = slices.DeleteFunc(s.MatchExpressions, func(r metav1.LabelSelectorRequirement) bool { return r.Key == key })
	}
}

func validateDisruptionBudget(b, _ *policyv1.PodDisruptionBudget) field.ErrorList {
	at, s := field.NewPath("spec"), &b.Spec
	var errs field.ErrorList
	if s.MinAvailable != nil && s.MaxUnavailable != nil {
		errs = append(errs, field.Invalid(at, gonames.Of(s), "minAvailable and maxUnavailable cannot be both set"))
	}
	for _, part := range []struct {
		name string
		v    *intstr.IntOrString
	}{{"minAvailable", s.MinAvailable}, {"maxUnavailable", s.MaxUnavailable}} {
		if part.v != nil {
			errs = append(errs, numberOrPercent(*part.v, at.Child(part.name))...)
			errs = append(errs, atMostAll(*part.v, at.Child(part.name))...)
		}
	}
	errs = append(errs, wellFormed(s.Selector, at.Child("selector"))...)
	if p := s.UnhealthyPodEvictionPolicy; p != nil {
		errs = append(errs, supported(*p, at.Child("unhealthyPodEvictionPolicy"), policyv1.AlwaysAllow, policyv1.IfHealthyBudget)...)
	}
	return errs
}

func validateDisruptionBudgetStatus(b, _ *policyv1.PodDisruptionBudget) field.ErrorList {
	at, s := field.NewPath("status"), &b.Status
	errs := metav1validation.ValidateConditions(s.Conditions, at.Child("conditions"))
	return append(errs, counts(at, count{"disruptionsAllowed", int64(s.DisruptionsAllowed)}, count{"currentHealthy", int64(s.CurrentHealthy)},
		count{"desiredHealthy", int64(s.DesiredHealthy)}, count{"expectedPods", int64(s.ExpectedPods)})...)
}
