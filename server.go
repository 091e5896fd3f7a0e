package keelson

import (
	"cmp"
	"context"
	"crypto/tls"
	"net/http"
	"net/netip"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/admission/podsecurity"
	"github.com/keelson-dev/keelson/apiserver/admission/policy"
	"github.com/keelson-dev/keelson/apiserver/admission/webhook"
	"github.com/keelson-dev/keelson/apiserver/aggregation"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
	"github.com/keelson-dev/keelson/apiserver/usage"
	"github.com/keelson-dev/keelson/apiserver/usage/metrics"
	"github.com/keelson-dev/keelson/internal/assembly"
	"github.com/keelson-dev/keelson/store/etcdapi/transport"
)

// ConfigureServer implements assembly.Extension.
func (c kubernetes) ConfigureServer(cfg *apiserver.Config) {
	c.hooks = hook.New(hook.Config{Resolve: c.serviceAddress, Dial: c.cfg.DialWebhook})
	if c.plane.Serves(crds) {
		c.custom = crd.New(crd.Config{Hooks: c.hooks, Own: c.plane.Kinds})
		cfg.Definitions = &apiserver.Definitions{Kind: crd.Type().Kind(), Kinds: c.custom.Of, Same: c.custom.Same}
	}
	cfg.AllowAnonymous, cfg.DeletedStay, cfg.WrapClient = c.cfg.AllowAnonymous, c.cfg.DeletedPodsStay, c.cfg.WrapClient
	cfg.Nodes = new(c.nodesConfig())
	if cfg.ServiceAccounts = c.cfg.ServiceAccounts; cfg.ServiceAccounts.Keys == nil {
		cfg.ServiceAccounts.Keys = c.plane.AccountKeys.Read
	}
	if c.cfg.APIServer != nil {
		c.cfg.APIServer(cfg)
	}
}

// Admission implements assembly.Extension. A plugin that reads a kind is left out with it.
func (c kubernetes) Admission(self client.Client) (first, policies, last []admission.Plugin) {
	off := map[string]bool{
		builtin.ServiceAccount(self).Name: !c.hasServiceAccounts(),
		builtin.LimitRanges(self).Name:    !c.plane.Serves("limitranges"),
	}
	cidrs := c.ServiceCIDRs()
	first = append(builtin.DualStackPlugins(cidrs.Primary, cidrs.Secondary, builtin.PortRange{})(self), flow.Mandatory())
	priority := builtin.Priority(self).Name // The order decides which of two rejections a pod gets.
	first = slices.Insert(first, slices.IndexFunc(first, func(p admission.Plugin) bool { return p.Name == priority }), podsecurity.New(self))
	first = slices.DeleteFunc(first, func(p admission.Plugin) bool { return off[p.Name] })
	if c.plane.Controllers["nodelifecycle"] {
		first = append(first, builtin.TaintNewNodes())
	}
	if c.plane.Controllers["volumeprotection"] {
		first = append(first, builtin.ProtectVolumes())
	}
	if c.mountsTokens() {
		first = append(first, builtin.TokenVolume(self))
	}
	// Mutating webhooks and policies see a Service before it has addresses and ports, so that they can change its type.
	allocates := func(p admission.Plugin) bool { return p.Name == "ClusterIPs" || p.Name == "NodePorts" }
	last = slices.DeleteFunc(slices.Clone(first), func(p admission.Plugin) bool { return !allocates(p) })
	first = slices.DeleteFunc(first, allocates)
	if c.plane.Serves("resourcequotas") {
		last = append(last, exemptVital(builtin.Quotas(self)))
	}
	return first, c.byConfiguration(self), last
}

// APIComponents implements assembly.Extension.
func (c kubernetes) APIComponents() (_ map[string]func(context.Context) error, err error) {
	all := map[string]func(context.Context) error{}
	if c.custom != nil {
		definitions, err := crd.NewController(c.plane.As("apiserver"), c.custom, c.log.Named("definitions"))
		if err != nil {
			return nil, err
		}
		all["definitions of custom resources"] = definitions.Run
	}
	if c.cfg.Without&Controllers == 0 && c.plane.Serves(kind.ValidatingAdmissionPolicy.Kind().String()) { // in Kubernetes, a controller does this
		all["types of policies"] = c.checkPolicies
	}
	if c.usage, err = c.newUsage(); err != nil || c.plane.Listener == nil { // in-process clients do not see other servers
		return all, err
	}
	if c.plane.Serves(apiServices) {
		if c.aggregation, err = c.newAggregation(); err != nil {
			return nil, err
		}
		all["API aggregation"] = c.aggregation.Run
	}
	if c.plane.Serves(flowSchemas) {
		all["flow control"] = func(ctx context.Context) error { return c.plane.Gate.Run(ctx, c.plane.As("apiserver")) }
	}
	return all, nil
}

// ConfigureHTTP implements assembly.Extension.
func (c kubernetes) ConfigureHTTP(server *http.Server) error {
	if !c.cfg.FastHTTP2 {
		return nil
	}
	return transport.Attach(server)
}

// nodesConfig says how node agents are reached, and what runs on their nodes.
func (c *Cluster) nodesConfig() nodeproxy.Config {
	cfg := nodeproxy.Config{Loopback: c.loopback(), Logger: c.log.Named("nodes")}
	switch {
	case c.cfg.DialNode != nil:
		cfg.Dial = c.cfg.DialNode
	case c.cfg.Listen != "":
		cfg.TLS = c.plane.Credentials.KubeletClientTLS()
	default:
		cfg.Dial = c.kubelets.dial
	}
	return cfg
}

// serviceAddress is where the control plane reaches a Service, such as one with a webhook.
func (c *Cluster) serviceAddress(ctx context.Context, namespace, name string, port int32) (string, error) {
	return nodeproxy.ServiceAddress(ctx, c.plane.As("apiserver"), namespace, name, port)
}

// loopback are the addresses that the embedded network gives to pods.
func (c *Cluster) loopback() netip.Prefix {
	switch {
	case c.network != nil:
		return c.network.Prefix()
	case c.cfg.EmbeddedNetwork:
		return netip.MustParsePrefix("127.0.0.1/32")
	}
	return netip.Prefix{}
}

// mountsTokens says whether pods get a token of their service account: where there is an address to show it at, and a controller that
// publishes the authority which verifies that.
func (c *Cluster) mountsTokens() bool {
	return c.plane.Listener != nil && c.hasServiceAccounts() && c.plane.Controllers["rootca"]
}

func (c *Cluster) hasServiceAccounts() bool {
	return c.cfg.Without&ServiceAccounts == 0 && c.plane.Serves("serviceaccounts")
}

// byConfiguration are the admission plugins that do what objects say: they stand at the end of the chain, and see what all others have made of
// an object.
func (c *Cluster) byConfiguration(self client.Client) []admission.Plugin {
	return []admission.Plugin{exemptVital(policy.New(self)), exemptVital(webhook.New(self, c.hooks))}
}

// exemptVital keeps a plugin away from the control plane's own writes of its leader Lease and of the API's endpoints. A
// webhook whose pod is gone could otherwise block the very things that are needed to bring the pod back, and a quota could
// stop the controller that counts its usage.
func exemptVital(p admission.Plugin) admission.Plugin {
	apiServer, manager := authn.System("kube-apiserver").Name, authn.System("kube-controller-manager").Name
	vital := func(r *admission.Request) bool {
		switch r.User.Name {
		case apiServer:
			return r.User.In(authn.GroupMasters) && (r.Kind.Is(kind.EndpointSlice.Kind()) || r.Kind.Is(kind.Endpoints.Kind()))
		case manager:
			return r.User.In(authn.GroupMasters) && r.Kind.Is(kind.Lease.Kind()) && r.Namespace == metav1.NamespaceSystem && r.Name == assembly.LeaderLease
		}
		return false
	}
	for _, step := range []*func(context.Context, *admission.Request) error{&p.Mutate, &p.Validate} {
		run := *step
		if run == nil {
			continue
		}
		*step = func(ctx context.Context, r *admission.Request) error {
			if vital(r) {
				return nil
			}
			return run(ctx, r)
		}
	}
	return p
}

// checkPolicies says in the status of policies what is wrong with their expressions.
func (c *Cluster) checkPolicies(ctx context.Context) error {
	checker, err := policy.NewChecker(c.plane.As("validatingadmissionpolicy-status-controller"), c.plane.Server.Kinds, c.log.Named("policies"))
	if err != nil {
		return err
	}
	return checker.Run(ctx)
}

// newAggregation makes what lets other API servers serve beside this one, with that of resource usage among them.
func (c *Cluster) newAggregation() (*aggregation.Controller, error) {
	certificate := c.plane.Credentials.FrontProxy.ForClient
	if p := c.cfg.FrontProxy; p != nil {
		certificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return cmp.Or(p.Certificate, &tls.Certificate{}), nil
		}
	}
	cfg := aggregation.Config{
		Versions: c.plane.Server.Versions, Publish: c.plane.SetDelegates, Servers: c.cfg.APIServers,
		Certificate: certificate, Metrics: c.plane.Metrics, Logger: c.log.Named("aggregation"),
	}
	if c.custom != nil {
		cfg.Definitions = crd.Type().Kind()
	}
	if c.plane.Serves("pods", "nodes") {
		h, err := c.usage.Handler()
		if err != nil {
			return nil, err
		}
		cfg.Fallbacks = map[schema.GroupVersion]http.Handler{{Group: metrics.Group, Version: metrics.Version}: h}
	}
	return aggregation.New(c.plane.As("aggregator"), cfg)
}

// newUsage makes what measures nodes and pods, for clients and for the autoscaler.
func (c *Cluster) newUsage() (*usage.Server, error) {
	cl := c.plane.As("metrics")
	nodes, err := nodeproxy.New(cl, c.nodesConfig())
	if err != nil {
		return nil, err
	}
	return usage.NewServer(cl, nodes.Read)
}
