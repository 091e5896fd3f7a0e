package builtin

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// familyOf is the IP family of an address; of none it is IPv4.
func familyOf(text string) corev1.IPFamily {
	if ip, err := netip.ParseAddr(text); err == nil && ip.Is6() {
		return corev1.IPv6Protocol
	}
	return corev1.IPv4Protocol
}

// headless says whether a service has no address on purpose.
func headless(s *corev1.ServiceSpec) bool {
	return len(s.ClusterIPs) == 1 && s.ClusterIPs[0] == corev1.ClusterIPNone
}

// settleFamilies defaults and checks a Service's IP families; old is nil for a new Service. own holds the cluster's families, the primary
// one first. A headless Service without a selector may have both in any cluster, since its endpoints are unknown. Source: KEP 563.
func settleFamilies(svc, old *corev1.Service, own ...corev1.IPFamily) field.ErrorList {
	s, at := &svc.Spec, field.NewPath("spec")
	if s.ClusterIP != "" && len(s.ClusterIPs) == 0 { // as a client writes that does not know of the list
		s.ClusterIPs = []string{s.ClusterIP}
	}
	if !needsClusterIP(s) || old != nil && keepsFamilies(s, &old.Spec) {
		return nil
	}
	free := s.ClusterIP == corev1.ClusterIPNone && len(s.Selector) == 0
	if s.IPFamilyPolicy == nil {
		policy := corev1.IPFamilyPolicySingleStack
		if old != nil && old.Spec.IPFamilyPolicy != nil {
			policy = *old.Spec.IPFamilyPolicy
		} else if free {
			policy = corev1.IPFamilyPolicyRequireDualStack
		}
		s.IPFamilyPolicy = &policy
	}
	if errs := validateClusterIPs(svc, old); len(errs) > 0 {
		return errs
	}
	errs := fitFamilies(s, old, own, at)
	if len(errs) > 0 {
		return errs
	}
	if !free {
		if *s.IPFamilyPolicy == corev1.IPFamilyPolicyRequireDualStack && len(own) < 2 {
			errs = append(errs, field.Invalid(at.Child("ipFamilyPolicy"), *s.IPFamilyPolicy, "this cluster is not configured for dual-stack services"))
		}
		for i, f := range s.IPFamilies {
			if !slices.Contains(own, f) {
				errs = append(errs, field.Invalid(at.Child("ipFamilies").Index(i), f, "not configured on this cluster"))
			}
		}
		if len(errs) > 0 {
			return errs
		}
	}
	if len(s.IPFamilies) == 0 {
		s.IPFamilies = []corev1.IPFamily{own[0]}
	}
	if len(s.IPFamilies) == 1 && *s.IPFamilyPolicy != corev1.IPFamilyPolicySingleStack && (free || len(own) == 2) {
		other := corev1.IPv4Protocol
		if s.IPFamilies[0] == corev1.IPv4Protocol {
			other = corev1.IPv6Protocol
		}
		s.IPFamilies = []corev1.IPFamily{s.IPFamilies[0], other}
	}
	return nil
}

// keepsFamilies reports whether an update leaves a Service's families and cluster IPs alone. They then stay valid after the cluster has
// lost a family, and a PreferDualStack Service does not gain a cluster IP by surprise after the cluster has gained one.
func keepsFamilies(now, before *corev1.ServiceSpec) bool {
	return now.Type == before.Type && now.IPFamilyPolicy != nil && same(now.IPFamilyPolicy, before.IPFamilyPolicy) &&
		len(now.IPFamilies) > 0 && slices.Equal(now.IPFamilies, before.IPFamilies) &&
		now.ClusterIP == before.ClusterIP && slices.Equal(now.ClusterIPs, before.ClusterIPs) &&
		(!headless(now) || *now.IPFamilyPolicy == corev1.IPFamilyPolicyPreferDualStack)
}

// fitFamilies makes addresses and families agree with the policy, and each other, where it is clear what is meant.
func fitFamilies(s *corev1.ServiceSpec, old *corev1.Service, own []corev1.IPFamily, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	policy := func(wrong bool, why string) {
		if wrong {
			errs = append(errs, field.Invalid(at.Child("ipFamilyPolicy"), *s.IPFamilyPolicy, why))
		}
	}
	single := *s.IPFamilyPolicy == corev1.IPFamilyPolicySingleStack
	if old != nil && single {
		if len(s.ClusterIPs) > 1 && slices.Equal(s.ClusterIPs, old.Spec.ClusterIPs) {
			s.ClusterIPs = s.ClusterIPs[:1]
		}
		if len(s.IPFamilies) > 1 && slices.Equal(s.IPFamilies, old.Spec.IPFamilies) {
			s.IPFamilies = s.IPFamilies[:1]
		}
	} else if old != nil {
		fewer := func(now, before int) bool { return now > 0 && now < before }
		policy(fewer(len(s.ClusterIPs), len(old.Spec.ClusterIPs)), "must be 'SingleStack' to release the secondary cluster IP")
		policy(fewer(len(s.IPFamilies), len(old.Spec.IPFamilies)), "must be 'SingleStack' to release the secondary IP family")
	}
	policy(single && len(s.ClusterIPs) == 2, "must be 'RequireDualStack' or 'PreferDualStack' when multiple cluster IPs are specified")
	policy(single && len(s.IPFamilies) == 2, "must be 'RequireDualStack' or 'PreferDualStack' when multiple IP families are specified")
	for i, ip := range s.ClusterIPs {
		switch f := familyOf(ip); {
		case ip == corev1.ClusterIPNone || i < len(s.IPFamilies):
		case !slices.Contains(own, f):
			errs = append(errs, field.Invalid(at.Child("clusterIPs").Index(i), s.ClusterIPs, string(f)+" is not configured on this cluster"))
		default:
			s.IPFamilies = append(s.IPFamilies, f)
		}
	}
	return errs
}
