package plane

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/internal/conn/deadpeer"
	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/plane/systemobjects"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// minSharedMemory is the lowest memory limit from which the shares of clients are derived. With less, one operator could not start its
// informers.
const minSharedMemory = 256 << 20

// vanishedAfter is how long a client may leave packets unacknowledged. It lets exec survive a short network outage.
const vanishedAfter = time.Minute

func (c *Core) newBudget() *shares.Budget {
	memory := max(c.offer.Memory, minSharedMemory)
	return shares.New(shares.Config{Memory: memory, Connections: c.maxConnections(), Logger: c.log.Named("limits")})
}

// Listen loads the certificates and opens the listener, if there is an HTTPS API.
func (c *Core) Listen(ctx context.Context) error {
	if !c.cfg.serves() {
		return nil
	}
	cfg := clusterpki.Config{
		Store: c.Store, Member: c.Store.Name() != "", Logger: c.log.Named("pki"), Hosts: clusterpki.ServerHosts(c.cfg.Listen, c.cfg.Hosts),
		Lifetime: c.cfg.CertificateLifetime, Metrics: c.Metrics, Failures: c.Failures,
	}
	if m := c.cfg.Member; m != nil {
		cfg.MemberTLS = m.TLS
	}
	if cidr := c.ServiceCIDRs.Primary; cidr.IsValid() {
		cfg.Hosts = append(cfg.Hosts, systemobjects.ServiceIP(cidr).String())
	}
	if c.cfg.DataDir != "" {
		cfg.Dir = filepath.Join(c.Dir, "pki")
	}
	var err error
	if c.Credentials, err = clusterpki.Open(ctx, cfg); err != nil {
		return fmt.Errorf("CA: %w", err)
	}
	c.Gate = flow.New(flow.Config{Seats: c.cfg.MaxRequests, Logger: c.log.Named("flow")})
	c.Tunnels = c.newHub()
	if err := c.openListener(ctx); err != nil {
		return err
	}
	if c.Listener = c.listener; c.splitter != nil {
		c.Listener = c.splitter.API()
	}
	c.Defer(c.closeListener)
	return nil
}

func (c *Core) closeListener() error {
	if err := c.Listener.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// openListener opens the API's port, unless it is open already.
func (c *Core) openListener(ctx context.Context) (err error) {
	if c.listener != nil {
		return nil
	}
	if c.listener = c.cfg.Listener; c.listener == nil {
		if c.listener, err = (&net.ListenConfig{Control: hostnet.LimitUnsent}).Listen(ctx, "tcp", c.cfg.Listen); err != nil {
			return fmt.Errorf("listen on %s: %w", c.cfg.Listen, hostnet.ExplainListen(err))
		}
	}
	c.listener = deadpeer.Watch(c.listener, vanishedAfter)
	if c.checkGrowth() == nil {
		c.splitter = membership.Split(c.listener)
	}
	return nil
}

func (c *Core) closeSplitter() error {
	if c.splitter == nil {
		return nil
	}
	return c.splitter.Close()
}

func (c *Core) URL() string {
	if !rungroup.IsClosed(c.ready) || c.Listener == nil {
		return ""
	}
	return "https://" + hostnet.Dialable(c.Listener.Addr())
}

// externalURL is the API's URL for other machines: that of the listening address, or of this machine if that is a wildcard.
func (c *Core) externalURL() string {
	if at, ok := c.Listener.Addr().(*net.TCPAddr); ok && at.IP.IsUnspecified() {
		if ip := hostnet.IP(); ip.IsValid() {
			return "https://" + netip.AddrPortFrom(ip, uint16(at.Port)).String()
		}
	}
	return "https://" + hostnet.Dialable(c.Listener.Addr())
}

// Advertised returns where other machines reach the HTTPS API, or an invalid address if they do not. With loopback, the
// clients are processes of this machine.
func (c *Core) Advertised(loopback bool) netip.AddrPort {
	at, err := netip.ParseAddrPort(c.Listener.Addr().String())
	if err != nil {
		return netip.AddrPort{}
	}
	switch ip := at.Addr().Unmap(); {
	case loopback && (ip.IsLoopback() || ip.IsUnspecified()):
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), at.Port())
	case ip.IsLoopback():
		return netip.AddrPort{}
	case !ip.IsUnspecified():
		return netip.AddrPortFrom(ip, at.Port())
	}
	if ip := hostnet.IP(); ip.IsValid() {
		return netip.AddrPortFrom(ip, at.Port())
	}
	return netip.AddrPort{}
}
