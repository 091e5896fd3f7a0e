package builtin

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	netutils "k8s.io/utils/net"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	roleLabelPrefix = "node-role.kubernetes.io/"
	roleLabel       = "kubernetes.io/role"
)

func nodes() behaviour[*corev1.Node] {
	info := func(name, description string, get func(*corev1.NodeSystemInfo) string) kind.Column {
		return wide(name, description, func(n *corev1.Node, _ time.Time) any {
			if v := get(&n.Status.NodeInfo); v != "" {
				return v
			}
			return unknown
		})
	}
	return behaviour[*corev1.Node]{
		defaults:       defaultNode,
		prepare:        prepareNode,
		prepareStatus:  prepareNodeStatus,
		generation:     kind.GenerationNever,
		warnings:       nodeWarnings,
		validate:       validateNode,
		validateStatus: validateNodeStatus,
		status:         true,
		subresources:   []string{"proxy"},
		fields: map[string]func(*corev1.Node) string{
			"spec.unschedulable": func(n *corev1.Node) string { return boolean(n.Spec.Unschedulable) },
		},
		columns: []kind.Column{
			nameColumn(),
			column("Status", "Whether it is ready and takes pods", func(n *corev1.Node, _ time.Time) any { return nodeState(n) }),
			column("Roles", "Roles from its labels", func(n *corev1.Node, _ time.Time) any { return nodeRoles(n) }),
			ageColumn(),
			column("Version", "Version of its agent", func(n *corev1.Node, _ time.Time) any { return n.Status.NodeInfo.KubeletVersion }),
			wide("Internal-IP", "Address inside the cluster", func(n *corev1.Node, _ time.Time) any { return nodeAddress(n, corev1.NodeInternalIP) }),
			wide("External-IP", "Address from outside", func(n *corev1.Node, _ time.Time) any { return nodeAddress(n, corev1.NodeExternalIP) }),
			info("OS-Image", "Operating system", func(i *corev1.NodeSystemInfo) string { return i.OSImage }),
			info("Kernel-Version", "Kernel and architecture", func(i *corev1.NodeSystemInfo) string {
				if i.Architecture == "" {
					return i.KernelVersion
				}
				return cmp.Or(i.KernelVersion, unknown) + " (" + i.Architecture + ")"
			}),
			info("Container-Runtime", "Runtime and its version", func(i *corev1.NodeSystemInfo) string { return i.ContainerRuntimeVersion }),
		},
	}
}

// defaultNode keeps the one range of addresses and the list of them alike. The single one is right where they differ: old controllers write it.
func defaultNode(n *corev1.Node) {
	s := &n.Spec
	if s.PodCIDR != "" && (len(s.PodCIDRs) == 0 || s.PodCIDRs[0] != s.PodCIDR) {
		s.PodCIDRs = []string{s.PodCIDR}
	}
	if len(s.PodCIDRs) > 0 {
		s.PodCIDR = s.PodCIDRs[0]
	}
	if n.Status.Allocatable == nil && n.Status.Capacity != nil {
		n.Status.Allocatable = n.Status.Capacity.DeepCopy()
	}
	thousandths(n.Status.Capacity, n.Status.Allocatable)
}

// prepareNode takes away what is not served any more. A new node may come with its status: agents register themselves in one write.
func prepareNode(n, old *corev1.Node) {
	n.Spec.ConfigSource, n.Spec.PodPreemptionPolicy = nil, nil
	if old == nil {
		prepareNodeStatus(n, nil)
		defaultNode(n)
	}
}

func prepareNodeStatus(n, _ *corev1.Node) {
	n.Status.Config = nil               // dynamic kubelet configuration was removed
	if len(n.Status.Allocatable) == 0 { // An empty list is stored as none, so its default applies, but has no manager.
		n.Status.Allocatable = nil
	}
}

func validateNode(n, old *corev1.Node) field.ErrorList {
	errs := validateTaints(n.Spec.Taints, field.NewPath("metadata", "taints")) // as upstream calls it: they were an annotation once
	errs = append(errs, validateNewNodeAnnotations(n, old)...)
	errs = append(errs, validateNodeResources(n)...)
	if s := n.Status.NodeInfo.Swap; s != nil && s.Capacity != nil {
		errs = append(errs, positive(*s.Capacity, field.NewPath("metadata", "nodeSwapStatus", "capacity"))...)
	}
	errs = append(errs, declaredFeatures(n.Status.DeclaredFeatures)...)
	cidrs := field.NewPath("spec", "podCIDRs")
	for i, c := range n.Spec.PodCIDRs {
		errs = append(errs, oldCIDR(c, cidrs.Index(i))...)
	}
	both, err := netutils.IsDualStackCIDRStrings(n.Spec.PodCIDRs)
	if err != nil && len(n.Spec.PodCIDRs) > 1 {
		errs = append(errs, field.InternalError(field.NewPath("spec", "podCIDRs"), fmt.Errorf("invalid PodCIDRs. failed to check with dual stack with error:%w", err)))
	}
	if count := len(n.Spec.PodCIDRs); count > 2 || count == 2 && !both {
		errs = append(errs, field.Invalid(cidrs, n.Spec.PodCIDRs, "may specify no more than one CIDR for each IP family"))
	}
	if old == nil {
		return errs
	}
	return append(errs, validateNodeStatus(n, old)...)
}

// validateNodeStatus checks what holds for every update.
func validateNodeStatus(n, old *corev1.Node) field.ErrorList {
	errs := append(validateNewNodeAnnotations(n, old), validateNodeResources(n)...)
	errs = append(errs, declaredFeatures(n.Status.DeclaredFeatures)...)
	twice := make(map[corev1.NodeAddress]bool, len(n.Status.Addresses))
	for i, a := range n.Status.Addresses {
		if twice[a] {
			errs = append(errs, field.Duplicate(field.NewPath("status", "addresses").Index(i), gonames.Of(a)))
		}
		twice[a] = true
	}
	spec := field.NewPath("spec")
	if had, has := old.Spec.PodCIDRs, n.Spec.PodCIDRs; len(had) > 0 {
		for i := range had {
			if len(had) != len(has) || had[i] != has[i] {
				errs = append(errs, field.Forbidden(spec.Child("podCIDRs"), "node updates may not change podCIDR except from \"\" to valid"))
				if len(had) != len(has) {
					break
				}
			}
		}
	}
	if had, has := old.Spec.ProviderID, n.Spec.ProviderID; had != "" && had != has {
		why := "field cannot be modified once set"
		if has == "" {
			why = "field cannot be cleared once set"
		}
		errs = append(errs, field.Invalid(spec.Child("providerID"), nil, why))
	}
	if n.Spec.DoNotUseExternalID != old.Spec.DoNotUseExternalID {
		errs = append(errs, field.Forbidden(spec.Child("externalID"), "may not be updated"))
	}
	return errs
}

func validateNodeResources(n *corev1.Node) field.ErrorList {
	var errs field.ErrorList
	for _, part := range []struct {
		name string
		list corev1.ResourceList
	}{{"capacity", n.Status.Capacity}, {"allocatable", n.Status.Allocatable}} {
		for name, q := range sorted(part.list) {
			errs = append(errs, quantityOf(name, q, field.NewPath("status", part.name, string(name)))...)
		}
	}
	return errs
}

var declaredFeature = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Z][a-zA-Z0-9]*(/[a-zA-Z][a-zA-Z0-9]*)*$`) })

// declaredFeatures checks the names of what the agent can do, which are in order.
func declaredFeatures(list []string) field.ErrorList {
	at := field.NewPath("status", "declaredFeatures")
	var errs field.ErrorList
	for i, name := range list {
		switch {
		case len(name) > validation.DNS1123SubdomainMaxLength:
			errs = append(errs, field.Invalid(at.Index(i), name, fmt.Sprintf("invalid feature name %q: must be no more than %d characters", name, validation.DNS1123SubdomainMaxLength)))
		case !declaredFeature().MatchString(name):
			errs = append(errs, field.Invalid(at.Index(i), name, fmt.Sprintf("invalid feature name %q: must start with an UpperCamelCase segment, with subsequent segments separated by '/' (e.g., MyFeature or MyFeature/mySubFeature), and contain only alphanumeric characters and slashes", name)))
		}
		switch next := i + 1; {
		case next == len(list):
		case name == list[next]:
			errs = append(errs, field.Duplicate(at.Index(next), name))
		case name > list[next]:
			errs = append(errs, field.Invalid(at.Index(next), list[next], "list must be sorted alphabetically"))
		}
	}
	return errs
}

func validateTaints(taints []corev1.Taint, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	type pair struct {
		key    string
		effect corev1.TaintEffect
	}
	twice := make(map[pair]bool, len(taints))
	for i, t := range taints {
		here := at.Index(i)
		errs = append(errs, checkName(t.Key, here.Child("key"), validation.IsQualifiedName)...)
		if msgs := validation.IsValidLabelValue(t.Value); len(msgs) > 0 {
			errs = append(errs, field.Invalid(here.Child("value"), t.Value, strings.Join(msgs, ";")))
		}
		errs = append(errs, oneOf(t.Effect, here.Child("effect"), corev1.TaintEffectNoSchedule, corev1.TaintEffectPreferNoSchedule, corev1.TaintEffectNoExecute)...)
		if twice[pair{t.Key, t.Effect}] {
			again := field.Duplicate(here, gonames.Of(t))
			again.Detail = "taints must be unique by key and effect pair"
			errs = append(errs, again)
		}
		twice[pair{t.Key, t.Effect}] = true
	}
	return errs
}

func nodeWarnings(n, _ *corev1.Node) []string {
	var out []string
	if n.Spec.DoNotUseExternalID != "" {
		out = append(out, "spec.externalID: this field is deprecated, and is unused by Kubernetes")
	}
	for i, c := range n.Spec.PodCIDRs {
		out = append(out, validation.GetWarningsForCIDR(field.NewPath("spec", "podCIDRs").Index(i), c)...)
	}
	return out
}

func nodeState(n *corev1.Node) string {
	state := "Unknown"
	for _, c := range n.Status.Conditions {
		if c.Type != corev1.NodeReady {
			continue
		}
		if state = "NotReady"; c.Status == corev1.ConditionTrue {
			state = "Ready"
		}
	}
	if n.Spec.Unschedulable {
		state += ",SchedulingDisabled"
	}
	return state
}

func nodeRoles(n *corev1.Node) string {
	var roles []string
	for key, value := range n.Labels {
		if role, ok := strings.CutPrefix(key, roleLabelPrefix); ok && role != "" {
			roles = append(roles, role)
		} else if key == roleLabel && value != "" {
			roles = append(roles, value)
		}
	}
	slices.Sort(roles)
	return orNone(strings.Join(slices.Compact(roles), ","))
}

func nodeAddress(n *corev1.Node, t corev1.NodeAddressType) string {
	for _, a := range n.Status.Addresses {
		if a.Type == t {
			return a.Address
		}
	}
	return none
}

func validateAvoidPods(annotations map[string]string) (errs field.ErrorList) {
	const key = corev1.PreferAvoidPodsAnnotationKey
	if annotations[key] == "" {
		return nil
	}
	at := field.NewPath("metadata", "annotations")
	var avoid corev1.AvoidPods
	if err := unmarshalEmbedded(annotations[key], &avoid); err != nil {
		return field.ErrorList{field.Invalid(at.Child("AvoidPods"), key, err.Error())}
	}
	for i, entry := range avoid.PreferAvoidPods {
		here := at.Child(key).Index(i).Child("PodSignature")
		if owner := entry.PodSignature.PodController; owner == nil {
			errs = append(errs, field.Required(here, ""))
		} else if !deref(owner.Controller) {
			errs = append(errs, field.Invalid(here.Child("PodController", "Controller"), false, "must point to a controller"))
		}
	}
	return errs
}

// validateNewNodeAnnotations ignores invalid annotations that an earlier release stored: they must not stop a kubelet's reports or a taint.
func validateNewNodeAnnotations(n, old *corev1.Node) field.ErrorList {
	errs := validateNodeAnnotations(n.Annotations)
	if old == nil || len(errs) == 0 {
		return errs
	}
	return withoutStored(errs, validateNodeAnnotations(old.Annotations), true)
}

func validateNodeAnnotations(annotations map[string]string) field.ErrorList {
	at := field.NewPath("metadata", "annotations")
	var taints []corev1.Taint
	errs := decodeAnnotation(annotations, corev1.TaintsAnnotationKey, &taints, at)
	if len(errs) == 0 {
		errs = validateTaints(taints, at.Child(corev1.TaintsAnnotationKey))
	}
	return append(errs, validateAvoidPods(annotations)...)
}
