package builtin

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func resourceQuotas() behaviour[*corev1.ResourceQuota] {
	// used lists what is used of what is allowed, for limits or for the rest.
	used := func(q *corev1.ResourceQuota, limits bool) string {
		var parts []string
		for _, name := range slices.Sorted(maps.Keys(q.Status.Hard)) {
			if strings.HasPrefix(string(name), "limits.") != limits {
				continue
			}
			have, most := q.Status.Used[name], q.Status.Hard[name]
			parts = append(parts, fmt.Sprintf("%s: %s/%s", name, have.String(), most.String()))
		}
		return strings.Join(parts, ", ")
	}
	return behaviour[*corev1.ResourceQuota]{
		defaults:       func(q *corev1.ResourceQuota) { thousandths(q.Spec.Hard, q.Status.Hard, q.Status.Used) },
		validate:       validateResourceQuota,
		warnings:       quotaWarnings,
		validateStatus: validateResourceQuotaStatus,
		status:         true,
		generation:     kind.GenerationNever,
		columns: []kind.Column{
			nameColumn(),
			text("Request", "Requests and objects, of those allowed", func(q *corev1.ResourceQuota) string { return used(q, false) }),
			text("Limit", "Limits, of those allowed", func(q *corev1.ResourceQuota) string { return used(q, true) }),
			ageColumn(),
		},
	}
}

func validateResourceQuota(q, old *corev1.ResourceQuota) field.ErrorList {
	at, s := field.NewPath("spec"), &q.Spec
	errs := validateQuotaList(s.Hard, at.Child("hard"))
	scopes := at.Child("scopes")
	for _, scope := range s.Scopes {
		if !quotaScope(scope) {
			errs = append(errs, field.Invalid(scopes, s.Scopes, "unsupported scope"))
		}
		errs = append(errs, scopeFits(scope, s.Hard, scopes, s.Scopes)...)
	}
	errs = append(errs, conflictingScopes(s.Scopes, s, scopes)...)
	if s.ScopeSelector != nil {
		errs = append(errs, validateScopeSelector(s, at.Child("scopeSelector", "matchExpressions"))...)
	}
	if old != nil && !same(sortedScopes(s.Scopes), sortedScopes(old.Spec.Scopes)) {
		errs = append(errs, field.Invalid(scopes, s.Scopes, apivalidation.FieldImmutableErrorMsg))
	}
	return errs
}

func sortedScopes(list []corev1.ResourceQuotaScope) []corev1.ResourceQuotaScope {
	return slices.Compact(slices.Sorted(slices.Values(list)))
}

func validateResourceQuotaStatus(q, _ *corev1.ResourceQuota) field.ErrorList {
	errs := validateQuotaList(q.Status.Hard, field.NewPath("status", "hard"))
	return append(errs, validateQuotaList(q.Status.Used, field.NewPath("status", "used"))...)
}

func validateQuotaList(list corev1.ResourceList, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	for name, q := range sorted(list) {
		here := at.Key(string(name))
		errs = append(errs, resourceName(name, here)...)
		if !strings.Contains(string(name), "/") && !quotaResource(name) {
			errs = append(errs, field.Invalid(here, name, "must be a standard resource for quota"))
		}
		errs = append(errs, quantityOf(name, q, here)...)
	}
	return errs
}

func quotaScope(s corev1.ResourceQuotaScope) bool {
	switch s {
	case corev1.ResourceQuotaScopeTerminating, corev1.ResourceQuotaScopeNotTerminating, corev1.ResourceQuotaScopeBestEffort,
		corev1.ResourceQuotaScopeNotBestEffort, corev1.ResourceQuotaScopePriorityClass, corev1.ResourceQuotaScopeVolumeAttributesClass,
		corev1.ResourceQuotaScopeCrossNamespacePodAffinity:
		return true
	}
	return false
}

// scopeFits reports, for each resource that is limited, whether it can't be told apart by the scope. value is what the error shows.
func scopeFits(scope corev1.ResourceQuotaScope, hard corev1.ResourceList, at *field.Path, value any) field.ErrorList {
	var errs field.ErrorList
	for name := range sorted(hard) {
		fits := true
		switch scope {
		case corev1.ResourceQuotaScopeBestEffort:
			fits = name == corev1.ResourcePods
		case corev1.ResourceQuotaScopeVolumeAttributesClass:
			fits = name == corev1.ResourcePersistentVolumeClaims || name == corev1.ResourceRequestsStorage
		case corev1.ResourceQuotaScopeTerminating, corev1.ResourceQuotaScopeNotTerminating, corev1.ResourceQuotaScopeNotBestEffort,
			corev1.ResourceQuotaScopePriorityClass, corev1.ResourceQuotaScopeCrossNamespacePodAffinity:
			switch name {
			case corev1.ResourcePods, corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourceLimitsCPU, corev1.ResourceLimitsMemory,
				corev1.ResourceRequestsCPU, corev1.ResourceRequestsMemory:
			default:
				fits = false
			}
		}
		if quotaResource(name) && !fits {
			errs = append(errs, field.Invalid(at, value, "unsupported scope applied to resource"))
		}
	}
	return errs
}

func conflictingScopes(scopes []corev1.ResourceQuotaScope, s *corev1.ResourceQuotaSpec, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	for _, pair := range [][2]corev1.ResourceQuotaScope{
		{corev1.ResourceQuotaScopeBestEffort, corev1.ResourceQuotaScopeNotBestEffort}, {corev1.ResourceQuotaScopeTerminating, corev1.ResourceQuotaScopeNotTerminating},
	} {
		if slices.Contains(scopes, pair[0]) && slices.Contains(scopes, pair[1]) {
			errs = append(errs, field.Invalid(at, s.Scopes, "conflicting scopes"))
		}
	}
	return errs
}

func validateScopeSelector(s *corev1.ResourceQuotaSpec, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	var scopes []corev1.ResourceQuotaScope
	for _, r := range s.ScopeSelector.MatchExpressions {
		scopes = append(scopes, r.ScopeName)
		if !quotaScope(r.ScopeName) {
			errs = append(errs, field.Invalid(at.Child("scopeName"), r.ScopeName, "unsupported scope"))
		}
		errs = append(errs, scopeFits(r.ScopeName, s.Hard, at, gonames.Of(s.ScopeSelector))...)
		switch r.ScopeName {
		case corev1.ResourceQuotaScopeBestEffort, corev1.ResourceQuotaScopeNotBestEffort, corev1.ResourceQuotaScopeTerminating,
			corev1.ResourceQuotaScopeNotTerminating, corev1.ResourceQuotaScopeCrossNamespacePodAffinity:
			if r.Operator != corev1.ScopeSelectorOpExists {
				errs = append(errs, field.Invalid(at.Child("operator"), r.Operator, "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity"))
			}
		}
		switch r.Operator {
		case corev1.ScopeSelectorOpIn, corev1.ScopeSelectorOpNotIn:
			if len(r.Values) == 0 {
				errs = append(errs, field.Required(at.Child("values"), "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector"))
			}
		case corev1.ScopeSelectorOpExists, corev1.ScopeSelectorOpDoesNotExist:
			if len(r.Values) > 0 {
				errs = append(errs, field.Invalid(at.Child("values"), r.Values, "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector"))
			}
		default:
			errs = append(errs, field.Invalid(at.Child("operator"), r.Operator, "not a valid selector operator"))
		}
	}
	return append(errs, conflictingScopes(scopes, s, at)...)
}

// quotaWarnings warns of a new quota that allows more requests than limits.
func quotaWarnings(q, old *corev1.ResourceQuota) (out []string) {
	if old != nil {
		return nil
	}
	for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourceStorage, corev1.ResourceEphemeralStorage} {
		requestName, limitName := "requests."+name, "limits."+name
		if _, ok := q.Spec.Hard[requestName]; !ok && (name == corev1.ResourceCPU || name == corev1.ResourceMemory) {
			requestName = name
		}
		request, requested := q.Spec.Hard[requestName]
		if limit, limited := q.Spec.Hard[limitName]; requested && limited && request.Cmp(limit) > 0 {
			out = append(out, fmt.Sprintf("ResourceQuota %s (%s) should be less than %s (%s)", requestName, &request, limitName, &limit))
		}
	}
	return out
}
