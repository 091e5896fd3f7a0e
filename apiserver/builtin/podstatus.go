package builtin

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	netutils "k8s.io/utils/net"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
)

// preparePodStatus keeps what an agent that does not know a field leaves out.
func preparePodStatus(p, old *corev1.Pod) {
	now, before := &p.Status, &old.Status
	dropInitContainerAnnotations(&p.ObjectMeta)
	set(&now.QOSClass, before.QOSClass)
	if now.ResourceClaimStatuses == nil {
		now.ResourceClaimStatuses = before.DeepCopy().ResourceClaimStatuses
	}
	if now.ExtendedResourceClaimStatus == nil {
		now.ExtendedResourceClaimStatus = before.ExtendedResourceClaimStatus.DeepCopy()
	}
	set(&now.ObservedGeneration, before.ObservedGeneration)
	seen := make(map[corev1.PodConditionType]int)
	for i := range now.Conditions {
		c := &now.Conditions[i]
		nth := seen[c.Type] // there may be several of a type
		seen[c.Type]++
		for _, b := range before.Conditions {
			if b.Type == c.Type {
				if nth == 0 {
					set(&c.ObservedGeneration, b.ObservedGeneration)
					break
				}
				nth--
			}
		}
	}
	// Kubernetes 1.37 does not serve the following fields by default.
	for _, name := range []string{"NodeAllocatableResourceClaimStatuses", "VolumeHealth"} {
		if f := reflect.ValueOf(now).Elem().FieldByName(name); f.IsValid() { // k8s.io/api v0.38 has neither.
			f.SetZero()
		}
	}
	for _, list := range [][]corev1.ContainerStatus{now.InitContainerStatuses, now.ContainerStatuses, now.EphemeralContainerStatuses} {
		for i := range list {
			for j := range list[i].VolumeMounts {
				list[i].VolumeMounts[j].VolumeStatus = nil
			}
		}
	}
}

func validatePodStatus(p, old *corev1.Pod) field.ErrorList {
	at, now, before := field.NewPath("status"), &p.Status, &old.Status
	errs := annotationChange(p, old, field.NewPath("metadata", "annotations"))
	errs = append(errs, validateOwnAnnotations(p, old)...)
	for i, c := range now.Conditions {
		here := at.Child("conditions").Index(i)
		if c.ObservedGeneration < 0 {
			errs = append(errs, field.Invalid(here.Child("observedGeneration"), c.ObservedGeneration, "must be a non-negative integer"))
		}
		if c.Type != corev1.PodScheduled && c.Type != corev1.PodReady && c.Type != corev1.PodInitialized {
			errs = append(errs, checkName(string(c.Type), here.Child("Type"), validation.IsQualifiedName)...)
		}
	}
	if p.Spec.NodeName != old.Spec.NodeName {
		errs = append(errs, field.Forbidden(at.Child("nodeName"), "may not be changed directly"))
	}
	if now.NominatedNodeName != before.NominatedNodeName && now.NominatedNodeName != "" {
		errs = append(errs, checkName(now.NominatedNodeName, at.Child("nominatedNodeName"), dnsSubdomain)...)
		if old.Spec.NodeName != "" {
			errs = append(errs, field.Forbidden(at.Child("nominatedNodeName"), "may not be set on pods that are already bound to a node"))
		}
	}
	if now.ObservedGeneration < 0 {
		errs = append(errs, field.Invalid(at.Child("observedGeneration"), now.ObservedGeneration, "must be a non-negative integer"))
	}
	errs = append(errs, immutable(now.QOSClass, before.QOSClass, at.Child("qosClass"))...)
	errs = append(errs, staysEnded(now.ContainerStatuses, before.ContainerStatuses, &old.Spec, old.Spec.Containers, at.Child("containerStatuses"))...)
	errs = append(errs, staysEnded(now.InitContainerStatuses, before.InitContainerStatuses, &old.Spec, old.Spec.InitContainers, at.Child("initContainerStatuses"))...)
	errs = append(errs, staysEnded(now.EphemeralContainerStatuses, before.EphemeralContainerStatuses, nil, nil, at.Child("ephemeralContainerStatuses"))...)
	errs = append(errs, validateClaimStatuses(p, at.Child("resourceClaimStatuses"))...)
	errs = append(errs, validateExtendedClaimStatus(p, at.Child("extendedResourceClaimStatus"))...)
	errs = append(errs, validateResourceHealth(p, at)...)
	errs = append(errs, validatePodIPs(p, old, at.Child("podIPs"))...)
	errs = append(errs, validateHostIPs(p, old, at.Child("hostIPs"))...)
	errs = append(errs, validateStatusUsers(now.ContainerStatuses, p.Spec.OS, at.Child("containerStatuses"))...)
	errs = append(errs, validateStatusUsers(now.InitContainerStatuses, p.Spec.OS, at.Child("initContainerStatuses"))...)
	return append(errs, validateStatusUsers(now.EphemeralContainerStatuses, p.Spec.OS, at.Child("ephemeralContainerStatuses"))...)
}

// staysEnded refuses that a container which has ended is reported as running again, unless it may be started again.
// spec is nil for ephemeral containers, which never are.
func staysEnded(now, before []corev1.ContainerStatus, spec *corev1.PodSpec, containers []corev1.Container, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	for i, b := range before {
		if b.State.Terminated == nil || spec != nil && mayRestart(b.Name, b.State.Terminated.ExitCode, spec, containers) {
			continue
		}
		for _, n := range now {
			if n.Name == b.Name && n.State.Terminated == nil {
				errs = append(errs, field.Forbidden(at.Index(i).Child("state"), "may not be transitioned to non-terminated state"))
				break
			}
		}
	}
	return errs
}

// mayRestart reports whether the named one of containers may run again after it exited with exitCode.
func mayRestart(name string, exitCode int32, s *corev1.PodSpec, containers []corev1.Container) bool {
	restartsAll := func(c corev1.Container) bool {
		return slices.ContainsFunc(c.RestartPolicyRules, func(r corev1.ContainerRestartRule) bool {
			return r.Action == corev1.ContainerRestartRuleActionRestartAllContainers
		})
	}
	if slices.ContainsFunc(s.InitContainers, restartsAll) || slices.ContainsFunc(s.Containers, restartsAll) {
		return true
	}
	i := slices.IndexFunc(containers, func(c corev1.Container) bool { return c.Name == name })
	if i < 0 {
		return false
	}
	for _, r := range containers[i].RestartPolicyRules {
		if e := r.ExitCodes; e != nil && slices.Contains(e.Values, exitCode) == (e.Operator == corev1.ContainerRestartRuleOnExitCodesOpIn) {
			return true
		}
	}
	policy := cmp.Or(deref(containers[i].RestartPolicy), corev1.ContainerRestartPolicy(s.RestartPolicy))
	return policy == corev1.ContainerRestartPolicyAlways || policy == corev1.ContainerRestartPolicyOnFailure && exitCode != 0
}

func validateClaimStatuses(p *corev1.Pod, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	known, names := make(map[string]bool), make(seen[string])
	for _, c := range p.Spec.ResourceClaims {
		known[c.Name] = true
	}
	for i, s := range p.Status.ResourceClaimStatuses {
		here := at.Index(i)
		if !known[s.Name] {
			errs = append(errs, field.Invalid(here.Child("name"), s.Name, "must match the name of an entry in `spec.resourceClaims`"))
		}
		errs = append(errs, names.add(s.Name, here.Child("name"))...)
		if s.ResourceClaimName != nil {
			errs = append(errs, checkName(*s.ResourceClaimName, here.Child("resourceClaimName"), dnsSubdomain)...)
		}
	}
	return errs
}

func validatePodIPs(p, old *corev1.Pod, at *field.Path) field.ErrorList {
	var before, now []string
	for _, ip := range old.Status.PodIPs {
		before = append(before, ip.IP)
	}
	var errs field.ErrorList
	for i, ip := range p.Status.PodIPs {
		now = append(now, ip.IP)
		errs = append(errs, oldIP(ip.IP, at.Index(i), before...)...)
	}
	errs = append(errs, validateFamilies(now, p.Status.PodIPs, at)...)
	switch ip := p.Status.PodIP; {
	case (ip == "") != (len(now) == 0):
		errs = append(errs, field.Invalid(at, gonames.Of(p.Status.PodIPs), "podIP and podIPs must either both be set or both be unset"))
	case ip != "" && ip != now[0]:
		errs = append(errs, field.Invalid(at.Index(0).Child("ip"), now[0], "must be equal to `podIP`"))
	}
	return errs
}

func validateHostIPs(p, old *corev1.Pod, at *field.Path) field.ErrorList {
	var before, now []string
	for _, ip := range old.Status.HostIPs {
		before = append(before, ip.IP)
	}
	var errs field.ErrorList
	if list := p.Status.HostIPs; len(list) > 0 && list[0].IP != p.Status.HostIP {
		errs = append(errs, field.Invalid(at.Index(0).Child("ip"), list[0].IP, "must be equal to `hostIP`"))
	}
	for i, ip := range p.Status.HostIPs {
		now = append(now, ip.IP)
		errs = append(errs, oldIP(ip.IP, at.Index(i), before...)...)
	}
	return append(errs, validateFamilies(now, p.Status.HostIPs, at)...)
}

// validateFamilies allows one address of each IP family. value is the list as errors show it.
func validateFamilies(ips []string, value any, at *field.Path) field.ErrorList {
	errs := unknownFamily(ips, at)
	if len(errs) > 0 || !oneOfEachFamily(ips) {
		errs = append(errs, field.Invalid(at, gonames.Of(value), "may specify no more than one IP for each IP family"))
	}
	return errs
}

// unknownFamily reports a list of addresses that cannot be checked for dual stack.
func unknownFamily(ips []string, at *field.Path) field.ErrorList {
	if _, err := netutils.IsDualStackIPStrings(ips); err != nil && len(ips) > 1 {
		return field.ErrorList{field.InternalError(at, fmt.Errorf("failed to check for dual stack with error:%w", err))}
	}
	return nil
}

// oneOfEachFamily reports whether addresses, or ranges of them, are at most one of IPv4 and one of IPv6.
func oneOfEachFamily(list []string) bool {
	if len(list) != 2 {
		return len(list) < 2
	}
	ips, _ := netutils.IsDualStackIPStrings(list) // false if one does not parse
	ranges, _ := netutils.IsDualStackCIDRStrings(list)
	return ips || ranges
}

func validateStatusUsers(list []corev1.ContainerStatus, os *corev1.PodOS, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	for i, c := range list {
		if c.User == nil || c.User.Linux == nil {
			continue
		}
		here, u := at.Index(i).Child("user", "linux"), c.User.Linux
		if os != nil && os.Name == corev1.Windows {
			errs = append(errs, field.Forbidden(here, "cannot be set for a windows pod"))
			continue
		}
		if u.UID < 0 || u.UID > math.MaxUint32 {
			errs = append(errs, field.Invalid(here.Child("uid"), u.UID, fmt.Sprintf("must be between 0 and %d, inclusive", int64(math.MaxUint32))))
		}
		errs = append(errs, number64(u.GID, here.Child("gid"), validation.IsValidGroupID)...)
		for j, g := range u.SupplementalGroups {
			errs = append(errs, number64(g, here.Child("supplementalGroups").Index(j), validation.IsValidGroupID)...)
		}
	}
	return errs
}
