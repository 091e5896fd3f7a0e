package kubelet

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// The machine's resolver configuration. systemd-resolved writes one file that names only its stub resolver, whose address means something
// else in a pod, and a second file with its upstream servers.
const (
	resolverPath    = "/etc/resolv.conf"
	resolvedPath    = "/run/systemd/resolve/resolv.conf"
	resolvedAddress = "127.0.0.53"
)

// The limits of resolver libraries. Source: resolv.conf(5), and the API's own limits.
const (
	maxServers     = 3
	maxSearches    = 32
	maxSearchBytes = 2048
)

// resolver returns the machine's resolver configuration for pods.
func (k *Kubelet) resolver(f *features) (*runtimeapi.DNSConfig, error) {
	text, err := os.ReadFile(cmp.Or(k.config.ResolverConfig, resolverPath))
	if err != nil && (k.config.ResolverConfig != "" || !errors.Is(err, fs.ErrNotExist)) {
		return nil, fmt.Errorf("resolver configuration: %w", err)
	}
	out := parseResolver(string(text))
	if k.config.ResolverConfig == "" && f.containers && slices.Equal(out.Servers, []string{resolvedAddress}) {
		if text, err := os.ReadFile(resolvedPath); err == nil {
			return parseResolver(string(text)), nil
		}
	}
	return out, nil
}

// parseResolver reads a resolv.conf(5).
func parseResolver(text string) *runtimeapi.DNSConfig {
	out := &runtimeapi.DNSConfig{}
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		switch fields[0] {
		case "nameserver":
			out.Servers = append(out.Servers, fields[1])
		case "search", "domain": // the last one counts
			out.Searches = nil
			for _, s := range fields[1:] {
				if s != "." {
					out.Searches = append(out.Searches, strings.TrimSuffix(s, "."))
				}
			}
		case "options":
			for _, o := range fields[1:] {
				out.Options = withOption(out.Options, o)
			}
		}
	}
	return out
}

// withOption adds an option, such as ndots:5, or replaces the one of that name.
func withOption(options []string, option string) []string {
	name, _, _ := strings.Cut(option, ":")
	i := slices.IndexFunc(options, func(o string) bool { have, _, _ := strings.Cut(o, ":"); return have == name })
	if i < 0 {
		return append(options, option)
	}
	options = slices.Clone(options)
	options[i] = option
	return options
}

// dnsOf returns the resolver configuration of a pod. It is based on the machine's, unless the pod's DNS policy replaces that. over
// describes the entries that exceeded the limits.
func dnsOf(pod *corev1.Pod, machine *runtimeapi.DNSConfig, cluster []netip.Addr, domain string) (out *runtimeapi.DNSConfig, over string) {
	out = &runtimeapi.DNSConfig{Servers: machine.Servers, Searches: machine.Searches, Options: machine.Options}
	policy := cmp.Or(pod.Spec.DNSPolicy, corev1.DNSClusterFirst)
	clusterFirst := (policy == corev1.DNSClusterFirst && !pod.Spec.HostNetwork) || policy == corev1.DNSClusterFirstWithHostNet
	switch {
	case policy == corev1.DNSNone:
		out = &runtimeapi.DNSConfig{}
	case len(cluster) > 0 && clusterFirst:
		out.Servers = nil
		for _, a := range cluster {
			out.Servers = append(out.Servers, a.String())
		}
		out.Searches = append([]string{pod.Namespace + ".svc." + domain, "svc." + domain, domain}, machine.Searches...)
		out.Options = []string{"ndots:5"}
	}
	if more := pod.Spec.DNSConfig; more != nil {
		out.Servers = slices.Concat(out.Servers, more.Nameservers)
		out.Searches = slices.Concat(out.Searches, more.Searches)
		for _, o := range more.Options {
			option := o.Name
			if o.Value != nil && *o.Value != "" {
				option += ":" + *o.Value
			}
			out.Options = withOption(out.Options, option)
		}
	}
	servers, searches := distinct(out.Servers), distinct(out.Searches)
	out.Servers, out.Searches = servers[:min(len(servers), maxServers)], searches[:min(len(searches), maxSearches)]
	for len(strings.Join(out.Searches, " ")) > maxSearchBytes {
		out.Searches = out.Searches[:len(out.Searches)-1]
	}
	if left := slices.Concat(servers[len(out.Servers):], searches[len(out.Searches):]); len(left) > 0 {
		over = strings.Join(left, " ")
	}
	return out, over
}

// distinct removes duplicates.
func distinct(list []string) []string {
	var out []string
	for _, s := range list {
		if !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	return out
}

// dns returns the resolver configuration of a pod for the runtime. With nil, plain processes use the machine's own file, and so see changes
// to it.
func (k *Kubelet) dns(pod *corev1.Pod, f *features) (*runtimeapi.DNSConfig, error) {
	machine, err := k.resolver(f)
	if err != nil {
		return nil, err
	}
	out, over := dnsOf(pod, machine, k.config.ClusterDNS, k.config.ClusterDomain)
	if over != "" {
		k.event(pod, corev1.EventTypeWarning, "DNSConfigForming", "Too much for a resolver, and left out: %s", over)
	}
	wantsClusterDNS := !pod.Spec.HostNetwork && cmp.Or(pod.Spec.DNSPolicy, corev1.DNSClusterFirst) == corev1.DNSClusterFirst
	if f.containers && len(k.config.ClusterDNS) == 0 && wantsClusterDNS {
		k.event(pod, corev1.EventTypeWarning, "MissingClusterDNS", "Service names cannot be resolved: the kubelet has no Config.ClusterDNS")
	}
	same := slices.Equal(out.Servers, machine.Servers) && slices.Equal(out.Searches, machine.Searches) && slices.Equal(out.Options, machine.Options)
	if !f.containers && same && k.config.ResolverConfig == "" {
		return nil, nil
	}
	return out, nil
}
