package kubelet

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"sigs.k8s.io/yaml"
)

// podWith returns the pod default/web with a spec in YAML.
func podWith(t *testing.T, spec string) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web", UID: "u"}}
	require.NoError(t, yaml.UnmarshalStrict([]byte(spec), &pod.Spec), spec)
	return pod
}

func TestHostname(t *testing.T) {
	k := &Kubelet{config: Config{ClusterDomain: "cluster.local"}}
	for _, tc := range []struct{ spec, containers, processes string }{
		{`subdomain: db`, "web", "web"},
		{`{hostname: own, setHostnameAsFQDN: true}`, "own", "own"},
		{`{subdomain: db, setHostnameAsFQDN: true}`, "web.db.default.svc.cluster.local", "web.db.default.svc.cluster.local"},
		{`{hostnameOverride: mail.example.org, hostname: own, subdomain: db}`, "mail.example.org", "mail.example.org"},
		{`hostNetwork: true`, "", "web"},
	} {
		pod := podWith(t, tc.spec)
		require.Equal(t, tc.containers, k.sandboxConfig(pod, 0, &features{containers: true}).Hostname, tc.spec)
		require.Equal(t, tc.processes, k.sandboxConfig(pod, 0, &features{}).Hostname, tc.spec)
	}
}

func TestSandbox(t *testing.T) {
	type linux = *runtimeapi.LinuxPodSandboxConfig
	privileged := func(c linux) any { return c.SecurityContext.Privileged }
	groups := func(c linux) any { return c.SecurityContext.SupplementalGroups }
	for _, tc := range []struct {
		spec string
		part func(linux) any
		want any
	}{
		{`containers: [{name: a}, {name: b, securityContext: {privileged: true}}]`, privileged, true},
		{`initContainers: [{name: a, securityContext: {privileged: true}}]`, privileged, true},
		{`ephemeralContainers: [{name: a, securityContext: {privileged: true}}]`, privileged, true},
		{`containers: [{name: a, securityContext: {privileged: false}}]`, privileged, false},
		{`{}`, func(c linux) any { return c.SecurityContext.Seccomp.ProfileType }, runtimeapi.SecurityProfile_RuntimeDefault},
		{`securityContext: {sysctls: [{name: net.core.somaxconn, value: "1024"}]}`, func(c linux) any { return c.Sysctls }, map[string]string{"net.core.somaxconn": "1024"}},
		{`securityContext: {fsGroup: 7, supplementalGroups: [5, 6]}`, groups, []int64{5, 6, 7}},
		{`securityContext: {supplementalGroupsPolicy: Strict}`, func(c linux) any { return c.SecurityContext.SupplementalGroupsPolicy }, runtimeapi.SupplementalGroupsPolicy_Strict},
		{`securityContext: {seLinuxOptions: {level: "s0:c1"}}`, func(c linux) any { return c.SecurityContext.SelinuxOptions.Level }, "s0:c1"},
		{`securityContext: {runAsGroup: 7}`, func(c linux) any { return c.SecurityContext.RunAsGroup.GetValue() }, int64(0)},
		{`securityContext: {runAsGroup: 7, runAsUser: 8}`, func(c linux) any { return c.SecurityContext.RunAsGroup.GetValue() }, int64(7)},
		{`containers: [{name: a, resources: {limits: {memory: 1Ki}}}, {name: b, resources: {limits: {memory: 1Ki}}}]`, func(c linux) any { return c.Resources.MemoryLimitInBytes }, int64(2048)},
		{`overhead: {memory: 1Ki}`, func(c linux) any { return c.Overhead.MemoryLimitInBytes }, int64(1024)},
	} {
		require.Equal(t, tc.want, tc.part(linuxSandbox(podWith(t, tc.spec), &features{containers: true})), tc.spec)
	}
}

// TestHosts covers pods with their own network and with hostNetwork.
func TestHosts(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	require.NoError(t, err)
	defer func() { require.NoError(t, root.Close()) }()
	k := &Kubelet{root: root, config: Config{Root: root.Name(), ClusterDomain: "cluster.local"}}
	for _, tc := range []struct{ ip, spec, want string }{
		{"10.0.0.5", `{}`, "10.0.0.5\tweb\n"},
		{"10.0.0.5", `subdomain: db`, "10.0.0.5\tweb.db.default.svc.cluster.local\tweb\n"},
		{"10.0.0.5", `{subdomain: db, setHostnameAsFQDN: true}`, "10.0.0.5\tweb.db.default.svc.cluster.local\tweb\n"},
		{"10.0.0.5", `{subdomain: db, hostnameOverride: mail.org}`, "10.0.0.5\tmail.org\n"},
		{"127.0.0.5", `{}`, ""},
		{"127.0.0.5", `hostAliases: [{ip: 1.2.3.4, hostnames: [a, b]}]`, "1.2.3.4\ta\tb\n"},
		{"10.0.0.1", `hostNetwork: true`, ""},
		{"10.0.0.1", `{hostNetwork: true, hostAliases: [{ip: 1.2.3.4, hostnames: [a]}]}`, "1.2.3.4\ta\n"},
		{"10.0.0.5", `containers: [{name: a, volumeMounts: [{name: v, mountPath: /etc/hosts}]}]`, ""},
	} {
		pod := podWith(t, tc.spec)
		pod.Status.PodIP, pod.Status.PodIPs = tc.ip, []corev1.PodIP{{IP: tc.ip}}
		container := &corev1.Container{}
		if len(pod.Spec.Containers) > 0 {
			container = &pod.Spec.Containers[0]
		}
		m, err := k.hostsMount(pod, container)
		require.NoError(t, err)
		require.Equal(t, tc.want == "", m == nil, "%s %s", tc.ip, tc.spec)
		if m != nil {
			text, err := os.ReadFile(m.HostPath)
			require.NoError(t, err)
			if machine, _ := os.ReadFile(hostsPath); tc.ip == "127.0.0.5" && len(machine) > 0 { // not every system has one
				tc.want += strings.TrimRight(string(machine), "\n") + "\n" // a process pod keeps the machine's entries, after its own
			}
			require.True(t, strings.HasSuffix(string(text), tc.want), "%s %s: %s", tc.ip, tc.spec, text)
			require.Contains(t, string(text), "localhost")
		}
	}
}
