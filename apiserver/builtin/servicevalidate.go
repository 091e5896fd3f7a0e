package builtin

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	netutils "k8s.io/utils/net"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
)

// maxAffinity is the longest that a client may stay with one endpoint, in seconds. Source: k8s.io/api, core/v1.
const maxAffinity = 86400

func validateService(svc, old *corev1.Service) field.ErrorList {
	spec, s := field.NewPath("spec"), &svc.Spec
	var errs field.ErrorList
	if old != nil {
		errs = validateServiceUpdate(s, &old.Spec, spec)
	}
	hints, hinted := svc.Annotations[corev1.DeprecatedAnnotationTopologyAwareHints]
	if mode, ok := svc.Annotations[corev1.AnnotationTopologyMode]; ok && hinted && mode != hints {
		errs = append(errs, field.Invalid(field.NewPath("metadata", "annotations").Key(corev1.AnnotationTopologyMode), mode,
			fmt.Sprintf("must match annotations[%s] when both are specified", corev1.DeprecatedAnnotationTopologyAwareHints)))
	}
	if len(s.Ports) == 0 && !headless(s) && s.Type != corev1.ServiceTypeExternalName {
		errs = append(errs, field.Required(spec.Child("ports"), ""))
	}
	switch s.Type {
	case corev1.ServiceTypeNodePort, corev1.ServiceTypeLoadBalancer:
		if headless(s) {
			errs = append(errs, field.Invalid(spec.Child("clusterIPs").Index(0), s.ClusterIPs[0], "may not be set to 'None' for "+string(s.Type)+" services"))
		}
	case corev1.ServiceTypeExternalName:
		errs = append(errs, refuse([]option{{"clusterIPs", len(s.ClusterIPs) > 0}, {"ipFamilies", len(s.IPFamilies) > 0}, {"ipFamilyPolicy", s.IPFamilyPolicy != nil}},
			"may not be set for ExternalName services", spec)...)
		errs = append(errs, needName(strings.TrimSuffix(s.ExternalName, "."), spec.Child("externalName"), dnsSubdomain)...)
	}
	errs = append(errs, validateServicePorts(s.Ports, spec.Child("ports"))...)
	errs = append(errs, metav1validation.ValidateLabels(s.Selector, spec.Child("selector"))...)
	errs = append(errs, oneOf(s.SessionAffinity, spec.Child("sessionAffinity"), corev1.ServiceAffinityClientIP, corev1.ServiceAffinityNone)...)
	if c := s.SessionAffinityConfig; c != nil && c.ClientIP != nil && s.SessionAffinity == corev1.ServiceAffinityClientIP {
		if n := deref(c.ClientIP.TimeoutSeconds); n <= 0 || n > maxAffinity {
			errs = append(errs, field.Invalid(spec.Child("sessionAffinityConfig", "clientIP", "timeoutSeconds"), n, fmt.Sprintf("must be greater than 0 and less than %d", maxAffinity)))
		}
	}
	errs = append(errs, validateClusterIPs(svc, old)...)
	var known []string
	if old != nil {
		known = old.Spec.ExternalIPs
	}
	for i, ip := range s.ExternalIPs {
		at := spec.Child("externalIPs").Index(i)
		bad := oldIP(ip, at, known...)
		if len(bad) == 0 {
			bad = validateEndpointIP(ip, at, Options{})
		}
		errs = append(errs, bad...)
	}
	errs = append(errs, oneOf(s.Type, spec.Child("type"), corev1.ServiceTypeClusterIP, corev1.ServiceTypeExternalName, corev1.ServiceTypeLoadBalancer, corev1.ServiceTypeNodePort)...)
	errs = append(errs, validateNodePorts(s, spec.Child("ports"))...)
	errs = append(errs, validateSourceRanges(svc, old)...)
	balances := s.Type == corev1.ServiceTypeLoadBalancer
	if s.AllocateLoadBalancerNodePorts != nil && !balances {
		errs = append(errs, field.Forbidden(spec.Child("allocateLoadBalancerNodePorts"), "may only be used when `type` is 'LoadBalancer'"))
	}
	if class := s.LoadBalancerClass; class != nil && balances {
		errs = append(errs, checkName(*class, spec.Child("loadBalancerClass"), validation.IsQualifiedName)...)
	} else if class != nil {
		errs = append(errs, field.Forbidden(spec.Child("loadBalancerClass"), "may only be used when `type` is 'LoadBalancer'"))
	}
	return append(errs, validateTraffic(s, spec)...)
}

func validateServicePorts(ports []corev1.ServicePort, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	names := make(seen[string], len(ports))
	for i, p := range ports {
		here := at.Index(i)
		if p.Name == "" && len(ports) > 1 {
			errs = append(errs, field.Required(here.Child("name"), ""))
		}
		if p.Name != "" {
			errs = append(errs, checkName(p.Name, here.Child("name"), dnsLabel)...)
			errs = append(errs, names.add(p.Name, here.Child("name"))...)
		}
		errs = append(errs, portNumber(p.Port, here.Child("port"))...)
		errs = append(errs, protocol(p.Protocol, here.Child("protocol"))...)
		errs = append(errs, targetPort(p.TargetPort, here.Child("targetPort"))...)
		if p.AppProtocol != nil {
			errs = append(errs, checkName(*p.AppProtocol, here.Child("appProtocol"), validation.IsQualifiedName)...)
		}
	}
	return errs
}

// validateNodePorts checks which ports are there at all, and that none is there twice.
func validateNodePorts(s *corev1.ServiceSpec, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	type key struct {
		protocol corev1.Protocol
		port     int32
	}
	onNodes, ports := make(map[key]bool), make(map[key]bool, len(s.Ports))
	for i, p := range s.Ports {
		if p.NodePort != 0 && s.Type == corev1.ServiceTypeClusterIP {
			errs = append(errs, field.Forbidden(at.Index(i).Child("nodePort"), "may not be used when `type` is 'ClusterIP'"))
		}
	}
	for i, p := range s.Ports {
		if p.NodePort != 0 && onNodes[key{p.Protocol, p.NodePort}] {
			errs = append(errs, field.Duplicate(at.Index(i).Child("nodePort"), p.NodePort))
		}
		onNodes[key{p.Protocol, p.NodePort}] = true
	}
	for i, p := range s.Ports {
		if ports[key{p.Protocol, p.Port}] {
			errs = append(errs, field.Duplicate(at.Index(i), gonames.Of(corev1.ServicePort{Protocol: p.Protocol, Port: p.Port})))
		}
		ports[key{p.Protocol, p.Port}] = true
	}
	return errs
}

// validateClusterIPs checks the addresses with what belongs to them.
func validateClusterIPs(svc, old *corev1.Service) field.ErrorList {
	s, spec := &svc.Spec, field.NewPath("spec")
	if s.Type == corev1.ServiceTypeExternalName {
		return nil
	}
	var errs field.ErrorList
	at := spec.Child("clusterIPs")
	switch {
	case s.ClusterIP == "" && len(s.ClusterIPs) > 0:
		errs = append(errs, field.Invalid(at, s.ClusterIPs, "must be empty when `clusterIP` is not specified"))
	case s.ClusterIP != "" && len(s.ClusterIPs) == 0:
		errs = append(errs, field.Required(at, ""))
	case s.ClusterIP != "" && s.ClusterIPs[0] != s.ClusterIP:
		errs = append(errs, field.Invalid(at, s.ClusterIPs, "first value must match `clusterIP`"))
	}
	families := make(seen[corev1.IPFamily], 2)
	for i, f := range s.IPFamilies {
		errs = append(errs, supported(f, spec.Child("ipFamilies").Index(i), corev1.IPv4Protocol, corev1.IPv6Protocol)...)
		errs = append(errs, families.add(f, spec.Child("ipFamilies").Index(i))...)
	}
	if s.IPFamilyPolicy != nil {
		errs = append(errs, supported(*s.IPFamilyPolicy, spec.Child("ipFamilyPolicy"), corev1.IPFamilyPolicyPreferDualStack, corev1.IPFamilyPolicyRequireDualStack, corev1.IPFamilyPolicySingleStack)...)
	}
	var known []string
	if old != nil {
		known = old.Spec.ClusterIPs
	}
	bad := false
	for i, ip := range s.ClusterIPs {
		var wrong field.ErrorList
		if i > 0 || ip != corev1.ClusterIPNone {
			wrong = oldIP(ip, at.Index(i), known...)
		} else if len(s.ClusterIPs) > 1 {
			wrong = field.ErrorList{field.Invalid(at, s.ClusterIPs, "'None' must be the first and only value")}
		}
		bad = bad || len(wrong) > 0
		errs = append(errs, wrong...)
	}
	if len(s.ClusterIPs) > 2 {
		errs = append(errs, field.Invalid(at, s.ClusterIPs, "may only hold up to 2 values"))
	}
	if bad || headless(s) {
		return errs
	}
	errs = append(errs, unknownFamily(s.ClusterIPs, field.NewPath("spec", "clusterIPs"))...)
	if both, _ := netutils.IsDualStackIPStrings(s.ClusterIPs); !both && len(s.ClusterIPs) > 1 {
		errs = append(errs, field.Invalid(at, s.ClusterIPs, "may specify no more than one IP for each IP family"))
	}
	for i, ip := range s.ClusterIPs {
		if i < len(s.IPFamilies) && slices.Contains([]corev1.IPFamily{corev1.IPv4Protocol, corev1.IPv6Protocol}, s.IPFamilies[i]) && s.IPFamilies[i] != familyOf(ip) {
			errs = append(errs, field.Invalid(at.Index(i), ip, fmt.Sprintf("expected an %s value as indicated by `ipFamilies[%d]`", s.IPFamilies[i], i)))
		}
	}
	return errs
}

// validateSourceRanges checks who may reach a load balancer, which an annotation said before there was a field.
func validateSourceRanges(svc, old *corev1.Service) field.ErrorList {
	var errs field.ErrorList
	s, at := &svc.Spec, field.NewPath("spec", "LoadBalancerSourceRanges")
	annotation, annotated := svc.Annotations[corev1.AnnotationLoadBalancerSourceRangesKey]
	if len(s.LoadBalancerSourceRanges) == 0 {
		if !annotated {
			return nil
		}
		at = field.NewPath("metadata", "annotations").Key(corev1.AnnotationLoadBalancerSourceRangesKey)
	}
	if s.Type != corev1.ServiceTypeLoadBalancer {
		errs = append(errs, field.Forbidden(at, "may only be used when `type` is 'LoadBalancer'"))
	}
	if len(s.LoadBalancerSourceRanges) > 0 {
		var known []string
		if old != nil {
			for _, r := range old.Spec.LoadBalancerSourceRanges {
				known = append(known, strings.TrimSpace(r))
			}
		}
		for i, r := range s.LoadBalancerSourceRanges {
			errs = append(errs, oldCIDR(strings.TrimSpace(r), at.Index(i), known...)...)
		}
		return errs
	}
	if old != nil && old.Annotations[corev1.AnnotationLoadBalancerSourceRangesKey] == annotation || strings.TrimSpace(annotation) == "" {
		return errs
	}
	for r := range strings.SplitSeq(annotation, ",") {
		errs = append(errs, oldCIDR(strings.TrimSpace(r), at)...)
	}
	return errs
}

func validateTraffic(s *corev1.ServiceSpec, spec *field.Path) field.ErrorList {
	var errs field.ErrorList
	if reachableFromOutside(s) {
		errs = append(errs, oneOf(s.ExternalTrafficPolicy, spec.Child("externalTrafficPolicy"), corev1.ServiceExternalTrafficPolicyCluster, corev1.ServiceExternalTrafficPolicyLocal)...)
	} else if s.ExternalTrafficPolicy != "" {
		errs = append(errs, field.Invalid(spec.Child("externalTrafficPolicy"), s.ExternalTrafficPolicy, "may only be set for externally-accessible services"))
	}
	switch at, n := spec.Child("healthCheckNodePort"), s.HealthCheckNodePort; {
	case wantsHealthPort(s) && n != 0:
		errs = append(errs, portNumber(n, at)...)
	case n != 0:
		errs = append(errs, field.Invalid(at, n, "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"))
	}
	if p := s.InternalTrafficPolicy; p != nil {
		errs = append(errs, supported(*p, spec.Child("internalTrafficPolicy"), corev1.ServiceInternalTrafficPolicyCluster, corev1.ServiceInternalTrafficPolicyLocal)...)
	}
	if d := s.TrafficDistribution; d != nil {
		errs = append(errs, supported(*d, spec.Child("trafficDistribution"), corev1.ServiceTrafficDistributionPreferClose, corev1.ServiceTrafficDistributionPreferSameZone, corev1.ServiceTrafficDistributionPreferSameNode)...)
	}
	return errs
}

// validateServiceUpdate keeps a service's address: clients hold on to it. It may be given up with the type.
func validateServiceUpdate(now, before *corev1.ServiceSpec, spec *field.Path) field.ErrorList {
	var errs field.ErrorList
	const changed = "may not change once set"
	addressed := needsClusterIP(now) && needsClusterIP(before) && !(headless(now) && headless(before))
	if a, b := now.ClusterIPs, before.ClusterIPs; addressed {
		at := spec.Child("clusterIPs")
		for i := range min(len(a), len(b)) {
			if (i == 0 || len(a) == len(b)) && a[i] != b[i] {
				errs = append(errs, field.Invalid(at.Index(i), a, changed))
			}
		}
		if len(b) > len(a) && len(a) == 0 {
			errs = append(errs, field.Invalid(at.Index(0), a, "primary clusterIP can not be unset"))
		}
	}
	if a, b := now.IPFamilies, before.IPFamilies; addressed && !headless(now) && !headless(before) {
		var value any = a
		if len(a) != len(b) {
			value = now.ClusterIPs // as kube-apiserver reports it
		}
		for i := range min(len(a), len(b)) {
			if (i == 0 || len(a) == len(b)) && a[i] != b[i] {
				errs = append(errs, field.Invalid(spec.Child("ipFamilies").Index(0), value, changed))
			}
		}
	}
	if now.Type == corev1.ServiceTypeLoadBalancer && before.Type == corev1.ServiceTypeLoadBalancer && !same(now.LoadBalancerClass, before.LoadBalancerClass) {
		errs = append(errs, field.Invalid(spec.Child("loadBalancerClass"), now.LoadBalancerClass, changed))
	}
	if wantsHealthPort(now) && wantsHealthPort(before) && now.HealthCheckNodePort != before.HealthCheckNodePort {
		errs = append(errs, field.Forbidden(spec.Child("healthCheckNodePort"), "field is immutable"))
	}
	return errs
}

func validateServiceStatus(svc, old *corev1.Service) field.ErrorList {
	at := field.NewPath("status", "loadBalancer", "ingress")
	if svc.Spec.Type != corev1.ServiceTypeLoadBalancer && len(svc.Status.LoadBalancer.Ingress) > 0 {
		return field.ErrorList{field.Forbidden(at, "may only be used when `spec.type` is 'LoadBalancer'")}
	}
	var errs field.ErrorList
	var known []string
	for _, in := range old.Status.LoadBalancer.Ingress {
		known = append(known, in.IP)
	}
	for i, in := range svc.Status.LoadBalancer.Ingress {
		here, mode := at.Index(i), at.Index(i).Child("ipMode")
		if in.IP != "" {
			errs = append(errs, oldIP(in.IP, here.Child("ip"), known...)...)
		}
		switch {
		case in.IPMode == nil && in.IP != "":
			errs = append(errs, field.Required(mode, "must be specified when `ip` is set"))
		case in.IPMode != nil && in.IP == "":
			errs = append(errs, field.Forbidden(mode, "may not be specified when `ip` is not set"))
		case in.IPMode != nil:
			errs = append(errs, supported(*in.IPMode, mode, corev1.LoadBalancerIPModeProxy, corev1.LoadBalancerIPModeVIP)...)
		}
		errs = append(errs, balancerName(in.Hostname, here.Child("hostname"))...)
	}
	return errs
}

// balancerName checks the name of a load balancer, which may be left out.
func balancerName(name string, at *field.Path) field.ErrorList {
	errs := mayName(name, at, dnsSubdomain)
	if isAddress(name) {
		errs = append(errs, field.Invalid(at, name, "must be a DNS name, not an IP address"))
	}
	return errs
}

func serviceWarnings(svc, _ *corev1.Service) []string {
	s, spec := &svc.Spec, field.NewPath("spec")
	var out []string
	warn := func(yes bool, text string) {
		if yes {
			out = append(out, text)
		}
	}
	ips := func(list []string, at *field.Path) {
		for i, ip := range list {
			out = append(out, validation.GetWarningsForIP(at.Index(i), ip)...)
		}
	}
	_, hinted := svc.Annotations[corev1.DeprecatedAnnotationTopologyAwareHints]
	warn(hinted, fmt.Sprintf("annotation %s is deprecated, please use %s instead", corev1.DeprecatedAnnotationTopologyAwareHints, corev1.AnnotationTopologyMode))
	without, external := s.Type == corev1.ServiceTypeClusterIP && s.ClusterIP == corev1.ClusterIPNone, s.Type == corev1.ServiceTypeExternalName
	if s.ClusterIP != "" && !without {
		ips(s.ClusterIPs, spec.Child("clusterIPs"))
	}
	warn(without && s.LoadBalancerIP != "", "spec.loadBalancerIP is ignored for headless services")
	warn(without && len(s.ExternalIPs) > 0, "spec.externalIPs is ignored for headless services")
	warn(without && s.SessionAffinity != corev1.ServiceAffinityNone, "spec.SessionAffinity is ignored for headless services")
	ips(s.ExternalIPs, spec.Child("externalIPs"))
	warn(len(s.ExternalIPs) > 0 && !without && !external, "spec.externalIPs is deprecated and may no longer be implemented in some clusters")
	if s.LoadBalancerIP != "" {
		out = append(out, validation.GetWarningsForIP(spec.Child("loadBalancerIP"), s.LoadBalancerIP)...)
	}
	for i, r := range s.LoadBalancerSourceRanges {
		out = append(out, validation.GetWarningsForCIDR(spec.Child("loadBalancerSourceRanges").Index(i), r)...)
	}
	warn(external && len(s.ExternalIPs) > 0, `spec.externalIPs is ignored when spec.type is "ExternalName"`)
	warn(!external && s.ExternalName != "", `spec.externalName is ignored when spec.type is not "ExternalName"`)
	warn(deref(s.TrafficDistribution) == corev1.ServiceTrafficDistributionPreferClose, `spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone"`)
	return out
}
