package builtin

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/internal/kubernetes/podresources"
)

// validatePodSpec checks what a pod and a pod template have in common. meta is the pod's, nil for a template.
func validatePodSpec(s *corev1.PodSpec, meta *metav1.ObjectMeta, at *field.Path) field.ErrorList {
	scope := &podScope{spec: s, meta: meta, hostUsers: s.HostUsers == nil || *s.HostUsers}
	name := ""
	if meta != nil {
		name = meta.Name
	}
	errs := scope.checkVolumes(s.Volumes, name, at.Child("volumes"))
	errs = append(errs, scope.resourceClaims(at.Child("resourceClaims"))...)
	errs = append(errs, scope.containers(at.Child("containers"))...)
	errs = append(errs, scope.initContainers(at.Child("initContainers"))...)
	errs = append(errs, scope.ephemeralContainers(at.Child("ephemeralContainers"))...)
	errs = append(errs, scope.podResources(at)...)
	errs = append(errs, scope.hostNetworkPorts(at.Child("containers"))...)
	errs = append(errs, oneOf(s.RestartPolicy, at.Child("restartPolicy"), corev1.RestartPolicyAlways, corev1.RestartPolicyOnFailure, corev1.RestartPolicyNever)...)
	errs = append(errs, oneOf(s.DNSPolicy, at.Child("dnsPolicy"), corev1.DNSClusterFirstWithHostNet, corev1.DNSClusterFirst, corev1.DNSDefault, corev1.DNSNone)...)
	errs = append(errs, metav1validation.ValidateLabels(s.NodeSelector, at.Child("nodeSelector"))...)
	errs = append(errs, validatePodSecurity(s, at.Child("securityContext"))...)
	if deref(s.ShareProcessNamespace) && s.HostPID {
		errs = append(errs, field.Invalid(at.Child("shareProcessNamespace"), true, "ShareProcessNamespace and HostPID cannot both be enabled"))
	}
	errs = append(errs, validateAffinity(s.Affinity, at.Child("affinity"))...)
	errs = append(errs, validateDNS(s, at.Child("dnsConfig"))...)
	for i, g := range s.ReadinessGates {
		errs = append(errs, checkName(string(g.ConditionType), at.Child("readinessGates").Index(i).Child("conditionType"), validation.IsQualifiedName)...)
	}
	gates := make(seen[string], len(s.SchedulingGates))
	for i, g := range s.SchedulingGates {
		here := at.Child("schedulingGates").Index(i)
		errs = append(errs, checkName(g.Name, here, validation.IsQualifiedName)...)
		errs = append(errs, gates.add(g.Name, here)...)
	}
	if g := s.SchedulingGroup; g != nil && g.PodGroupName == nil {
		errs = append(errs, field.Invalid(at.Child("schedulingGroup", "podGroupName"), g.PodGroupName, "must specify one of: `podGroupName`"))
	} else if g != nil {
		errs = append(errs, checkName(*g.PodGroupName, at.Child("schedulingGroup", "podGroupName"), dnsSubdomain)...)
	}
	errs = append(errs, validateSpread(s.TopologySpreadConstraints, at.Child("topologySpreadConstraints"))...)
	errs = append(errs, validateHostProcess(s, at)...)
	errs = append(errs, validateHostUsers(s, at)...)
	errs = append(errs, validateHostName(s, at.Child("hostnameOverride"))...)
	errs = append(errs, mayName(s.ServiceAccountName, at.Child("serviceAccountName"), dnsSubdomain)...)
	errs = append(errs, mayName(s.NodeName, at.Child("nodeName"), dnsSubdomain)...)
	errs = append(errs, activeDeadline(s.ActiveDeadlineSeconds, 1, at.Child("activeDeadlineSeconds"))...)
	errs = append(errs, mayName(s.Hostname, at.Child("hostname"), dnsLabel)...)
	errs = append(errs, mayName(s.Subdomain, at.Child("subdomain"), dnsLabel)...)
	errs = append(errs, validateTolerations(s.Tolerations, at.Child("tolerations"))...)
	for i, a := range s.HostAliases {
		here := at.Child("hostAliases").Index(i)
		errs = append(errs, oldIP(a.IP, here.Child("ip"))...)
		for j, name := range a.Hostnames {
			errs = append(errs, checkName(name, here.Child("hostnames").Index(j), dnsSubdomain)...)
		}
	}
	errs = append(errs, mayName(s.PriorityClassName, at.Child("priorityClassName"), dnsSubdomain)...)
	if s.RuntimeClassName != nil {
		errs = append(errs, checkName(*s.RuntimeClassName, at.Child("runtimeClassName"), dnsSubdomain)...)
	}
	if s.PreemptionPolicy != nil {
		errs = append(errs, oneOf(*s.PreemptionPolicy, at.Child("preemptionPolicy"), corev1.PreemptLowerPriority, corev1.PreemptNever)...)
	}
	if s.Overhead != nil {
		errs = append(errs, validateResources(&corev1.ResourceRequirements{Limits: s.Overhead}, containerResource, nil, at.Child("overhead"))...)
	}
	errs = append(errs, validateOS(s, at)...)
	return append(errs, scope.fileReferences(at)...)
}

// podResources checks what all containers of a pod may use together.
func (s *podScope) podResources(at *field.Path) field.ErrorList {
	r, here := s.spec.Resources, at.Child("resources")
	if r == nil {
		return nil
	}
	if s.spec.OS != nil && s.spec.OS.Name == corev1.Windows {
		return field.ErrorList{field.Forbidden(here, "may not be set for a windows pod")}
	}
	var errs field.ErrorList
	if r.Claims != nil {
		errs = append(errs, field.Forbidden(here.Child("claims"), "claims may not be set for Resources at pod-level"))
	}
	errs = append(errs, validateResources(r, podResource, s.claims, here)...)
	for name, q := range sorted(podresources.Containers(s.spec, podresources.Requested)) {
		if all, ok := r.Requests[name]; ok && q.Cmp(all) > 0 {
			errs = append(errs, field.Invalid(here.Child("requests").Key(string(name)), all.String(), fmt.Sprintf("must be greater than or equal to aggregate container requests of %s", q.String())))
		}
	}
	for name, q := range sorted(podresources.Containers(s.spec, podresources.Limited)) {
		if all, ok := r.Limits[name]; ok && hugePages(name) && q.Cmp(all) > 0 {
			errs = append(errs, field.Invalid(here.Child("limits").Key(string(name)), all.String(), fmt.Sprintf("must be greater than or equal to aggregate container limits of %s", q.String())))
		}
	}
	for i := range s.spec.Containers {
		for name, q := range sorted(s.spec.Containers[i].Resources.Limits) {
			if all, ok := r.Limits[name]; ok && q.Cmp(all) > 0 {
				errs = append(errs, field.Invalid(here.Child("containers").Index(i).Key(string(name)).Child("limits"), q.String(), fmt.Sprintf("must be less than or equal to pod limits of %s", all.String())))
			}
		}
	}
	return errs
}

// hostNetworkPorts checks that ports are the host's where the network is. In templates they may be left out.
func (s *podScope) hostNetworkPorts(at *field.Path) field.ErrorList {
	if !s.spec.HostNetwork {
		return nil
	}
	var errs field.ErrorList
	for i := range s.spec.Containers {
		for j, p := range s.spec.Containers[i].Ports {
			if (s.meta != nil || p.HostPort != 0) && p.HostPort != p.ContainerPort {
				errs = append(errs, field.Invalid(at.Index(i).Child("ports").Index(j).Child("hostPort"), p.HostPort, "must match `containerPort` when `hostNetwork` is true"))
			}
		}
	}
	return errs
}

func validateHostUsers(s *corev1.PodSpec, at *field.Path) field.ErrorList {
	if s.HostUsers == nil || *s.HostUsers {
		return nil
	}
	const why = "when `hostUsers` is false"
	var errs field.ErrorList
	for _, shared := range []struct {
		name  string
		given bool
	}{{"hostNetwork", s.HostNetwork}, {"HostPID", s.HostPID}, {"HostIPC", s.HostIPC}} {
		if shared.given {
			errs = append(errs, field.Forbidden(at.Child(shared.name), why))
		}
	}
	visitContainers(s, at, func(c *corev1.Container, at *field.Path) {
		if len(c.VolumeDevices) > 0 {
			errs = append(errs, field.Forbidden(at.Child("volumeDevices"), why))
		}
	})
	return errs
}

func validateHostName(s *corev1.PodSpec, at *field.Path) field.ErrorList {
	if s.HostnameOverride == nil {
		return nil
	}
	var errs field.ErrorList
	if deref(s.SetHostnameAsFQDN) {
		errs = append(errs, field.Forbidden(at, "may not be specified when setHostnameAsFQDN is true"))
	}
	if s.HostNetwork {
		errs = append(errs, field.Forbidden(at, "may not be specified when hostNetwork is true"))
	}
	const longest = 64 // HOST_NAME_MAX of Linux
	if len(*s.HostnameOverride) > longest {
		errs = append(errs, field.TooLong(at, "", longest))
	}
	return append(errs, checkName(*s.HostnameOverride, at, dnsSubdomain)...)
}

// How much a pod may add to its resolver configuration. Source: Kubernetes documentation, DNS for Services and Pods.
const (
	maxNameservers = 3
	maxSearches    = 32
	maxSearchText  = 2048 // characters, with the spaces between
)

func validateDNS(s *corev1.PodSpec, at *field.Path) field.ErrorList {
	c := s.DNSConfig
	if s.DNSPolicy == corev1.DNSNone {
		if c == nil {
			return field.ErrorList{field.Required(at, fmt.Sprintf("must provide `dnsConfig` when `dnsPolicy` is %s", corev1.DNSNone))}
		}
		if len(c.Nameservers) == 0 {
			return field.ErrorList{field.Required(at.Child("nameservers"), fmt.Sprintf("must provide at least one DNS nameserver when `dnsPolicy` is %s", corev1.DNSNone))}
		}
	}
	if c == nil {
		return nil
	}
	var errs field.ErrorList
	servers, searches := at.Child("nameservers"), at.Child("searches")
	if len(c.Nameservers) > maxNameservers {
		errs = append(errs, field.Invalid(servers, c.Nameservers, fmt.Sprintf("must not have more than %d nameservers", maxNameservers)))
	}
	for i, ip := range c.Nameservers {
		errs = append(errs, oldIP(ip, servers.Index(i))...)
	}
	if len(c.Searches) > maxSearches {
		errs = append(errs, field.Invalid(searches, c.Searches, fmt.Sprintf("must not have more than %d search paths", maxSearches)))
	}
	if len(strings.Join(c.Searches, " ")) > maxSearchText {
		errs = append(errs, field.Invalid(searches, c.Searches, fmt.Sprintf("must not have more than %d characters (including spaces) in the search list", maxSearchText)))
	}
	for i, name := range c.Searches {
		if name != "." {
			errs = append(errs, checkName(strings.TrimSuffix(name, "."), searches.Index(i), validation.IsDNS1123SubdomainWithUnderscore)...)
		}
	}
	for i, o := range c.Options {
		if o.Name == "" {
			errs = append(errs, field.Required(at.Child("options").Index(i), "must not be empty"))
		}
	}
	return errs
}

// oldIP checks an address in a field that was there before addresses had to be in their canonical form; before are those that an update
// finds, which may stay.
func oldIP(ip string, at *field.Path, before ...string) field.ErrorList {
	return validation.IsValidIPForLegacyField(at, ip, true, before)
}

// oldCIDR is oldIP for ranges of addresses.
func oldCIDR(cidr string, at *field.Path, before ...string) field.ErrorList {
	return validation.IsValidCIDRForLegacyField(at, cidr, true, before)
}

// validatePodTemplate checks a pod template.
func validatePodTemplate(t *corev1.PodTemplateSpec, at *field.Path) field.ErrorList {
	errs := metav1validation.ValidateLabels(t.Labels, at.Child("labels"))
	errs = append(errs, validateAnnotations(t.Annotations, at.Child("annotations"))...)
	errs = append(errs, validatePodAnnotations(t.Annotations, &t.Spec, at.Child("annotations"))...)
	errs = append(errs, validatePodSpec(&t.Spec, nil, at.Child("spec"))...)
	errs = append(errs, profilesMatch(t.Annotations, &t.Spec, at.Child("spec"))...)
	if len(t.Spec.EphemeralContainers) > 0 {
		errs = append(errs, field.Forbidden(at.Child("spec", "ephemeralContainers"), "ephemeral containers not allowed in pod template"))
	}
	return errs
}

// validateSelectorOf wants a selector that is there, well-formed, and does not select every pod of the namespace. owner is the kind as
// the error calls it.
func validateSelectorOf(owner string, s *metav1.LabelSelector, at *field.Path) field.ErrorList {
	if s == nil {
		return field.ErrorList{field.Required(at, "")}
	}
	return append(wellFormed(s, at), notEmpty(owner, s, at)...)
}

func notEmpty(owner string, s *metav1.LabelSelector, at *field.Path) field.ErrorList {
	if s == nil || len(s.MatchLabels)+len(s.MatchExpressions) > 0 {
		return nil
	}
	return field.ErrorList{field.Invalid(at, s, "empty selector is invalid for "+owner)}
}

// wellFormed checks a selector that may be left out.
func wellFormed(s *metav1.LabelSelector, at *field.Path) field.ErrorList {
	return metav1validation.ValidateLabelSelector(s, metav1validation.LabelSelectorValidationOptions{}, at)
}

func isMirror(meta *metav1.ObjectMeta) bool {
	_, ok := meta.Annotations[corev1.MirrorPodAnnotationKey]
	return ok
}

// hasContainer reports whether a pod has a container of any sort with the name.
func hasContainer(s *corev1.PodSpec, name string) bool {
	named := func(c corev1.Container) bool { return c.Name == name }
	return slices.ContainsFunc(s.InitContainers, named) || slices.ContainsFunc(s.Containers, named) ||
		slices.ContainsFunc(s.EphemeralContainers, func(c corev1.EphemeralContainer) bool { return c.Name == name })
}
