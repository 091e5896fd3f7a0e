package keelson

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/aggregation"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/usage"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/kubernetes/embeddednet"
	"github.com/keelson-dev/keelson/internal/plane"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/proxy/dns"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/store"
)

// ErrAlreadyRun is returned by a second Run, of a Cluster or a Node.
var ErrAlreadyRun = controlplane.ErrAlreadyRun

// ErrStopped is returned by requests to a cluster whose Run has ended. When Run ended by an error, it is wrapped beside this one.
var ErrStopped = controlplane.ErrStopped

// Cluster is a control plane and whatever else its Config names. Make it with New and run it with Run.
type Cluster struct {
	cfg  Config
	core any // see coreOf
	log  *zap.Logger

	// Set by Run before the cluster is ready, and not changed afterwards.
	dir         string                  // DataDir or a temporary one
	network     *embeddednet.Network    // nil without the embedded network
	hooks       *hook.Caller            // to conversion and admission webhooks
	custom      *crd.Kinds              // nil without CRDs
	aggregation *aggregation.Controller // nil without an HTTPS API or APIServices
	usage       *usage.Server
	retired     map[string]*retired // by name: nodes of an earlier start that Config.Nodes has no more

	dns      atomic.Pointer[dns.Server] // nil without DNS
	kubelets kubeletListeners

	privateCluster
}

// privateCluster has the settings of the test kits, which set them before Run.
type privateCluster = private.Fields[struct {
	ShareSchemas bool             // keep the compiled schemas of CRDs for later clusters of the process
	WebhookTime  func() time.Time // at which the certificates of webhooks must be valid; nil means now
}]

// coreOf returns the implementation. No field or method names its type, because every importer would then compile the generic types in it.
//
//go:noinline
func coreOf(c *Cluster) *plane.Core { return c.core.(*plane.Core) }

// New checks a configuration and makes a cluster of it. It starts nothing; the error names the field that is wrong.
func New(cfg Config) (*Cluster, error) {
	err := cfg.complete()
	if err != nil {
		return nil, err
	}
	c := &Cluster{cfg: cfg, log: cfg.Logger, kubelets: kubeletListeners{listeners: make(map[string]*memnet.Listener)}}
	if c.core, err = plane.New(coreConfig(&cfg), cfg.builtins()); err != nil {
		return nil, err
	}
	if err := coreOf(c).SelectControllers(builtinControllers(c)); err != nil {
		return nil, err
	}
	if err := errors.Join(coreOf(c).CheckControllers(), c.checkAPIs(), c.selectScheduler()); err != nil {
		return nil, err
	}
	(*plane.Self)(cfg.Self).Attach(coreOf(c))
	return c, nil
}

// Run runs the cluster until ctx is canceled, and returns nil once everything has stopped.
//
// It returns an error if the Config is wrong, a key or CA is missing, the API cannot listen, the store fails, this
// member is removed, or one of Config.Controllers fails. Nothing stored through the API makes it fail, and neither does
// a node, the DNS server or the proxy: those are retried and reported by Health.
func (c *Cluster) Run(ctx context.Context) (err error) {
	core := coreOf(c)
	if ctx, err = core.Begin(ctx); err != nil {
		return err
	}
	defer core.End(ctx, &err)
	if err := core.OpenDataDir(ctx); err != nil {
		return err
	}
	if err := c.prepareMachine(ctx); err != nil {
		return err
	}
	if err := core.OpenStore(ctx); err != nil {
		return err
	}
	if err := c.chooseServiceCIDRs(ctx); err != nil {
		return err
	}
	if err := core.Listen(ctx); err != nil {
		return err
	}
	if err := c.newServer(); err != nil {
		return err
	}
	components, err := c.apiComponents()
	if err != nil {
		return err
	}
	if err := core.ServeAPI(ctx, components); err != nil {
		return err
	}
	if err := core.ReconcileObjects(ctx, c.objectsConfig()); err != nil {
		return err
	}
	if err := core.NewTerm(); err != nil {
		return err
	}
	parts, err := c.openParts()
	if err != nil {
		return err
	}
	if err := core.BecomeReady(ctx); err != nil {
		return err
	}
	parts.start(ctx, core.StartControllers(ctx))
	<-ctx.Done()
	return nil
}

// Kinds are the kinds that the cluster serves at present, for client.Apply. CustomResourceDefinitions add theirs when they are
// established, and the cluster is ready.
func (c *Cluster) Kinds() *kind.Set {
	return coreOf(c).ServedKinds()
}

// Ready waits until the API server serves requests and the built-in objects, such as the system namespaces, have been
// reconciled once. Objects that a quota, a policy, a webhook or a full disk holds up delay it by three seconds at most;
// see Health. Ready returns ctx's error, or ErrStopped with the reason if Run has returned.
func (c *Cluster) Ready(ctx context.Context) error {
	return coreOf(c).Ready(ctx)
}

// Health reports what is wrong with a running cluster: a store without a leader or out of space, and the components that
// are failing and being retried, which are nodes of Config.Nodes that cannot start, the DNS server, the proxy, and
// built-in objects that cannot be written. It returns nil if there is nothing, and ErrStopped once Run has returned. It
// does not wait, and says nothing about workloads. The same errors go to Config.Logger.
func (c *Cluster) Health() error {
	return coreOf(c).Wording().Error(coreOf(c).Health())
}

// Client is the administrator's client, in this process. Requests wait until the cluster is ready.
func (c *Cluster) Client() client.Client { return coreOf(c).Client() }

// Metrics returns a registry for the application's own metrics, as controlplane.ControlPlane.Metrics does.
func (c *Cluster) Metrics() prometheus.Registerer { return coreOf(c).ApplicationMetrics }

// ClientFor is a client that acts as a user.
func (c *Cluster) ClientFor(user authn.User) client.Client {
	return coreOf(c).ClientFor(user)
}

// Explain says what the scheduler thinks of a pod, or of another unit that Config.Scheduler.Workload is about; see
// scheduler.Scheduler.Explain. It waits until the scheduler knows all nodes and pods.
func (c *Cluster) Explain(ctx context.Context, unit kind.Instance) (*scheduler.Explanation, error) {
	return coreOf(c).Explain(ctx, unit)
}

// Try asks what would become of pods and nodes, without writing anything; see scheduler.Trial. It waits until the scheduler knows all nodes and pods.
func (c *Cluster) Try(ctx context.Context) (*scheduler.Trial, error) {
	s, err := coreOf(c).Scheduler(ctx)
	if err != nil {
		return nil, err
	}
	return s.Try(), nil
}

// Targets returns the nodes and agents that units can be placed on, with what each offers and what its units request. Do not modify
// them. It fails on a member that does not run the scheduler.
func (c *Cluster) Targets(ctx context.Context) ([]*scheduler.Target, error) {
	return coreOf(c).Targets(ctx)
}

// ExplainObject says why a Deployment, a Job, a Service or any other object is as it is: what each controller that looks after it did last, why it
// ran, what it waits for or how it fails, and the same of what the object owns; see controller.Manager.Explain. Only the object's kind, namespace
// and name count.
//
//	why, err := cluster.ExplainObject(ctx, deployment)
//	fmt.Println(why)
func (c *Cluster) ExplainObject(ctx context.Context, obj kind.Instance) (controller.Explanation, error) {
	return coreOf(c).ExplainObject(ctx, obj)
}

// Store returns this control plane's store, for the application's locks and elections (package store/concurrency), and for adding
// members with Config.Member. Keys below /registry/ and /keelson/ are the control plane's. It keeps 8 MB of history, and a member up to
// 64 MB; see Config.Store. Store returns ctx's error, or ErrStopped if Run has returned. The store is closed when Run returns.
func (c *Cluster) Store(ctx context.Context) (*store.Store, error) {
	return coreOf(c).AwaitStore(ctx)
}

// URL is the HTTPS API's address, once the cluster is ready; empty when it does not listen.
func (c *Cluster) URL() string {
	return coreOf(c).URL()
}

// ServeHTTP serves the HTTPS API to who has an HTTP server of their own, with a certificate and a place of its choice. The cluster needs Listen or
// Listener all the same, and users are known as there: Config.Authenticators knows those whose certificates come from another authority, if the
// server asks for them. A request waits until the cluster is ready.
func (c *Cluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	coreOf(c).ServeHTTP(w, r)
}

// HandlerFor serves the API as user, without checking credentials and without Config.Listen. It is for callers in this
// process, such as package restconfig, and for a server with its own login; see docs/embedding.md. A request waits until the cluster is ready.
//
// It denies writes and WebSockets that a browser sends from another origin, since the user's login may be a cookie.
func (c *Cluster) HandlerFor(user authn.User) http.Handler { return coreOf(c).HandlerFor(user) }

// DNSAddr waits until the DNS server listens and returns its address. If the server cannot listen, DNSAddr returns that
// error while Run keeps retrying. It also returns ctx's error, or ErrStopped if Run has returned.
func (c *Cluster) DNSAddr(ctx context.Context) (netip.AddrPort, error) {
	if err := c.Ready(ctx); err != nil {
		return netip.AddrPort{}, err
	}
	if c.cfg.DNS == "" {
		return netip.AddrPort{}, errors.New("keelson: the cluster has no name server; set Config.DNS")
	}
	for {
		waiting, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		addr, err := c.dns.Load().Addr(waiting)
		cancel()
		if err == nil {
			return addr, nil
		}
		if err := cmp.Or(ctx.Err(), c.Ready(ctx), coreOf(c).Failures.Of(dnsComponent)); err != nil {
			return netip.AddrPort{}, err
		}
	}
}

// SoftMemoryLimit is [controlplane.SoftMemoryLimit]. Call it in main, before New:
//
//	debug.SetMemoryLimit(keelson.SoftMemoryLimit())
func SoftMemoryLimit() int64 { return controlplane.SoftMemoryLimit() }
