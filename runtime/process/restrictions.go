//go:build linux || darwin

package process

import (
	"fmt"
	"os"
	"strings"
)

// restriction names the setting of the machine that forbids an isolation level, as a suffix for an error. The kernel's own errors
// mislead: a limit of zero namespaces is "no space left on device".
func restriction(i isolation) string {
	for _, s := range []struct {
		applies               bool
		name, forbids, allows string
	}{
		{i.User, "user.max_user_namespaces", "0", "a positive number"},
		{i.User, "kernel.unprivileged_userns_clone", "0", "1"},
		{i.User, "kernel.apparmor_restrict_unprivileged_userns", "1", "0"},
		{i.Mount, "user.max_mnt_namespaces", "0", "a positive number"},
		{i.Mount, "user.max_uts_namespaces", "0", "a positive number"},
		{i.PID, "user.max_pid_namespaces", "0", "a positive number"},
	} {
		value, _ := os.ReadFile("/proc/sys/" + strings.ReplaceAll(s.name, ".", "/")) // not every kernel has each of them
		if s.applies && strings.TrimSpace(string(value)) == s.forbids {
			advice := "set it to " + s.allows
			if i.User && os.Geteuid() != 0 {
				advice += ", or run the node as root"
			}
			return fmt.Sprintf(" (sysctl %s is %s: %s)", s.name, s.forbids, advice)
		}
	}
	return ""
}
