package builtin

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
)

// Bounds of names in security contexts. Source: kube-apiserver; sysctl.d(5); PATH_MAX of Linux.
const (
	maxSysctl  = 253
	maxProfile = 4095
)

// validatePodSecurity checks what a pod's security context says for all of its containers.
func validatePodSecurity(s *corev1.PodSpec, at *field.Path) field.ErrorList {
	sc := s.SecurityContext
	if sc == nil {
		return nil
	}
	var errs field.ErrorList
	group := func(id *int64, at *field.Path) {
		if id != nil {
			errs = append(errs, number64(*id, at, validation.IsValidGroupID)...)
		}
	}
	group(sc.FSGroup, at.Child("fsGroup"))
	if sc.RunAsUser != nil {
		errs = append(errs, number64(*sc.RunAsUser, at.Child("runAsUser"), validation.IsValidUserID)...)
	}
	group(sc.RunAsGroup, at.Child("runAsGroup"))
	for i := range sc.SupplementalGroups {
		group(&sc.SupplementalGroups[i], at.Child("supplementalGroups").Index(i))
	}
	errs = append(errs, validateSysctls(s, at.Child("sysctls"))...)
	if p := sc.FSGroupChangePolicy; p != nil {
		errs = append(errs, supported(*p, at.Child("fsGroupChangePolicy"), corev1.FSGroupChangeAlways, corev1.FSGroupChangeOnRootMismatch)...)
	}
	errs = append(errs, validateSeccomp(sc.SeccompProfile, at.Child("seccompProfile"))...)
	errs = append(errs, validateWindowsOptions(sc.WindowsOptions, at.Child("windowsOptions"))...)
	errs = append(errs, validateAppArmor(sc.AppArmorProfile, at.Child("appArmorProfile"))...)
	if p := sc.SupplementalGroupsPolicy; p != nil {
		errs = append(errs, supported(*p, at.Child("supplementalGroupsPolicy"), corev1.SupplementalGroupsPolicyMerge, corev1.SupplementalGroupsPolicyStrict)...)
	}
	if p := sc.SELinuxChangePolicy; p != nil {
		errs = append(errs, supported(*p, at.Child("seLinuxChangePolicy"), corev1.SELinuxChangePolicyMountOption, corev1.SELinuxChangePolicyRecursive)...)
	}
	return errs
}

func number64(n int64, at *field.Path, rule func(int64) []string) field.ErrorList {
	var errs field.ErrorList
	for _, msg := range rule(n) {
		errs = append(errs, field.Invalid(at, n, msg))
	}
	return errs
}

// validateContainerSecurity checks a container's. hostUsers says whether the pod shares the host's user ids.
func validateContainerSecurity(sc *corev1.SecurityContext, hostUsers bool, at *field.Path) field.ErrorList {
	if sc == nil {
		return nil
	}
	var errs field.ErrorList
	if sc.RunAsUser != nil {
		errs = append(errs, number64(*sc.RunAsUser, at.Child("runAsUser"), validation.IsValidUserID)...)
	}
	if sc.RunAsGroup != nil {
		errs = append(errs, number64(*sc.RunAsGroup, at.Child("runAsGroup"), validation.IsValidGroupID)...)
	}
	if p := sc.ProcMount; p != nil {
		errs = append(errs, supported(*p, at.Child("procMount"), corev1.DefaultProcMount, corev1.UnmaskedProcMount)...)
		if hostUsers && *p == corev1.UnmaskedProcMount {
			errs = append(errs, field.Invalid(at.Child("procMount"), *p, "`hostUsers` must be false to use `Unmasked`"))
		}
	}
	errs = append(errs, validateSeccomp(sc.SeccompProfile, at.Child("seccompProfile"))...)
	if sc.AllowPrivilegeEscalation != nil && !*sc.AllowPrivilegeEscalation {
		if deref(sc.Privileged) {
			errs = append(errs, field.Invalid(at, gonames.Of(sc), "cannot set `allowPrivilegeEscalation` to false and `privileged` to true"))
		}
		if sc.Capabilities != nil && slices.Contains(sc.Capabilities.Add, "CAP_SYS_ADMIN") {
			errs = append(errs, field.Invalid(at, gonames.Of(sc), "cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN"))
		}
	}
	errs = append(errs, validateWindowsOptions(sc.WindowsOptions, at.Child("windowsOptions"))...)
	return append(errs, validateAppArmor(sc.AppArmorProfile, at.Child("appArmorProfile"))...)
}

const sysctlForm = `^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$`

var sysctlName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(sysctlForm) })

func validateSysctls(spec *corev1.PodSpec, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	names := make(seen[string])
	for i, s := range spec.SecurityContext.Sysctls {
		here := at.Index(i).Child("name")
		switch {
		case s.Name == "":
			errs = append(errs, field.Required(here, ""))
		case len(s.Name) > maxSysctl || !sysctlName().MatchString(s.Name):
			errs = append(errs, field.Invalid(here, s.Name, fmt.Sprintf("must have at most %d characters and match regex %s", maxSysctl, sysctlForm)))
		default:
			errs = append(errs, names.add(s.Name, here)...)
		}
		// What belongs to a namespace of the kernel can't be set where the pod has the host's.
		name, _, _ := strings.Cut(dottedSysctl(s.Name), "*")
		if spec.HostNetwork && strings.HasPrefix(name, "net.") {
			errs = append(errs, field.Invalid(here, s.Name, "may not be specified when 'hostNetwork' is true"))
		} else if spec.HostIPC && ipcSysctl(name) {
			errs = append(errs, field.Invalid(here, s.Name, "may not be specified when 'hostIPC' is true"))
		}
	}
	return errs
}

// dottedSysctl returns a name with dots as separators. If its first separator is a slash, dots and slashes are swapped. Source: sysctl.d(5).
func dottedSysctl(name string) string {
	if i := strings.IndexAny(name, "./"); i < 0 || name[i] == '.' {
		return name
	}
	return strings.NewReplacer(".", "/", "/", ".").Replace(name)
}

func validateSeccomp(p *corev1.SeccompProfile, at *field.Path) field.ErrorList {
	if p == nil {
		return nil
	}
	var errs field.ErrorList
	if p.Type == "" {
		errs = append(errs, field.Required(at.Child("type"), "type is required when seccompProfile is set"))
	} else {
		errs = supported(p.Type, at.Child("type"), corev1.SeccompProfileTypeLocalhost, corev1.SeccompProfileTypeRuntimeDefault, corev1.SeccompProfileTypeUnconfined)
	}
	switch here := at.Child("localhostProfile"); {
	case p.Type != corev1.SeccompProfileTypeLocalhost && p.LocalhostProfile != nil:
		errs = append(errs, field.Invalid(here, gonames.Of(p), "can only be set when seccomp type is Localhost"))
	case p.Type != corev1.SeccompProfileTypeLocalhost:
	case p.LocalhostProfile == nil:
		errs = append(errs, field.Required(here, "must be set when seccomp type is Localhost"))
	default:
		errs = append(errs, below(*p.LocalhostProfile, here)...)
	}
	return errs
}

func validateAppArmor(p *corev1.AppArmorProfile, at *field.Path) field.ErrorList {
	if p == nil {
		return nil
	}
	here, local := at.Child("localhostProfile"), p.LocalhostProfile
	const need = "must be set when AppArmor type is Localhost"
	switch p.Type {
	case corev1.AppArmorProfileTypeLocalhost:
		if local == nil {
			return field.ErrorList{field.Required(here, need)}
		}
		var errs field.ErrorList
		if strings.TrimSpace(*local) != *local {
			errs = append(errs, field.Invalid(here, *local, "must not be padded with whitespace"))
		} else if *local == "" {
			errs = append(errs, field.Required(here, need))
		}
		if len(*local) > maxProfile {
			errs = append(errs, field.TooLong(here, "", maxProfile))
		}
		return errs
	case corev1.AppArmorProfileTypeRuntimeDefault, corev1.AppArmorProfileTypeUnconfined:
		if local != nil {
			return field.ErrorList{field.Invalid(here, *local, "can only be set when AppArmor type is Localhost")}
		}
		return nil
	case "":
		return field.ErrorList{field.Required(at.Child("type"), "type is required when appArmorProfile is set")}
	}
	return supported(p.Type, at.Child("type"), corev1.AppArmorProfileTypeLocalhost, corev1.AppArmorProfileTypeRuntimeDefault, corev1.AppArmorProfileTypeUnconfined)
}

// validateOS refuses what the operating system that a pod names does not have.
func validateOS(s *corev1.PodSpec, at *field.Path) field.ErrorList {
	if s.OS == nil {
		return nil
	}
	switch s.OS.Name {
	case "":
		return needs(at.Child("os"), "name", "")
	case corev1.Linux:
		return notOnLinux(s, at)
	case corev1.Windows:
		return notOnWindows(s, at)
	}
	return supported(s.OS.Name, at.Child("os"), corev1.Linux, corev1.Windows)
}

// option is a field that some operating system does not have.
type option struct {
	name  string
	given bool
}

func refuse(options []option, why string, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	for _, o := range options {
		if o.given {
			errs = append(errs, field.Forbidden(at.Child(o.name), why))
		}
	}
	return errs
}

func notOnLinux(s *corev1.PodSpec, at *field.Path) field.ErrorList {
	const why = "windows options cannot be set for a linux pod"
	var errs field.ErrorList
	if sc := s.SecurityContext; sc != nil {
		errs = refuse([]option{{"windowsOptions", sc.WindowsOptions != nil}}, why, at.Child("securityContext"))
	}
	visitContainers(s, at, func(c *corev1.Container, at *field.Path) {
		if sc := c.SecurityContext; sc != nil {
			errs = append(errs, refuse([]option{{"windowsOptions", sc.WindowsOptions != nil}}, why, at.Child("securityContext"))...)
		}
	})
	return errs
}

func notOnWindows(s *corev1.PodSpec, at *field.Path) field.ErrorList {
	const why = "cannot be set for a windows pod"
	var errs field.ErrorList
	if sc := s.SecurityContext; sc != nil {
		errs = refuse([]option{
			{"appArmorProfile", sc.AppArmorProfile != nil}, {"seLinuxOptions", sc.SELinuxOptions != nil}, {"seccompProfile", sc.SeccompProfile != nil},
			{"fsGroup", sc.FSGroup != nil}, {"fsGroupChangePolicy", sc.FSGroupChangePolicy != nil}, {"sysctls", len(sc.Sysctls) > 0},
			{"runAsUser", sc.RunAsUser != nil}, {"runAsGroup", sc.RunAsGroup != nil}, {"supplementalGroups", sc.SupplementalGroups != nil},
			{"supplementalGroupsPolicy", sc.SupplementalGroupsPolicy != nil}, {"seLinuxChangePolicy", sc.SELinuxChangePolicy != nil},
		}, why, at.Child("securityContext"))
	}
	errs = append(errs, refuse([]option{
		{"hostUsers", s.HostUsers != nil}, {"hostPID", s.HostPID}, {"hostIPC", s.HostIPC}, {"shareProcessNamespace", s.ShareProcessNamespace != nil},
	}, why, at)...)
	visitContainers(s, at, func(c *corev1.Container, at *field.Path) {
		if sc := c.SecurityContext; sc != nil {
			errs = append(errs, refuse([]option{
				{"appArmorProfile", sc.AppArmorProfile != nil}, {"seLinuxOptions", sc.SELinuxOptions != nil}, {"seccompProfile", sc.SeccompProfile != nil},
				{"capabilities", sc.Capabilities != nil}, {"readOnlyRootFilesystem", sc.ReadOnlyRootFilesystem != nil}, {"privileged", sc.Privileged != nil},
				{"allowPrivilegeEscalation", sc.AllowPrivilegeEscalation != nil}, {"procMount", sc.ProcMount != nil}, {"runAsUser", sc.RunAsUser != nil},
				{"runAsGroup", sc.RunAsGroup != nil},
			}, why, at.Child("securityContext"))...)
		}
	})
	return errs
}

// activeDeadline checks how long a pod may run, in seconds.
func activeDeadline(n *int64, least int64, at *field.Path) field.ErrorList {
	if n == nil || *n >= least && *n <= math.MaxInt32 {
		return nil
	}
	return field.ErrorList{field.Invalid(at, *n, validation.InclusiveRangeError(int(least), math.MaxInt32))}
}

func ipcSysctl(name string) bool {
	switch name {
	case "kernel.sem", "kernel.shm", "kernel.shmall", "kernel.shmmax", "kernel.shmmni", "kernel.shm_rmid_forced",
		"kernel.msg", "kernel.msgmax", "kernel.msgmnb", "kernel.msgmni":
		return true
	}
	return strings.HasPrefix(name, "fs.mqueue.")
}
