package kubelet

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// domainOf returns the DNS domain of a pod, or "" if it has no subdomain.
func domainOf(pod *corev1.Pod, domain string) string {
	if pod.Spec.Subdomain == "" || pod.Spec.HostnameOverride != nil {
		return ""
	}
	return pod.Spec.Subdomain + "." + pod.Namespace + ".svc." + domain
}

// linuxSandbox returns the settings that the containers of a pod share.
func linuxSandbox(pod *corev1.Pod, f *features) *runtimeapi.LinuxPodSandboxConfig {
	security := &runtimeapi.LinuxSandboxSecurityContext{
		NamespaceOptions: namespaces(pod), Privileged: privileged(pod),
		// The sandbox's own process runs none of the pod's code, so this profile is always enough.
		Seccomp: &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_RuntimeDefault},
	}
	out := &runtimeapi.LinuxPodSandboxConfig{
		CgroupParent: f.cgroupParent(), SecurityContext: security, Resources: sandboxResources(pod), Overhead: linuxResources(nil, pod.Spec.Overhead),
	}
	sc := pod.Spec.SecurityContext
	if sc == nil {
		return out
	}
	if security.RunAsUser = int64Value(sc.RunAsUser); sc.RunAsUser != nil { // a group without a user is an error
		security.RunAsGroup = int64Value(sc.RunAsGroup)
	}
	security.SupplementalGroups, security.SupplementalGroupsPolicy = groupsOf(sc)
	security.SelinuxOptions = selinux(sc.SELinuxOptions)
	for _, s := range sc.Sysctls {
		if out.Sysctls == nil {
			out.Sysctls = map[string]string{}
		}
		out.Sysctls[sysctlName(s.Name)] = s.Value
	}
	return out
}

// privileged reports whether any container of a pod is privileged, which the runtime must know when it creates the sandbox.
func privileged(pod *corev1.Pod) bool {
	is := func(c corev1.Container) bool {
		return c.SecurityContext != nil && optional(c.SecurityContext.Privileged)
	}
	return slices.ContainsFunc(pod.Spec.Containers, is) || slices.ContainsFunc(pod.Spec.InitContainers, is) ||
		slices.ContainsFunc(pod.Spec.EphemeralContainers, func(e corev1.EphemeralContainer) bool { return is(*podstate.SpecOf(&e)) })
}

func int64Value(v *int64) *runtimeapi.Int64Value {
	if v == nil {
		return nil
	}
	return &runtimeapi.Int64Value{Value: *v}
}

func namespaces(pod *corev1.Pod) *runtimeapi.NamespaceOption {
	n := &runtimeapi.NamespaceOption{Pid: runtimeapi.NamespaceMode_CONTAINER}
	if pod.Spec.HostNetwork {
		n.Network = runtimeapi.NamespaceMode_NODE
	}
	if pod.Spec.HostIPC {
		n.Ipc = runtimeapi.NamespaceMode_NODE
	}
	switch {
	case pod.Spec.HostPID:
		n.Pid = runtimeapi.NamespaceMode_NODE
	case optional(pod.Spec.ShareProcessNamespace):
		n.Pid = runtimeapi.NamespaceMode_POD
	}
	return n
}
