package container

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/container/internal/sandbox"
)

const machineDNS = "etc/resolv.conf"

// requiresOwn reports whether the container cannot use the machine's network.
func (n Network) requiresOwn() bool { return n == OwnNetwork || n == IsolatedNetwork }

// chooseNetwork gives a sandbox a network of its own, unless it asks for the machine's or the runtime has only that.
func (r *run) chooseNetwork(ctx context.Context, config *runtimeapi.PodSandboxConfig) error {
	if !r.can.SandboxNetwork || r.Network == HostNetwork {
		return nil
	}
	switch ready, err := r.condition(ctx, runtimeapi.NetworkReady); {
	case err != nil:
		return err
	case ready:
		config.Linux.SecurityContext.NamespaceOptions.Network = runtimeapi.NamespaceMode_POD
		config.Hostname = strings.TrimRight(r.name[:min(len(r.name), 63)], "-.")
		config.DnsConfig = upstreamDNS(os.DirFS("/"))
		config.Linux.Sysctls = networkSysctls()
	case r.Network.requiresOwn():
		return errors.New("the container needs a network of its own, but the runtime has none: configure its CNI plugins")
	default:
		return errors.New("the runtime has no network for the container: configure its CNI plugins, " +
			"or ask for the machine's network with container.HostNetwork")
	}
	return nil
}

// findNetwork asks the runtime where the sandbox's own network is.
func (r *run) findNetwork(ctx context.Context) (address string, err error) {
	response, err := r.rt.PodSandboxStatus(ctx, r.sandboxID, true)
	r.namespaceFile = sandbox.ParseInfo(response.GetInfo()).Network
	return response.GetStatus().GetNetwork().GetIp(), err
}

// networkSysctls lets any user listen on low ports and ping, as Docker and containerd 2 do.
func networkSysctls() map[string]string {
	sysctls := map[string]string{}
	if _, err := os.Stat("/proc/sys/net/ipv4/ip_unprivileged_port_start"); err == nil {
		sysctls["net.ipv4.ip_unprivileged_port_start"] = "0"
	}
	groups, _ := os.ReadFile("/proc/self/gid_map")                           // only Linux has it
	if os.Geteuid() == 0 && strings.Contains(string(groups), "4294967295") { // a user namespace lacks most of the range
		sysctls["net.ipv4.ping_group_range"] = "0 2147483647"
	}
	return sysctls
}

// upstreamDNS returns the name servers behind the machine's if those are all on its loopback interface, which a container cannot reach
// from a network of its own. With nil, the runtime copies the machine's configuration.
func upstreamDNS(root fs.FS) *runtimeapi.DNSConfig {
	reachable := func(server string) bool { return !net.ParseIP(server).IsLoopback() }
	if slices.ContainsFunc(readDNS(root, machineDNS).Servers, reachable) {
		return nil
	}
	for _, name := range []string{"run/systemd/resolve/resolv.conf", "run/NetworkManager/no-stub-resolv.conf", "run/dnsmasq/resolv.conf"} {
		if upstream := readDNS(root, name); slices.ContainsFunc(upstream.Servers, reachable) {
			return upstream
		}
	}
	return nil
}

func readDNS(root fs.FS, name string) *runtimeapi.DNSConfig {
	data, _ := fs.ReadFile(root, name) // it need not exist
	config := &runtimeapi.DNSConfig{}
	for line := range strings.Lines(string(data)) {
		switch words := strings.Fields(line); {
		case len(words) < 2:
		case words[0] == "nameserver":
			config.Servers = append(config.Servers, words[1])
		case words[0] == "search":
			config.Searches = slices.DeleteFunc(words[1:], func(domain string) bool { return domain == "." })
		case words[0] == "options":
			config.Options = append(config.Options, words[1:]...)
		}
	}
	return config
}
