package kubelet

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

func TestForbiddenSysctl(t *testing.T) {
	for _, tc := range []struct{ name, spec, kernel, want string }{
		{name: "net.ipv4.ip_unprivileged_port_start"},
		{name: "net/ipv4/tcp_syncookies"},
		{name: "kernel.shm_rmid_forced"},
		{name: "net.ipv4.tcp_rmem", kernel: "4.15.0-20-generic"},
		{name: "net.ipv4.tcp_rmem", kernel: "4.14.336", want: `"net.ipv4.tcp_rmem" not allowlisted`},
		{name: "net.core.somaxconn", want: `"net.core.somaxconn" not allowlisted`},
		{name: "kernel.core_pattern", want: `"kernel.core_pattern" not allowlisted`},
		{name: "kernel.msgmax"},
		{name: "kernel.msgmnb", want: `"kernel.msgmnb" not allowlisted`},
		{name: "net.ipv4.conf.all.rp_filter"},
		{name: "net/ipv4/conf/eth0.1/rp_filter"},
		{name: "net.ipv4.confuse", want: `"net.ipv4.confuse" not allowlisted`},
		{name: "net.ipv4.tcp_syncookies", spec: `hostNetwork: true`, want: `"net.ipv4.tcp_syncookies" not allowed with host Net enabled`},
		{name: "net.ipv4.conf.all.rp_filter", spec: `hostNetwork: true`, want: `"net.ipv4.conf.all.rp_filter" not allowed with host Net enabled`},
		{name: "kernel.msgmax", spec: `hostIPC: true`, want: `"kernel.msgmax" not allowed with host IPC enabled`},
		{name: "user.max_user_namespaces", want: `"user.max_user_namespaces" not allowed with host User enabled`},
		{name: "user.max_user_namespaces", spec: `hostUsers: false`},
	} {
		pod := podWith(t, `securityContext: {sysctls: [{name: "`+tc.name+`", value: "1"}, {name: net.ipv4.ping_group_range, value: "0 0"}]}`+"\n"+tc.spec)
		kernel := tc.kernel
		if kernel == "" {
			kernel = "6.1.0"
		}
		got := forbiddenSysctl(pod, []string{"kernel.msgmax", "net/ipv4/conf/*", "user.*"}, kernel)
		if tc.want == "" {
			require.Nil(t, got, tc.name)
		} else {
			require.Equal(t, &podstate.Failure{Reason: "SysctlForbidden", Message: "forbidden sysctl: " + tc.want}, got, tc.name)
		}
	}
	require.Nil(t, forbiddenSysctl(podWith(t, `{}`), nil, ""))
}

func TestAllowedSysctls(t *testing.T) {
	for pattern, want := range map[string]string{
		"net.*": "", "net.ipv4.conf.*": "", "kernel.shm*": "", "kernel.msgmax": "", "fs.mqueue.*": "", "net/core/somaxconn": "",
		"": "want a name", "net.*.x": "want a name", "Net.x": "want a name",
		"*": "would change the machine", "kernel.*": "would change the machine", "vm.swappiness": "would change the machine",
	} {
		err := (&Config{NodeName: "n", Root: "r", AllowedUnsafeSysctls: []string{pattern}}).complete()
		if want == "" {
			require.NoError(t, err, pattern)
		} else {
			require.ErrorContains(t, err, want, pattern)
			require.ErrorContains(t, err, "Config.AllowedUnsafeSysctls")
		}
	}
}
