package kubelet

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/version"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// safeSysctls maps the sysctls that every pod may set to the first kernel version in which they are namespaced. Source: upstream's
// pkg/kubelet/sysctl/safe_sysctls.go.
var safeSysctls = map[string]string{
	"kernel.shm_rmid_forced":              "",
	"net.ipv4.ip_local_port_range":        "",
	"net.ipv4.ip_local_reserved_ports":    "3.16",
	"net.ipv4.ip_unprivileged_port_start": "",
	"net.ipv4.ping_group_range":           "",
	"net.ipv4.tcp_fin_timeout":            "4.6",
	"net.ipv4.tcp_keepalive_intvl":        "4.5",
	"net.ipv4.tcp_keepalive_probes":       "4.5",
	"net.ipv4.tcp_keepalive_time":         "4.5",
	"net.ipv4.tcp_notsent_lowat":          "4.6",
	"net.ipv4.tcp_rmem":                   "4.15",
	"net.ipv4.tcp_slow_start_after_idle":  "4.15",
	"net.ipv4.tcp_syncookies":             "",
	"net.ipv4.tcp_wmem":                   "4.15",
}

// sysctlPattern matches a name, or a prefix followed by an asterisk.
var sysctlPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[./])*([a-z0-9][-_a-z0-9]*)?[a-z0-9*]$`)
})

// checkSysctl validates an entry of Config.AllowedUnsafeSysctls.
func checkSysctl(pattern string) error {
	if !sysctlPattern().MatchString(pattern) {
		return fmt.Errorf("%q: want a name such as net.core.somaxconn, or the beginning of names such as net.*", pattern)
	}
	if sysctlNamespace(sysctlName(pattern)) == "" {
		return fmt.Errorf("%q would change the machine and not only the pod: want some of net.*, kernel.shm*, kernel.msg*, kernel.sem, fs.mqueue.*, user.*", pattern)
	}
	return nil
}

// sysctlName normalizes a name to use dots as separators. If its first separator is a slash, dots and slashes are swapped (sysctl.d(5)).
func sysctlName(name string) string {
	if i := strings.IndexAny(name, "./"); i < 0 || name[i] == '.' {
		return name
	}
	return strings.NewReplacer(".", "/", "/", ".").Replace(name)
}

// sysctlNamespace returns the kind of kernel namespace that a sysctl belongs to, or "" if it applies to the whole machine.
func sysctlNamespace(name string) string {
	for _, ns := range []struct{ begin, kind string }{
		{"net.", "Net"}, {"user.", "User"}, {"fs.mqueue.", "IPC"}, {"kernel.shm", "IPC"}, {"kernel.msg", "IPC"}, {"kernel.sem", "IPC"}, {"kernel.domainname", "UTS"},
	} {
		if strings.HasPrefix(name, ns.begin) {
			return ns.kind
		}
	}
	return ""
}

// forbiddenSysctl reports a sysctl that a pod may not set, or returns nil. A pod may set the safe sysctls and those allowed by
// Config.AllowedUnsafeSysctls, but none in a namespace that it shares with the machine.
func forbiddenSysctl(pod *corev1.Pod, allowed []string, kernel string) *podstate.Failure {
	sc := pod.Spec.SecurityContext
	if sc == nil {
		return nil
	}
	shared := map[string]bool{"Net": pod.Spec.HostNetwork, "IPC": pod.Spec.HostIPC, "User": pod.Spec.HostUsers == nil || *pod.Spec.HostUsers}
	for _, s := range sc.Sysctls {
		name := sysctlName(s.Name)
		ns := sysctlNamespace(name)
		switch {
		case ns == "" || (!safeSysctl(name, kernel) && !allowedSysctl(name, allowed)):
			return &podstate.Failure{Reason: "SysctlForbidden", Message: fmt.Sprintf("forbidden sysctl: %q not allowlisted", name)}
		case shared[ns]:
			return &podstate.Failure{
				Reason: "SysctlForbidden", Message: fmt.Sprintf("forbidden sysctl: %q not allowed with host %s enabled", name, ns),
			}
		}
	}
	return nil
}

func allowedSysctl(name string, patterns []string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		begin, more := strings.CutSuffix(sysctlName(pattern), "*")
		return begin == name || (more && strings.HasPrefix(name, begin))
	})
}

func safeSysctl(name, kernel string) bool {
	since, ok := safeSysctls[name]
	if !ok || since == "" {
		return ok
	}
	v, err := version.ParseGeneric(kernel)
	return err == nil && v.AtLeast(version.MustParseGeneric(since))
}
