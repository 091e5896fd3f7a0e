package kubelet

import (
	"cmp"
	"path/filepath"
	"slices"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// The kernel paths that are masked or read-only in an ordinary container. A runtime hides nothing by default. Source: the defaults of
// Docker and of the kubelet.
var (
	maskedPaths = []string{
		"/proc/acpi", "/proc/asound", "/proc/interrupts", "/proc/kcore", "/proc/keys", "/proc/latency_stats", "/proc/sched_debug",
		"/proc/scsi", "/proc/timer_list", "/proc/timer_stats", "/sys/devices/virtual/powercap", "/sys/firmware",
	}
	readonlyPaths = []string{"/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"}
)

// profileDir, below the kubelet's root, holds the seccomp profiles of type Localhost.
const profileDir = "seccomp"

// securityOf returns a container's security context, with unset fields taken from the pod's.
func securityOf(pod *corev1.Pod, spec *corev1.Container) corev1.SecurityContext {
	var out corev1.SecurityContext
	if spec.SecurityContext != nil {
		out = *spec.SecurityContext
	}
	if p := pod.Spec.SecurityContext; p != nil {
		out.RunAsUser, out.RunAsGroup = cmp.Or(out.RunAsUser, p.RunAsUser), cmp.Or(out.RunAsGroup, p.RunAsGroup)
		out.RunAsNonRoot = cmp.Or(out.RunAsNonRoot, p.RunAsNonRoot)
		out.SELinuxOptions = cmp.Or(out.SELinuxOptions, p.SELinuxOptions)
		out.SeccompProfile = cmp.Or(out.SeccompProfile, p.SeccompProfile)
		out.AppArmorProfile = cmp.Or(out.AppArmorProfile, p.AppArmorProfile)
	}
	return out
}

// linuxSecurity returns a container's security context for the runtime. user is the user of its image. Profiles are looked up below root.
func linuxSecurity(pod *corev1.Pod, spec *corev1.Container, user imageUser, root string) *runtimeapi.LinuxContainerSecurityContext {
	sc := securityOf(pod, spec)
	out := &runtimeapi.LinuxContainerSecurityContext{
		NamespaceOptions: namespaces(pod),
		RunAsUser:        int64Value(sc.RunAsUser),
		RunAsGroup:       int64Value(sc.RunAsGroup),
		Privileged:       optional(sc.Privileged),
		ReadonlyRootfs:   optional(sc.ReadOnlyRootFilesystem),
		NoNewPrivs:       sc.AllowPrivilegeEscalation != nil && !*sc.AllowPrivilegeEscalation,
		SelinuxOptions:   selinux(sc.SELinuxOptions),
		Seccomp:          seccomp(sc.SeccompProfile, root),
		Apparmor:         appArmor(sc.AppArmorProfile),
	}
	if sc.RunAsUser == nil && sc.RunAsGroup != nil { // the CRI requires a user with a group
		if out.RunAsUsername = user.name; user.name == "" {
			out.RunAsUser = &runtimeapi.Int64Value{Value: user.uid}
		}
	}
	if p := pod.Spec.SecurityContext; p != nil {
		out.SupplementalGroups, out.SupplementalGroupsPolicy = groupsOf(p)
	}
	if sc.ProcMount == nil || *sc.ProcMount != corev1.UnmaskedProcMount {
		out.MaskedPaths, out.ReadonlyPaths = maskedPaths, readonlyPaths
	}
	if sc.Capabilities != nil {
		out.Capabilities = &runtimeapi.Capability{AddCapabilities: texts(sc.Capabilities.Add), DropCapabilities: texts(sc.Capabilities.Drop)}
	}
	return out
}

func texts(list []corev1.Capability) []string {
	var out []string
	for _, c := range list {
		out = append(out, string(c))
	}
	return out
}

// groupsOf returns the supplemental groups of a pod's processes.
func groupsOf(sc *corev1.PodSecurityContext) ([]int64, runtimeapi.SupplementalGroupsPolicy) {
	groups := slices.Clone(sc.SupplementalGroups)
	if sc.FSGroup != nil {
		groups = append(groups, *sc.FSGroup)
	}
	if p := sc.SupplementalGroupsPolicy; p != nil && *p == corev1.SupplementalGroupsPolicyStrict {
		return groups, runtimeapi.SupplementalGroupsPolicy_Strict
	}
	return groups, runtimeapi.SupplementalGroupsPolicy_Merge
}

func selinux(o *corev1.SELinuxOptions) *runtimeapi.SELinuxOption {
	if o == nil {
		return nil
	}
	return &runtimeapi.SELinuxOption{User: o.User, Role: o.Role, Type: o.Type, Level: o.Level}
}

// seccomp converts a seccomp profile. Without one there is no filter, as in Kubernetes.
func seccomp(p *corev1.SeccompProfile, root string) *runtimeapi.SecurityProfile {
	out := &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_Unconfined}
	switch {
	case p == nil:
	case p.Type == corev1.SeccompProfileTypeRuntimeDefault:
		out.ProfileType = runtimeapi.SecurityProfile_RuntimeDefault
	case p.Type == corev1.SeccompProfileTypeLocalhost && p.LocalhostProfile != nil:
		out.ProfileType = runtimeapi.SecurityProfile_Localhost
		out.LocalhostRef = filepath.Join(root, profileDir, filepath.FromSlash(*p.LocalhostProfile))
	}
	return out
}

// appArmor converts an AppArmor profile. Without one the runtime applies its default, if the kernel supports AppArmor.
func appArmor(p *corev1.AppArmorProfile) *runtimeapi.SecurityProfile {
	switch {
	case p == nil:
		return nil
	case p.Type == corev1.AppArmorProfileTypeUnconfined:
		return &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_Unconfined}
	case p.Type == corev1.AppArmorProfileTypeLocalhost && p.LocalhostProfile != nil:
		return &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_Localhost, LocalhostRef: *p.LocalhostProfile}
	}
	return &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_RuntimeDefault}
}
