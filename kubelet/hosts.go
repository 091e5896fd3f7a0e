package kubelet

import (
	"errors"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/files"
)

const (
	hostsPath = "/etc/hosts"

	// annotationDomain tells the process runtime the DNS domain of a pod that has a subdomain. CRI has only the host name.
	annotationDomain = "keelson.dev/pod-domain"
)

// hostsMount gives containers an /etc/hosts with the name of their pod and its hostAliases. It returns nil if they use the runtime's file,
// or mount a volume there. For a pod with hostNetwork, the runtime's file is the machine's. The process runtime adds the pod's name to it
// if it can give the pod a host name, which only the runtime knows.
func (k *Kubelet) hostsMount(pod *corev1.Pod, spec *corev1.Container) (*runtimeapi.Mount, error) {
	if slices.ContainsFunc(spec.VolumeMounts, func(m corev1.VolumeMount) bool { return path.Clean(m.MountPath) == hostsPath }) {
		return nil, nil
	}
	ip, err := netip.ParseAddr(pod.Status.PodIP)
	if own := !pod.Spec.HostNetwork && err == nil && !ip.IsLoopback(); !own && len(pod.Spec.HostAliases) == 0 {
		return nil, nil
	}
	var machine []byte
	if pod.Spec.HostNetwork || ip.IsLoopback() {
		if machine, err = os.ReadFile(hostsPath); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
	}
	file := path.Join(podDir(string(pod.UID)), "etc-hosts")
	text := hostsOf(pod, k.config.ClusterDomain, string(machine))
	if old, err := k.root.ReadFile(file); err != nil || string(old) != text { // the pod's other containers are reading it
		if err := files.MkdirAllUnsyncedIn(k.root, path.Dir(file), 0o755); err != nil {
			return nil, err
		}
		if err := k.root.WriteFile(file, []byte(text), 0o644); err != nil {
			return nil, err
		}
	}
	if err := k.root.Chmod(file, 0o644); err != nil { // regardless of the umask
		return nil, err
	}
	return &runtimeapi.Mount{ContainerPath: hostsPath, HostPath: filepath.Join(k.config.Root, filepath.FromSlash(file))}, nil
}

// hostsOf returns the content of a pod's /etc/hosts. machine is the machine's file, for a pod with hostNetwork.
func hostsOf(pod *corev1.Pod, domain, machine string) string {
	var b strings.Builder
	line := func(ip string, names ...string) { b.WriteString(ip + "\t" + strings.Join(names, "\t") + "\n") }
	if pod.Spec.HostNetwork { // scripts recognize these files by their first line
		b.WriteString("# Kubernetes-managed hosts file (host network).\n" + strings.TrimRight(machine, "\n") + "\n")
	} else {
		b.WriteString("# Kubernetes-managed hosts file.\n")
		line("127.0.0.1", "localhost")
		line("::1", "localhost", "ip6-localhost", "ip6-loopback")
		names := []string{hostnameOf(pod, domain)}
		if d := domainOf(pod, domain); d != "" { // the full name first: it is the canonical one
			short, _, _ := strings.Cut(names[0], ".")
			names = []string{short + "." + d, short}
		}
		for _, ip := range pod.Status.PodIPs {
			line(ip.IP, names...)
		}
	}
	for _, a := range pod.Spec.HostAliases {
		line(a.IP, a.Hostnames...)
	}
	if !pod.Spec.HostNetwork && machine != "" { // last, so that the pod's own entries win
		b.WriteString(strings.TrimRight(machine, "\n") + "\n")
	}
	return b.String()
}
