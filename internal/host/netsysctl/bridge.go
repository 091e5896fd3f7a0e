package netsysctl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
)

// FilterBridges passes bridged IPv4 and IPv6 packets through netfilter, and loads br_netfilter if it is missing. Without
// it, traffic between two pods on one bridge skips Service NAT and NetworkPolicies.
func (d Dir) FilterBridges(ctx context.Context) error {
	if _, err := os.Stat(filepath.Join(string(d), "bridge")); errors.Is(err, fs.ErrNotExist) {
		if out, err := exec.CommandContext(ctx, "modprobe", "br_netfilter").CombinedOutput(); err != nil {
			return fmt.Errorf("the kernel module br_netfilter is not loaded: run modprobe br_netfilter, and list it in /etc/modules-load.d: %w: %s", err, bytes.TrimSpace(out))
		}
	}
	return errors.Join(d.set("bridge/bridge-nf-call-iptables", 1), d.set("bridge/bridge-nf-call-ip6tables", 1))
}
