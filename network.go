package keelson

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	goruntime "runtime"

	"github.com/keelson-dev/keelson/internal/cluster/systemobjects"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/kubernetes"
	"github.com/keelson-dev/keelson/internal/kubernetes/embeddednet"
)

// reservesNetwork reports whether the embedded network needs a prefix. Elsewhere than on Linux, pods share one address.
func (c *Cluster) reservesNetwork() bool { return c.cfg.EmbeddedNetwork && goruntime.GOOS == "linux" }

// prepareMachine finds the directory for nodes, and takes the embedded network of an earlier start. That waits for the previous process
// to exit, so it comes before the store is opened, and is undone after the store is closed.
func (c *Cluster) prepareMachine(ctx context.Context) (err error) {
	c.dir = c.core.Dir
	if c.dir == "" && (len(c.cfg.Nodes) > 0 || c.cfg.EmbeddedNetwork) { // otherwise a node that comes later brings its own
		if c.dir, err = os.MkdirTemp("", "keelson-"); err != nil {
			return fmt.Errorf("a temporary directory for nodes: %w", err)
		}
		c.core.Defer(func() error { return files.RemoveAll(c.dir) })
	}
	if c.reservesNetwork() {
		c.core.Defer(func() error { return c.network.Close() }) // chooseServiceCIDRs may set it
		c.network, err = embeddednet.Reopen(ctx, c.cfg.DataDir)
	}
	return err
}

// chooseServiceCIDRs takes the Service CIDRs from the Config, the embedded network or the store. It reserves an embedded network
// if no earlier start has left one.
func (c *Cluster) chooseServiceCIDRs(ctx context.Context) (err error) {
	var stored systemobjects.ServiceCIDRs
	if c.cfg.Member == nil && !c.cfg.ServiceRange.IsValid() || c.reservesNetwork() { // a member cannot read before it has quorum
		stored = systemobjects.StoredServiceCIDRs(ctx, c.core.Store)
	}
	if c.reservesNetwork() && c.network == nil {
		if c.network, err = embeddednet.Reserve(ctx, c.cfg.DataDir, stored.Primary); err != nil {
			return err
		}
	}
	cidrs := systemobjects.ServiceCIDRs{Primary: kubernetes.DefaultServiceCIDR()}
	switch {
	case c.cfg.ServiceRange.IsValid():
		cidrs.Primary = c.cfg.ServiceRange.Masked()
	case c.network != nil:
		cidrs.Primary = c.network.Services()
	case stored.Primary.IsValid() && !stored.Primary.Addr().IsLoopback():
		cidrs = stored
	}
	if c.cfg.SecondaryServiceRange.IsValid() {
		cidrs.Secondary = c.cfg.SecondaryServiceRange.Masked()
	}
	if err := checkFamilies(cidrs.Primary, c.cfg.SecondaryServiceRange); err != nil {
		return err
	}
	return c.core.SetServiceCIDRs(ctx, cidrs)
}

// checkServiceRanges validates ServiceRange and SecondaryServiceRange.
func (c *Config) checkServiceRanges() error {
	for i, cidr := range []netip.Prefix{c.ServiceRange, c.SecondaryServiceRange} {
		field := []string{"ServiceRange", "SecondaryServiceRange"}[i]
		switch {
		case !cidr.IsValid():
		case cidr.Addr().Is4In6() || cidr.Bits() > cidr.Addr().BitLen()-2:
			return fmt.Errorf("keelson: %s: %s, want an IPv4 prefix of at most 30 bits or an IPv6 prefix of at most 126 bits", field, cidr)
		case cidr.Addr().Is6() && c.Proxy != nil && c.Proxy.Dataplane == nil:
			return fmt.Errorf("keelson: %s: %s: the embedded network is IPv4 only: set Proxy.Dataplane to a kernel dataplane", field, cidr)
		}
	}
	if err := checkFamilies(c.ServiceRange, c.SecondaryServiceRange); err != nil {
		return fmt.Errorf("keelson: %w", err)
	}
	return nil
}

func checkFamilies(primary, secondary netip.Prefix) error {
	if primary.IsValid() && secondary.IsValid() && primary.Addr().Is4() == secondary.Addr().Is4() {
		return fmt.Errorf("SecondaryServiceRange: %s, want the other IP family than that of the primary Service CIDR %s", secondary, primary)
	}
	return nil
}
