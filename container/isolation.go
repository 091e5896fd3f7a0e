package container

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"

	"go.uber.org/zap"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/container/internal/sandbox"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// isolate filters the network of a sandbox that has no container yet.
func (r *run) isolate(ctx context.Context, config *runtimeapi.PodSandboxConfig) error {
	if r.Network != IsolatedNetwork || r.simulated(ctx) {
		return nil
	}
	f := &sandbox.Firewall{}
	f.Address, _ = netip.ParseAddr(r.state.Address) // Apply fails without one
	for _, m := range config.PortMappings {
		if m.Protocol == runtimeapi.Protocol_UDP {
			f.UDP = append(f.UDP, m.ContainerPort)
		} else {
			f.TCP = append(f.TCP, m.ContainerPort)
		}
	}
	dns := config.DnsConfig
	if dns == nil {
		dns = readDNS(os.DirFS("/"), machineDNS)
	}
	allowed := slices.Clone(r.Egress)
	for _, server := range dns.Servers {
		allowed = append(allowed, net.JoinHostPort(server, "53"))
	}
	for _, text := range allowed {
		if d, ok := sandbox.ParseDestination(text); ok { // a resolver also skips an invalid server
			f.Allowed = append(f.Allowed, d)
		}
	}
	r.state.Firewall = f
	return r.applyFirewall(ctx)
}

func (r *run) applyFirewall(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if r.subnets, err = sandbox.Subnets(); err == nil {
		err = r.state.Firewall.Apply(ctx, r.namespaceFile, r.subnets)
	}
	if err != nil {
		return fmt.Errorf("cannot isolate the container's network: %w", err)
	}
	return nil
}

// keepIsolated updates the rules when the machine gets other addresses, until ctx is canceled.
func (r *run) keepIsolated(ctx context.Context) {
	for r.state.Firewall != nil && rungroup.Sleep(ctx, healthInterval) {
		if now, err := sandbox.Subnets(); err != nil || slices.Equal(now, r.subnets) {
			continue
		}
		if err := r.applyFirewall(ctx); err != nil && ctx.Err() == nil {
			r.Logger.Error("restarting a container", zap.String("unit", r.name), zap.Error(err))
			r.restart("its network is no longer isolated")
			return
		}
	}
}
