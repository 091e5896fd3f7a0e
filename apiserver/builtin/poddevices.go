package builtin

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// containerNamed returns a pod's init or regular container, or nil.
func containerNamed(s *corev1.PodSpec, name string) *corev1.Container {
	for _, list := range [][]corev1.Container{s.Containers, s.InitContainers} {
		if i := slices.IndexFunc(list, func(c corev1.Container) bool { return c.Name == name }); i >= 0 {
			return &list[i]
		}
	}
	return nil
}

func validateExtendedClaimStatus(p *corev1.Pod, at *field.Path) field.ErrorList {
	s := p.Status.ExtendedResourceClaimStatus
	if s == nil {
		return nil
	}
	errs := needName(s.ResourceClaimName, at.Child("resourceClaimName"), dnsSubdomain)
	if len(s.RequestMappings) == 0 {
		errs = append(errs, field.Required(at.Child("requestMappings"), "at least one request mapping is required"))
	}
	for i, m := range s.RequestMappings {
		here := at.Child("requestMappings").Index(i)
		if c := containerNamed(&p.Spec, m.ContainerName); c == nil {
			errs = append(errs, field.Invalid(here.Child("containerName"), m.ContainerName, "must match the name of an entry in spec.initContainers.name or spec.containers.name"))
		} else if _, ok := c.Resources.Requests[corev1.ResourceName(m.ResourceName)]; !ok {
			errs = append(errs, field.Invalid(here.Child("resourceName"), m.ResourceName,
				"must match the extended resource name of an entry in spec.initContainers.resources.requests or spec.containers.resources.requests"))
		}
		errs = append(errs, checkName(m.RequestName, at.Child("requestName"), dnsLabel)...)
		if slices.Index(s.RequestMappings, m) < i {
			errs = append(errs, field.Duplicate(here.Child("containerName"), m.ContainerName), field.Duplicate(here.Child("resourceName"), m.ResourceName),
				field.Duplicate(here.Child("requestName"), m.RequestName))
		}
	}
	return errs
}

// validateResourceHealth checks allocatedResourcesStatus in the statuses of a pod's containers.
func validateResourceHealth(p *corev1.Pod, at *field.Path) (errs field.ErrorList) {
	check := func(name string, statuses []corev1.ContainerStatus, containers []corev1.Container) {
		for i := range statuses {
			for j, s := range statuses[i].AllocatedResourcesStatus {
				here := at.Child(name).Index(i).Child("allocatedResourcesStatus").Index(j)
				if c := containerNamed(&corev1.PodSpec{Containers: containers}, statuses[i].Name); c != nil {
					errs = append(errs, validateHealthName(s.Name, c, p.Status.ExtendedResourceClaimStatus, here.Child("name"))...)
				}
				errs = append(errs, validateDeviceHealth(s.Resources, here.Child("resources"))...)
			}
		}
	}
	check("containerStatuses", p.Status.ContainerStatuses, p.Spec.Containers)
	check("initContainerStatuses", p.Status.InitContainerStatuses, p.Spec.InitContainers)
	for i := range p.Status.EphemeralContainerStatuses {
		if len(p.Status.EphemeralContainerStatuses[i].AllocatedResourcesStatus) > 0 {
			errs = append(errs, field.Forbidden(at.Child("ephemeralContainerStatuses").Index(i).Child("allocatedResourcesStatus"), "must not be specified in container status"))
		}
	}
	return errs
}

func validateHealthName(name corev1.ResourceName, c *corev1.Container, extended *corev1.PodExtendedResourceClaimStatus, at *field.Path) field.ErrorList {
	claim, isClaim := strings.CutPrefix(string(name), "claim:")
	if !isClaim {
		if _, ok := c.Resources.Requests[name]; ok {
			return nil
		}
		return field.ErrorList{field.Invalid(at, name, "must match one of the container's resource requests")}
	}
	if slices.ContainsFunc(c.Resources.Claims, func(r corev1.ResourceClaim) bool { return claim == strings.TrimSuffix(r.Name+"/"+r.Request, "/") }) ||
		slices.ContainsFunc(deref(extended).RequestMappings, func(m corev1.ContainerExtendedResourceRequest) bool {
			requested := c.Resources.Requests[corev1.ResourceName(m.ResourceName)]
			return m.ContainerName == c.Name && claim == extended.ResourceClaimName+"/"+m.RequestName && !requested.IsZero()
		}) {
		return nil
	}
	return field.ErrorList{field.Invalid(at, name, "must match one of the container's resource claims as 'claim:<claimName>/<requestName>' "+
		"when container.resources.claims[*].request is set or 'claim:<claimName>' when it is empty")}
}

func validateDeviceHealth(list []corev1.ResourceHealth, at *field.Path) (errs field.ErrorList) {
	ids := make(seen[corev1.ResourceID], len(list))
	for i, r := range list {
		here := at.Index(i)
		errs = append(errs, supported(r.Health, here.Child("health"), corev1.ResourceHealthStatusHealthy, corev1.ResourceHealthStatusUnhealthy, corev1.ResourceHealthStatusUnknown)...)
		if r.Message != nil && *r.Message == "" {
			errs = append(errs, field.Required(here.Child("message"), "must be non-empty if specified"))
		} else if len(deref(r.Message)) > corev1.ResourceHealthMessageMaxLength {
			errs = append(errs, field.TooLong(here.Child("message"), "", corev1.ResourceHealthMessageMaxLength))
		}
		errs = append(errs, ids.add(r.ResourceID, here.Child("resourceID"))...)
	}
	return errs
}
