package container

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"go.uber.org/zap"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/container/internal/sandbox"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// guardFile, in the directory of a run, holds its sandbox.Guard.
const guardFile = "guard.json"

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

// applyFirewall installs the rules in the sandbox, and its guard on the machine.
func (r *run) applyFirewall(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	subnets, err := sandbox.Subnets()
	if err == nil {
		err = r.state.Firewall.Apply(ctx, r.namespaceFile, subnets)
	}
	if err == nil {
		err = r.installGuard(ctx)
	}
	if err != nil {
		return fmt.Errorf("cannot isolate the container's network: %w", err)
	}
	r.subnets = subnets
	return nil
}

// installGuard records the guard first, so that a later process can remove it after a crash.
func (r *run) installGuard(ctx context.Context) error {
	guard, err := sandbox.NewGuard(r.namespaceFile)
	if err != nil {
		return err
	}
	if !slices.Equal(guard.MACs, r.guard.MACs) {
		if err := saveJSON(filepath.Join(r.dir, guardFile), guard); err != nil {
			// A full disk must not stop a container that is running. The rules that then remain match no other.
			r.Logger.Warn("cannot record a container's firewall rules", zap.String("unit", r.name), zap.Error(err))
		}
	}
	r.guard = guard
	return guard.Install(ctx, r.state.Firewall.Allowed)
}

// removeGuard removes the guard of a run whose sandboxes are gone, if it has one. It returns an error if a retry could help.
func (e *engine) removeGuard(ctx context.Context, runID string) error {
	var guard sandbox.Guard
	err := loadJSON(filepath.Join(e.runDir(runID), guardFile), &guard)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		e.Logger.Warn("cannot read which firewall rules a container has left", zap.String("run", runID), zap.Error(err))
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := guard.Remove(ctx); err != nil {
		return fmt.Errorf("remove its firewall rules: %w", err)
	}
	return nil
}

// renewIsolation gives an adopted container the rules of this release. It fails for a sandbox that has stopped, whose result must not be
// replaced by a restart, so it leaves a failure to keepIsolated.
func (r *run) renewIsolation(ctx context.Context) {
	if r.state.Firewall != nil {
		_ = r.applyFirewall(ctx)
	}
}

// keepIsolated updates the rules when the machine gets other addresses or loses the guard, until ctx is canceled.
func (r *run) keepIsolated(ctx context.Context) {
	for r.state.Firewall != nil && rungroup.Sleep(ctx, healthInterval) {
		now, err := sandbox.Subnets()
		if err != nil || (slices.Equal(now, r.subnets) && r.guard.Installed()) {
			continue
		}
		if err := r.applyFirewall(ctx); err != nil && ctx.Err() == nil {
			r.Logger.Error("restarting a container", zap.String("unit", r.name), zap.Error(err))
			r.restart("its network is no longer isolated")
			return
		}
	}
}
