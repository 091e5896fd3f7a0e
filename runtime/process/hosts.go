package process

import (
	"net/netip"
	"os"
	"slices"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

const (
	hostsPath = "/etc/hosts"

	// domainAnnotation is where the kubelet puts the DNS domain of a pod that has a subdomain.
	domainAnnotation = "keelson.dev/pod-domain"
)

// writeHosts writes a pod's /etc/hosts: its own name first, so that it wins over an entry of the machine with the same name.
func writeHosts(file string, addr netip.Addr, config *runtimeapi.PodSandboxConfig) error {
	names := config.Hostname
	if domain := config.Annotations[domainAnnotation]; domain != "" { // the full name first: it is the canonical one
		short, _, _ := strings.Cut(config.Hostname, ".")
		names = short + "." + domain + "\t" + short
	}
	machine, err := os.ReadFile(hostsPath)
	if err != nil {
		machine = []byte("127.0.0.1\tlocalhost\n")
	}
	text := "# Kubernetes-managed hosts file.\n" + addr.String() + "\t" + names + "\n" + string(machine)
	if err := writeFile(file, []byte(text)); err != nil {
		return err
	}
	return os.Chmod(file, 0o644)
}

// withHosts adds the mount of the pod's hosts file, if it has one and no other mount provides /etc/hosts.
func withHosts(mounts []mount, file string, readonly bool) []mount {
	provided := slices.ContainsFunc(mounts, func(m mount) bool { return m.At == hostsPath || m.At == "/etc" })
	if _, err := os.Stat(file); err != nil || provided {
		return mounts
	}
	return append(mounts, mount{From: file, At: hostsPath, Readonly: readonly})
}
