package keelson

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	goruntime "runtime"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/cluster/systemobjects"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/hostnet"
	"github.com/keelson-dev/keelson/internal/kubernetes/embeddednet"
)

// kubernetes is the assembly.Extension that adds the rest of Kubernetes to package controlplane. It is a type of its own so
// that these methods are not part of Cluster's API.
type kubernetes struct{ *Cluster }

// reservesNetwork reports whether the embedded network needs a prefix. Elsewhere than on Linux, pods share one address.
func (c *Cluster) reservesNetwork() bool { return c.cfg.EmbeddedNetwork && goruntime.GOOS == "linux" }

// BeforeStore implements assembly.Extension.
func (c kubernetes) BeforeStore(ctx context.Context) (err error) {
	c.dir = c.plane.Dir
	if c.dir == "" && (len(c.cfg.Nodes) > 0 || c.cfg.EmbeddedNetwork) { // otherwise a node that comes later brings its own
		if c.dir, err = os.MkdirTemp("", "keelson-"); err != nil {
			return fmt.Errorf("a temporary directory for nodes: %w", err)
		}
	}
	if c.reservesNetwork() { // before the store, because this waits for the previous process to exit
		c.network, err = embeddednet.Reopen(ctx, c.cfg.DataDir)
	}
	return err
}

// AfterStore implements assembly.Extension.
func (c kubernetes) AfterStore(ctx context.Context) (err error) {
	if c.cfg.Member == nil && !c.cfg.ServiceRange.IsValid() || c.reservesNetwork() { // a member cannot read before it has quorum
		c.storedCIDRs = systemobjects.StoredServiceCIDRs(ctx, c.plane.Store)
	}
	if c.reservesNetwork() && c.network == nil {
		if c.network, err = embeddednet.Reserve(ctx, c.cfg.DataDir, c.storedCIDRs.Primary); err != nil {
			return err
		}
	}
	return checkFamilies(c.ServiceCIDRs().Primary, c.cfg.SecondaryServiceRange)
}

// ServiceCIDRs implements assembly.Extension.
func (c kubernetes) ServiceCIDRs() systemobjects.ServiceCIDRs {
	cidrs := systemobjects.ServiceCIDRs{Primary: netip.MustParsePrefix("10.96.0.0/16")}
	switch stored := c.storedCIDRs; {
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
	return cidrs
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

// ConfigureObjects implements assembly.Extension.
func (c kubernetes) ConfigureObjects(cfg *systemobjects.Config) {
	cfg.DNS = c.cfg.DNS
	cfg.StorageClass = len(c.cfg.Nodes) > 0 && c.plane.Controllers["localvolume"]
	cfg.JoinObjects = len(c.cfg.NodeIPAM.Ranges) > 0 && c.plane.Serves("configmaps")
	if cfg.API == nil {
		return
	}
	if p := c.cfg.FrontProxy; p != nil {
		cfg.API.Authentication = &p.Authentication
	}
	cfg.API.Endpoint = c.plane.Advertised(c.cfg.EmbeddedNetwork)
	if at, primary := cfg.API.Endpoint, cfg.ServiceCIDRs.Primary; at.IsValid() && at.Addr().Is6() != primary.Addr().Is6() {
		if ip := hostnet.IPOfFamily(primary.Addr().Is6()); ip.IsValid() && hostnet.IsWildcard(c.plane.Listener.Addr()) {
			cfg.API.Endpoint = netip.AddrPortFrom(ip, at.Port())
		} else {
			c.log.Warn("pods cannot reach the kubernetes Service: listen on an address of the primary Service CIDR's IP family",
				zap.Stringer("address", at), zap.Stringer("serviceCIDR", primary))
		}
	}
	if port := cfg.API.Endpoint.Port(); c.cfg.EmbeddedNetwork && port >= 1024 {
		cfg.API.ServicePort = int32(port) // which the proxy can listen on without privileges
	}
}

// Close implements assembly.Extension.
func (c kubernetes) Close() error {
	if c.hooks != nil {
		c.hooks.Close()
	}
	err := c.network.Close()
	if c.cfg.DataDir == "" && c.dir != "" {
		err = errors.Join(err, files.RemoveAll(c.dir))
	}
	return err
}
