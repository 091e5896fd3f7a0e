package controlplane

import (
	"context"
	"net"
	"net/netip"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/cluster/systemobjects"
	"github.com/keelson-dev/keelson/internal/hostnet"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// bootstrapping is a context key whose value is the cluster that writes its built-in objects. An admission function that
// reads the cluster during such a write must not wait for it to be ready.
type bootstrapping struct{}

// withdrawWait bounds how long a member that stops takes to leave the kubernetes Service.
const withdrawWait = 2 * time.Second

// startBootstrap starts reconciling the built-in objects, and returns a function that stops it.
func (c *ControlPlane) startBootstrap(ctx context.Context) (stop func() error) {
	cfg := systemobjects.Config{
		Client: c.plane.As("kube-apiserver"), Kinds: c.plane.Kinds, Store: c.plane.Store, ServiceCIDRs: c.ext.ServiceCIDRs(), Failures: c.plane.Failures,
	}
	if cr := c.plane.Credentials; cr != nil {
		cfg.API = &systemobjects.API{
			Endpoint: c.plane.Advertised(false), ServicePort: 443, URL: c.externalURL(), Hosts: c.cfg.Hosts,
			CA: cr.Anchors, FrontProxyCA: cr.FrontProxyCA, StoreCAs: cr.Persist,
		}
	}
	c.ext.ConfigureObjects(&cfg)
	c.plane.Objects = systemobjects.New(cfg)
	g := rungroup.New(context.WithValue(ctx, bootstrapping{}, c))
	g.Go("built-in objects", c.plane.Objects.Run)
	return func() error {
		err := g.Stop()
		if c.plane.Store.Name() != "" && cfg.API != nil {
			last, cancel := context.WithTimeout(context.WithoutCancel(g.Context()), withdrawWait)
			defer cancel()
			if err := c.plane.Objects.Withdraw(last); err != nil {
				c.log.Info("cannot leave the kubernetes Service; the other members will remove this one", zap.Error(err))
			}
		}
		return err
	}
}

// externalURL is the API's URL for other machines: that of the listening address, or of this machine if that is a wildcard.
func (c *ControlPlane) externalURL() string {
	if at, ok := c.plane.Listener.Addr().(*net.TCPAddr); ok && at.IP.IsUnspecified() {
		if ip := hostnet.IP(); ip.IsValid() {
			return "https://" + netip.AddrPortFrom(ip, uint16(at.Port)).String()
		}
	}
	return "https://" + hostnet.Dialable(c.plane.Listener.Addr())
}
