package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/kubelet/podnetwork"
	"github.com/keelson-dev/keelson/proxy/networkpolicy"
	"github.com/keelson-dev/keelson/proxy/nftables"
	"github.com/keelson-dev/keelson/runtime/cri"
)

// addContainerNode makes this machine a node that runs containers, with a pod network, Services and DNS. The caller closes the runtime.
func (o *options) addContainerNode(ctx context.Context) (*cri.Runtime, error) {
	cfg := &o.cfg
	address, err := machineAddress(cfg.Listen, o.podCIDRs[0])
	if err != nil {
		return nil, err
	}
	host, err := os.Hostname()
	if err != nil {
		return nil, err
	}
	node := keelson.NodeConfig{Name: strings.ToLower(host), PreferStandardLayout: o.preferStandard}
	node.Kubelet.Address, node.Kubelet.StandardLayout = address.String(), o.standard
	for _, cidr := range o.podCIDRs {
		if cidr.Addr().Is4() != address.Is4() {
			other, err := interfaceAddress(cidr)
			if err != nil {
				return nil, err
			}
			node.Kubelet.SecondaryAddress = other.String()
		}
	}
	if cfg.DNS != "" {
		server, err := netip.ParseAddrPort(cfg.DNS)
		if err != nil || server.Port() != 53 || !server.Addr().IsGlobalUnicast() {
			return nil, fmt.Errorf("--dns %s: containers need port 53 of an address that they reach, such as %s", cfg.DNS, netip.AddrPortFrom(address, 53))
		}
		node.Kubelet.ClusterDNS = []netip.Addr{server.Addr()}
	}
	if err := os.MkdirAll(o.cni, 0o755); err != nil {
		return nil, fmt.Errorf("--cni: %w", err)
	}
	if node.Network, err = podnetwork.New(podnetwork.Config{CNIDir: o.cni, Logger: cfg.Logger}); err != nil {
		return nil, err
	}
	if cfg.NetworkPolicy {
		if node.NetworkPolicy, err = networkpolicy.New(networkpolicy.Config{Logger: cfg.Logger}); err != nil {
			return nil, err
		}
	}
	dataplane, err := nftables.New(nftables.Config{PodCIDRs: cfg.NodeIPAM.Ranges, Logger: cfg.Logger})
	if err != nil {
		return nil, err
	}
	containers, err := cri.Dial(ctx, o.runtime, cri.Config{SharedMachine: o.shared})
	if err != nil {
		return nil, fmt.Errorf("--runtime: %w", err)
	}
	node.Runtime = containers
	cfg.Nodes, cfg.Proxy = []keelson.NodeConfig{node}, &keelson.ProxyConfig{Dataplane: dataplane, HealthzAddress: healthzAddress(o.healthz, o.healthzGiven, cfg.Logger)}
	return containers, nil
}

// machineAddress returns where pods reach this machine: the address of --listen or, for a wildcard, that of the first interface.
func machineAddress(listen string, pods netip.Prefix) (netip.Addr, error) {
	host, _, _ := net.SplitHostPort(listen)
	if address, err := netip.ParseAddr(host); host != "" && (err != nil || !address.IsUnspecified()) {
		if !address.IsGlobalUnicast() {
			return address, fmt.Errorf("--listen %s: containers cannot reach it: want 0.0.0.0 or one of this machine's IP addresses", listen)
		}
		return address, nil
	}
	return interfaceAddress(pods)
}

// interfaceAddress returns this machine's first address that has the IP family of a pod CIDR, and lies outside it.
func interfaceAddress(pods netip.Prefix) (netip.Addr, error) {
	addresses, err := net.InterfaceAddrs()
	for _, a := range addresses {
		prefix, err := netip.ParsePrefix(a.String())
		sameFamily := err == nil && prefix.Addr().Is4() == pods.Addr().Is4()
		if sameFamily && prefix.Addr().IsGlobalUnicast() && !pods.Contains(prefix.Addr()) {
			return prefix.Addr(), nil
		}
	}
	return netip.Addr{}, errors.Join(fmt.Errorf("--runtime: this machine has no address of the IP family of the pod CIDR %s, other than loopback", pods), err)
}
