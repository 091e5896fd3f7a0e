package assembly

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/cluster/clusterpki"
	"github.com/keelson-dev/keelson/internal/cluster/systemobjects"
	"github.com/keelson-dev/keelson/internal/hostnet"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/store"
)

// LeaderLease is the Lease in kube-system by which members elect the one that runs the controllers.
const LeaderLease = "keelson"

// Plane is the inside of a control plane. The core sets the fields in this order, and changes none once it is ready.
type Plane struct {
	// Standalone is why this control plane cannot have other members, or nil. The extension sets it.
	Standalone error

	Kinds       *kind.Set       // the selected built-in kinds and the application's
	Controllers map[string]bool // the built-in ones that run
	Failures    *rungroup.Failures
	Metrics     prometheus.Registerer // for all components but the API server; nil if nobody reads them

	// Scheduler waits for the scheduler, and fails if it does not run in this control plane.
	Scheduler func(ctx context.Context) (*scheduler.Scheduler, error)

	Dir         string // the absolute DataDir; empty without one
	Store       *store.Store
	AccountKeys *clusterpki.AccountKeys
	Credentials *clusterpki.Credentials // nil without an HTTPS API, like Gate and Listener
	Gate        *flow.Gate
	Listener    net.Listener
	Server      *apiserver.Server
	Objects     *systemobjects.Reconciler

	delegating      sync.Mutex
	own, aggregated []wire.Delegate
}

// AddDelegate serves an API group that the control plane computes.
func (p *Plane) AddDelegate(d wire.Delegate) {
	p.delegating.Lock()
	defer p.delegating.Unlock()
	p.own = append(p.own, d)
	p.publishDelegates()
}

// SetDelegates is Server.SetDelegates for aggregated API servers. It keeps those of AddDelegate, unless they are for the same version.
func (p *Plane) SetDelegates(all []wire.Delegate) {
	p.delegating.Lock()
	defer p.delegating.Unlock()
	p.aggregated = all
	p.publishDelegates()
}

func (p *Plane) publishDelegates() {
	all := slices.Clone(p.aggregated)
	for _, d := range p.own {
		if !slices.ContainsFunc(all, func(other wire.Delegate) bool { return other.GroupVersion == d.GroupVersion }) {
			all = append(all, d)
		}
	}
	p.Server.SetDelegates(all)
}

// As returns the client of one of the control plane's own components.
func (p *Plane) As(component string) client.Client { return p.Server.Client(authn.System(component)) }

// Missing returns those of some resources that are not served.
func (p *Plane) Missing(resources ...string) []string {
	served := p.Kinds.All()
	return slices.DeleteFunc(slices.Clone(resources), func(name string) bool {
		return slices.ContainsFunc(served, func(k *kind.Kind) bool { return k.String() == name })
	})
}

// Serves reports whether all of some resources are served.
func (p *Plane) Serves(resources ...string) bool { return len(p.Missing(resources...)) == 0 }

// Require returns an error that names the resources that a feature needs and that are not served.
func (p *Plane) Require(feature string, resources ...string) error {
	if missing := p.Missing(resources...); len(missing) > 0 {
		return fmt.Errorf("keelson: %s needs %s in APIs", feature, strings.Join(missing, ", "))
	}
	return nil
}

// RequireControllers is Require for built-in controllers.
func (p *Plane) RequireControllers(feature string, names ...string) error {
	if missing := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return p.Controllers[name] }); len(missing) > 0 {
		return fmt.Errorf("keelson: %s needs %s in BuiltinControllers", feature, strings.Join(missing, ", "))
	}
	return nil
}

// Advertised returns where other machines reach the HTTPS API, or an invalid address if they do not. With loopback, the
// clients are processes of this machine.
func (p *Plane) Advertised(loopback bool) netip.AddrPort {
	at, err := netip.ParseAddrPort(p.Listener.Addr().String())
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
