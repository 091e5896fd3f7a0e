package builtin

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/internal/host/footprint"
)

// The names of resources. Those without a domain, or in Kubernetes' own, are native; others are extended, such as example.com/gpu.

func native(name corev1.ResourceName) bool {
	return !strings.Contains(string(name), "/") || strings.Contains(string(name), corev1.ResourceDefaultNamespacePrefix)
}

func extended(name corev1.ResourceName) bool {
	return !native(name) && !strings.HasPrefix(string(name), corev1.DefaultResourceRequestsPrefix) &&
		len(validation.IsQualifiedName(corev1.DefaultResourceRequestsPrefix+string(name))) == 0
}

func hugePages(name corev1.ResourceName) bool {
	return strings.HasPrefix(string(name), corev1.ResourceHugePagesPrefix)
}

// overcommit says whether more of a resource may be allowed than requested.
func overcommit(name corev1.ResourceName) bool { return native(name) && !hugePages(name) }

// countedResource says whether a resource is a number of objects.
func countedResource(name corev1.ResourceName) bool {
	switch name {
	case corev1.ResourcePods, corev1.ResourceQuotas, corev1.ResourceServices, corev1.ResourceReplicationControllers, corev1.ResourceSecrets,
		corev1.ResourceConfigMaps, corev1.ResourcePersistentVolumeClaims, corev1.ResourceServicesNodePorts, corev1.ResourceServicesLoadBalancers:
		return true
	}
	return false
}

func quotaResource(name corev1.ResourceName) bool {
	switch name {
	case corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourceEphemeralStorage, corev1.ResourceRequestsCPU, corev1.ResourceRequestsMemory,
		corev1.ResourceRequestsStorage, corev1.ResourceRequestsEphemeralStorage, corev1.ResourceLimitsCPU, corev1.ResourceLimitsMemory,
		corev1.ResourceLimitsEphemeralStorage:
		return true
	}
	return countedResource(name) || hugePages(name) || strings.HasPrefix(string(name), corev1.ResourceRequestsHugePagesPrefix)
}

// resourceName wants a name that is known or somebody's: with a domain.
func resourceName(name corev1.ResourceName, at *field.Path) field.ErrorList {
	errs := checkName(string(name), at, validation.IsQualifiedName)
	if len(errs) == 0 && !strings.Contains(string(name), "/") && name != corev1.ResourceStorage && !quotaResource(name) {
		errs = append(errs, field.Invalid(at, name, "must be a standard resource type or fully qualified"))
	}
	return errs
}

// containerResource wants one that a container can have.
func containerResource(name corev1.ResourceName, at *field.Path) field.ErrorList {
	errs := resourceName(name, at)
	switch {
	case !strings.Contains(string(name), "/"):
		if name != corev1.ResourceCPU && name != corev1.ResourceMemory && name != corev1.ResourceEphemeralStorage && !hugePages(name) {
			errs = append(errs, field.Invalid(at, name, "must be a standard resource for containers"))
		}
	case !native(name) && !extended(name):
		errs = append(errs, field.Invalid(at, name, "doesn't follow extended resource name standard"))
	}
	return errs
}

// podResource wants one that a pod can have for all of its containers together.
func podResource(name corev1.ResourceName, at *field.Path) field.ErrorList {
	errs := resourceName(name, at)
	if len(errs) == 0 && name != corev1.ResourceCPU && name != corev1.ResourceMemory && !hugePages(name) {
		errs = append(errs, field.NotSupported(at, name, []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceHugePagesPrefix, corev1.ResourceMemory}))
	}
	return errs
}

// quantityOf checks how much there is of a resource.
func quantityOf(name corev1.ResourceName, q resource.Quantity, at *field.Path) field.ErrorList {
	errs := quantityNotNegative(q, at)
	if (countedResource(name) || extended(name)) && q.MilliValue()%1000 != 0 {
		errs = append(errs, field.Invalid(at, q, "must be an integer"))
	}
	return errs
}

func quantityNotNegative(q resource.Quantity, at *field.Path) field.ErrorList {
	if q.Sign() >= 0 {
		return nil
	}
	return field.ErrorList{field.Invalid(at, q.String(), apivalidation.IsNegativeErrorMsg)}
}

// validateResources checks requests and limits by a rule for their names. claims are the names of the pod's claims.
func validateResources(r *corev1.ResourceRequirements, rule func(corev1.ResourceName, *field.Path) field.ErrorList, claims []string, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	limits, requests := at.Child("limits"), at.Child("requests")
	computes, pages := false, false
	each := func(name corev1.ResourceName, q resource.Quantity, at *field.Path) {
		errs = append(errs, rule(name, at)...)
		errs = append(errs, quantityOf(name, q, at)...)
	}
	note := func(name corev1.ResourceName, q resource.Quantity, at *field.Path) {
		if hugePages(name) {
			pages = true
			if !wholePages(name, q) {
				errs = append(errs, field.Invalid(at, q.String(), fmt.Sprintf("%s is not positive integer multiple of %s", q.String(), name)))
			}
		}
		computes = computes || name == corev1.ResourceCPU || name == corev1.ResourceMemory
	}
	for name, q := range sorted(r.Limits) {
		each(name, q, limits.Key(string(name)))
		note(name, q, limits.Key(string(name)))
	}
	for name, q := range sorted(r.Requests) {
		each(name, q, requests.Key(string(name)))
		switch limit, limited := r.Limits[name]; {
		case !limited && !overcommit(name):
			errs = append(errs, field.Required(limits, "Limit must be set for non overcommitable resources"))
		case !limited:
		case q.Cmp(limit) != 0 && !overcommit(name):
			errs = append(errs, field.Invalid(requests, q.String(), fmt.Sprintf("must be equal to %s limit of %s", name, limit.String())))
		case q.Cmp(limit) > 0:
			errs = append(errs, field.Invalid(requests, q.String(), fmt.Sprintf("must be less than or equal to %s limit of %s", name, limit.String())))
		}
		note(name, q, requests.Key(string(name)))
	}
	if pages && !computes {
		errs = append(errs, field.Forbidden(at, "HugePages require cpu or memory"))
	}
	return append(errs, validateClaimUse(r.Claims, claims, at.Child("claims"))...)
}

// wholePages says whether an amount of memory is a number of pages of the size in the resource's name. The Value of a huge size is 0.
func wholePages(name corev1.ResourceName, q resource.Quantity) bool {
	text := strings.TrimPrefix(string(name), corev1.ResourceHugePagesPrefix)
	if footprint.CheckQuantity([]byte(text)) != nil {
		return false
	}
	size, err := resource.ParseQuantity(text)
	return err == nil && size.Sign() > 0 && size.Value() != 0 && size.MilliValue()%1000 == 0 && q.Value()%size.Value() == 0
}

// validateClaimUse checks which of the pod's claims a container uses: each as a whole, or requests of it.
func validateClaimUse(list []corev1.ResourceClaim, known []string, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	whole, parts := make(map[string]bool), make(map[string]bool)
	for i, c := range list {
		here := at.Index(i)
		if c.Name == "" {
			errs = append(errs, field.Required(here, ""))
			continue
		}
		key := c.Name + "/" + c.Request
		switch {
		case whole[c.Name], c.Request == "" && parts[c.Name]:
			errs = append(errs, field.Duplicate(here, c.Name))
		case c.Request != "":
			errs = append(errs, checkName(c.Request, here.Child("request"), dnsLabel)...)
			if parts[key] {
				errs = append(errs, field.Duplicate(here, key))
			}
			parts[c.Name], parts[key] = true, true
		}
		whole[c.Name] = whole[c.Name] || c.Request == ""
		if !slices.Contains(known, c.Name) {
			missing := field.NotFound(here, c.Name)
			if missing.Detail = "must be one of the names in pod.spec.resourceClaims which is empty"; len(known) > 0 {
				missing.Detail = "must be one of the names in pod.spec.resourceClaims: " + strings.Join(known, ", ")
			}
			errs = append(errs, missing)
		}
	}
	return errs
}
