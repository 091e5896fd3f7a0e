package unitproxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/proxy"
)

const (
	minSyncPeriod = 10 * time.Millisecond // changes within it are applied together
	retryDelay    = 2 * time.Second
	verifyPeriod  = 30 * time.Second // of a proxy.Verifier
)

// Config specifies what a dataplane serves.
type Config struct {
	// Routes must not be empty. A port of a set can have one for each address family, and any number with a Filter.
	Routes []Route

	// Logger receives the dataplane's errors, such as an address that is in use. Nil discards them.
	Logger *zap.Logger
}

// Route forwards an address to a port of a set's units.
type Route struct {
	// Address is where clients connect. Only units with an address of the same family are used, and those at a loopback address only if
	// this is one too.
	Address netip.AddrPort

	// Units is the kind of the units, and not that of the set. Namespace is empty if it is cluster-scoped.
	Units          *kind.Kind
	Namespace, Set string

	// Port is one of the units' Needs.Ports.
	Port agent.Port

	// Filter selects among the units. Nil means all.
	Filter *Filter
}

// Run keeps a dataplane up to date until ctx is canceled, and then returns nil. It fails only if cfg is invalid, and retries what the
// dataplane rejects. The dataplane must have no other user, and the caller closes it.
func Run(ctx context.Context, c client.Client, dataplane proxy.Dataplane, cfg Config) error {
	b := &balancer{
		dataplane: dataplane, log: cmp.Or(cfg.Logger, zap.NewNop()),
		sets: map[setKey]*controller.Informer[kind.Instance]{}, changed: make(chan struct{}, 1),
	}
	if c == nil || dataplane == nil || len(cfg.Routes) == 0 {
		return errors.New("unitproxy: Run needs a client, a dataplane and Config.Routes")
	}
	for i := range cfg.Routes {
		if err := b.addRoute(c, &cfg.Routes[i]); err != nil {
			return fmt.Errorf("unitproxy: Routes[%d]: %w", i, err)
		}
	}
	var running sync.WaitGroup
	defer running.Wait()
	for key, units := range b.sets {
		status, _ := agentapi.LocateStatus[agent.UnitStatus](key.units.GoType()) // addRoute has checked it
		following := undecodable.AllowWithStatus(ctx, key.units, status)
		running.Go(func() { _ = units.Run(following) }) // fails only if it runs twice
	}
	for _, units := range b.sets {
		if units.Wait(ctx) != nil {
			return nil //nolint:nilerr // ctx is canceled
		}
	}
	b.run(ctx)
	return nil
}

type balancer struct {
	dataplane proxy.Dataplane
	log       *zap.Logger
	routes    []route // in the order of a table
	sets      map[setKey]*controller.Informer[kind.Instance]
	changed   chan struct{}
}

type setKey struct {
	units           *kind.Kind
	namespace, name string
}

type route struct {
	Route
	name   proxy.ServicePortName
	units  *controller.Informer[kind.Instance]
	status func(unit any) *agent.UnitStatus
}

func (b *balancer) addRoute(c client.Client, r *Route) error {
	if err := r.validate(); err != nil {
		return err
	}
	status, err := agentapi.LocateStatus[agent.UnitStatus](r.Units.GoType())
	if err != nil {
		return fmt.Errorf("Units: %s: %w", r.Units, err)
	}
	name := proxy.ServicePortName{Namespace: r.Namespace, Name: r.Set, Port: r.Port.Name}
	if r.Filter != nil { // each rule needs its own name
		name.Port += fmt.Sprint(".", len(b.routes))
	}
	at, duplicate := slices.BinarySearchFunc(b.routes, r, func(other route, r *Route) int {
		return cmp.Or(other.name.Compare(name), cmp.Compare(other.Address.Addr().BitLen(), r.Address.Addr().BitLen()))
	})
	if duplicate || slices.ContainsFunc(b.routes, func(o route) bool { return o.Address == r.Address && o.Port.UDP == r.Port.UDP }) {
		return fmt.Errorf("an earlier route also has %s or %s: list each once", name, r.Address)
	}
	key := setKey{r.Units, r.Namespace, r.Set}
	if b.sets[key] == nil {
		b.sets[key] = controller.NewInformer(c, kind.Untyped(r.Units), controller.InformerConfig{
			Namespace: r.Namespace, LabelSelector: agent.SetLabel + "=" + r.Set, Logger: b.log,
		})
		b.sets[key].OnChange(func(_, _ kind.Instance) {
			rungroup.Notify(b.changed)
		})
	}
	b.routes = slices.Insert(b.routes, at, route{*r, name, b.sets[key], status})
	return nil
}

func (r *Route) validate() error {
	switch {
	case !agentapi.IsUnitIP(r.Address.Addr()) || r.Address.Port() == 0:
		return fmt.Errorf("Address: %s, want a unicast IP address and a port", r.Address)
	case r.Units == nil || r.Units.GoType() == nil:
		return errors.New("Units: required")
	case r.Units.Namespaced != (r.Namespace != ""):
		return fmt.Errorf("Namespace: %q, want one if and only if %s is namespaced", r.Namespace, r.Units)
	case r.Set == "" || len(validation.IsValidLabelValue(r.Set)) > 0:
		return fmt.Errorf("Set: %q, want the name of a set", r.Set)
	case len(validation.IsDNS1123Label(r.Port.Name)) > 0:
		return fmt.Errorf("Port: %q, want a name in the units' Needs.Ports", r.Port.Name)
	case r.Port.Private:
		return fmt.Errorf("Port: %s is private: publish it, or use a gateway", r.Port.Name)
	case r.Filter != nil && (r.Filter.matches == nil || !r.Units.GoType().AssignableTo(r.Filter.unitType)):
		return fmt.Errorf("Filter: want one from Where, with a function that takes %s", r.Units.GoType())
	}
	return nil
}

func (b *balancer) run(ctx context.Context) {
	failures, verify := rungroup.NewFailures(b.log), time.Tick(verifyPeriod)
	var applied proxy.Table // empty if it must be applied again
	for rungroup.Sleep(ctx, minSyncPeriod) {
		var retry <-chan time.Time
		table, unusable := b.table()
		failures.Report("routes", unusable)
		if !table.Equal(applied) {
			err := b.dataplane.Apply(ctx, table)
			if applied = table; err != nil {
				applied, retry = proxy.Table{}, time.After(retryDelay)
			}
			if ctx.Err() == nil {
				failures.Report("dataplane", err)
			}
		}
		select {
		case <-ctx.Done():
		case <-b.changed:
		case <-retry:
		case <-verify:
			if v, ok := b.dataplane.(proxy.Verifier); ok && v.Verify(ctx) != nil {
				applied = proxy.Table{}
			}
		}
	}
}

// table returns a rule for each route. The error is about available units that a route cannot use.
func (b *balancer) table() (table proxy.Table, unusable error) {
	for i := range b.routes {
		rule, err := b.routes[i].rule()
		table.Rules, unusable = append(table.Rules, rule), errors.Join(unusable, err)
	}
	return table, unusable
}

func (r *route) rule() (rule proxy.Rule, unusable error) {
	// Kernel dataplanes masquerade the traffic to an external address, so that the responses of other machines return through this one.
	rule = proxy.Rule{Name: r.name, Protocol: corev1.ProtocolTCP, IPv6: r.Address.Addr().Is6(), ExternalIPs: []netip.AddrPort{r.Address}}
	if r.Port.UDP {
		rule.Protocol = corev1.ProtocolUDP
	}
	published := agent.Port{Name: r.Port.Name, UDP: r.Port.UDP} // as a status shows it

	backends := map[netip.AddrPort]bool{} // whether each is ready; a unit of a lost agent may have the address of another
	for _, unit := range r.chosen() {
		s := r.status(unit)
		ready := r.isReady(unit)
		address, err := netip.ParseAddrPort(s.Address(r.Port.Name))
		switch {
		case err == nil && slices.Contains(s.Keelson.Ports, published) && r.reaches(address.Addr()):
			backends[address] = backends[address] || ready
		case ready:
			unusable = fmt.Errorf("%s: some units lack this %s port, or have an address that %s cannot lead to",
				r.name, rule.Protocol, r.Address)
		}
	}
	for _, address := range slices.SortedFunc(maps.Keys(backends), netip.AddrPort.Compare) {
		rule.Backends = append(rule.Backends, proxy.Backend{Addr: address, Ready: backends[address], Serving: backends[address]})
		if backends[address] {
			rule.Internal = append(rule.Internal, address)
		}
	}
	rule.External = rule.Internal
	return rule, unusable
}

// chosen returns the units that may have connections.
func (r *route) chosen() []kind.Instance {
	units := r.units.List()
	if r.Filter == nil {
		return units
	}
	units = slices.DeleteFunc(units, func(unit kind.Instance) bool { return !r.Filter.matches(unit) })
	if slices.ContainsFunc(units, r.isReady) {
		units = slices.DeleteFunc(units, func(unit kind.Instance) bool { return r.status(unit).AgentLost })
	}
	return units
}

// isReady reports whether a chosen unit gets new connections.
func (r *route) isReady(unit kind.Instance) bool {
	return r.status(unit).Available() && unit.GetDeletionTimestamp() == nil && unit.GetLabels()[agentapi.ClaimLabel] == ""
}

// reaches reports whether a route may lead to an IP address. An agent must not expose services that listen on the dataplane's own machine.
func (r *Route) reaches(ip netip.Addr) bool {
	return ip.Is6() == r.Address.Addr().Is6() && (!ip.IsLoopback() || r.Address.Addr().IsLoopback())
}
