package keelson

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/aggregation"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/usage"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/clusterpki"
	"github.com/keelson-dev/keelson/internal/embeddednet"
	"github.com/keelson-dev/keelson/internal/hostnet"
	"github.com/keelson-dev/keelson/internal/memnet"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/systemobjects"
	"github.com/keelson-dev/keelson/proxy/dns"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/store"
)

// ErrAlreadyRun is returned by a second Run, of a Cluster or a Node.
var ErrAlreadyRun = errors.New("keelson: Run was called before; make a new one")

// ErrStopped is returned by requests to a cluster whose Run has ended. When Run ended by an error, it is wrapped beside this one.
var ErrStopped = errors.New("keelson: the cluster has stopped")

// Cluster is a control plane and whatever else its Config names. Make it with New and run it with Run.
type Cluster struct {
	cfg     Config
	kinds   *kind.Set
	log     *zap.Logger
	started atomic.Bool
	ready   chan struct{} // closed when plane is set and serves
	audit   *audit.Log    // nil: none
	stopped chan struct{} // closed when Run has ended
	failure error         // what Run returned; set before stopped is closed
	opened  chan struct{} // closed when plane.store is set

	// Set by Run before ready is closed, and not changed afterwards.
	plane plane
	dir   string // DataDir or a temporary one

	retired map[string]*retired // by name: nodes of an earlier start that Config.Nodes has no more

	reign    atomic.Pointer[reign]      // set before ready is closed
	dns      atomic.Pointer[dns.Server] // likewise; nil without DNS
	agents   agents
	failures *rungroup.Failures // of the components that are retried
}

// plane is the control plane's inside.
type plane struct {
	store       *store.Store
	keys        *clusterpki.AccountKeys
	server      *apiserver.Server
	objects     *systemobjects.Reconciler
	definitions *crd.Controller
	aggregation *aggregation.Controller // nil without Listen
	credentials *clusterpki.Credentials // nil without Listen
	network     *embeddednet.Network    // nil without the embedded network
	usage       *usage.Server
	hooks       *hook.Caller // to conversion and admission webhooks
	listener    net.Listener // nil without Listen
	gate        *flow.Gate   // nil without Listen
}

// New checks a configuration and makes a cluster of it. It starts nothing; the error names the field that is wrong.
func New(cfg Config) (*Cluster, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	kinds, err := kind.NewSet(append(append(builtin.KindsWith(builtin.Options{EmbeddedNetwork: cfg.EmbeddedNetwork}), crd.Type().Kind(), aggregation.Type().Kind()), cfg.Kinds...)...)
	if err != nil {
		return nil, fmt.Errorf("keelson: Kinds: %w", err)
	}
	if err := errors.Join(cfg.checkServers(kinds), cfg.checkScheduler(kinds)); err != nil {
		return nil, err
	}
	var log *audit.Log
	if cfg.Audit != nil {
		if log, err = audit.New(*cfg.Audit); err != nil {
			return nil, fmt.Errorf("keelson: Audit: %w", err)
		}
	}
	return &Cluster{
		cfg: cfg, audit: log, kinds: kinds, log: cfg.Logger, ready: make(chan struct{}), stopped: make(chan struct{}), opened: make(chan struct{}),
		agents: agents{listeners: make(map[string]*memnet.Listener)}, failures: rungroup.NewFailures(cfg.Logger),
	}, nil
}

// Kinds are the kinds that the cluster serves at present, for client.Apply. CustomResourceDefinitions add theirs when they are
// established, and the cluster is ready.
func (c *Cluster) Kinds() *kind.Set {
	select {
	case <-c.ready:
		return c.plane.server.Kinds()
	default:
		return c.kinds
	}
}

// Ready waits until the API server serves requests and the built-in objects, such as the system namespaces, have been
// reconciled once. Objects that a quota, a policy, a webhook or a full disk holds up delay it by three seconds at most;
// see Health. Ready returns ctx's error, or ErrStopped with the reason if Run has returned.
func (c *Cluster) Ready(ctx context.Context) error {
	select {
	case <-c.stopped:
		return c.ended()
	default:
	}
	select {
	case <-c.ready:
		return nil
	case <-c.stopped:
		return c.ended()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Health reports what is wrong with a running cluster: a store without a leader or out of space, and the components that
// are failing and being retried, which are nodes of Config.Nodes that cannot start, the DNS server, the proxy, and
// built-in objects that cannot be written. It returns nil if there is nothing, and ErrStopped once Run has returned. It
// does not wait, and says nothing about workloads. The same errors go to Config.Logger.
func (c *Cluster) Health() error {
	select {
	case <-c.stopped:
		return c.ended()
	default:
		return errors.Join(c.storeHealth(), c.failures.Err())
	}
}

func (c *Cluster) storeHealth() error {
	select {
	case <-c.opened:
	default:
		return nil
	}
	status, err := c.plane.store.Status(context.Background()) // from memory
	if c.cfg.Member != nil && !c.plane.store.HasLeader() {
		err = errors.Join(err, errors.New("store: no leader: this member cannot reach a quorum"))
	}
	for _, alarm := range status.Alarms {
		err = errors.Join(err, fmt.Errorf("store %s: %v", cmp.Or(alarm.Member, c.dir), alarm.Kind))
	}
	return err
}

// ended says that Run has ended, and why when it failed.
func (c *Cluster) ended() error {
	if c.failure == nil {
		return ErrStopped
	}
	return fmt.Errorf("%w: %w", ErrStopped, c.failure)
}

// Client is the administrator's client, in this process. Requests wait until the cluster is ready.
func (c *Cluster) Client() client.Client { return c.ClientFor(authn.System("admin")) }

// ClientFor is a client that acts as a user.
func (c *Cluster) ClientFor(user authn.User) client.Client {
	return &lateClient{cluster: c, user: user}
}

// Explain says what the scheduler thinks of a pod, or of another unit that Config.Scheduler.Workload is about; see
// scheduler.Scheduler.Explain. It waits until the scheduler knows all nodes and pods.
func (c *Cluster) Explain(ctx context.Context, unit kind.Instance) (*scheduler.Explanation, error) {
	s, err := c.readyScheduler(ctx)
	if err != nil {
		return nil, err
	}
	return s.Explain(unit)
}

// Try asks what would become of pods and nodes, without writing anything; see scheduler.Trial. It waits until the scheduler knows all nodes and pods.
func (c *Cluster) Try(ctx context.Context) (*scheduler.Trial, error) {
	s, err := c.readyScheduler(ctx)
	if err != nil {
		return nil, err
	}
	return s.Try(), nil
}

func (c *Cluster) readyScheduler(ctx context.Context) (*scheduler.Scheduler, error) {
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	r := c.reign.Load()
	if r.scheduler == nil {
		return nil, errors.New("keelson: this cluster runs without a scheduler")
	}
	if c.cfg.Member != nil {
		select {
		case <-r.manager.Leading():
		default:
			return nil, errors.New("keelson: the scheduler runs at another of the control planes: ask there")
		}
	}
	return r.scheduler, r.scheduler.Ready(ctx)
}

// ExplainObject says why a Deployment, a Job, a Service or any other object is as it is: what each controller that looks after it did last, why it
// ran, what it waits for or how it fails, and the same of what the object owns; see controller.Manager.Explain. Only the object's kind, namespace
// and name count.
//
//	why, err := cluster.ExplainObject(ctx, deployment)
//	fmt.Println(why)
func (c *Cluster) ExplainObject(ctx context.Context, obj kind.Instance) (controller.Explanation, error) {
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	m := c.reign.Load().manager
	if c.cfg.Member != nil {
		select {
		case <-m.Leading():
		default:
			return nil, errors.New("keelson: the controllers run at another of the control planes: ask there")
		}
	}
	return m.Explain(obj), nil
}

// Store is the store of this control plane, for what concerns its members: adding and removing them, who leads, how far
// each is; and for locks and elections of the application, by package store/concurrency. Keys below /registry/ and /keelson/ are
// the control plane's. It keeps 8 MB of history, 64 MB with Config.Member. Store returns ctx's error, or ErrStopped when Run ended before. The store ends
// with Run.
func (c *Cluster) Store(ctx context.Context) (*store.Store, error) {
	select {
	case <-c.opened:
		return c.plane.store, nil
	case <-c.stopped:
		return nil, c.ended()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// URL is the HTTPS API's address, once the cluster is ready; empty when it does not listen.
func (c *Cluster) URL() string {
	select {
	case <-c.ready:
	default:
		return ""
	}
	if c.plane.listener == nil {
		return ""
	}
	return "https://" + hostnet.Dialable(c.plane.listener.Addr())
}

// ServeHTTP serves the HTTPS API to who has an HTTP server of their own, with a certificate and a place of its choice. The cluster needs Listen or
// Listener all the same, and users are known as there: Config.Authenticators knows those whose certificates come from another authority, if the
// server asks for them. A request waits until the cluster is ready.
func (c *Cluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := c.Ready(r.Context()); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	if c.plane.listener == nil {
		http.Error(w, errNoAddress.Error(), http.StatusServiceUnavailable)
		return
	}
	c.plane.server.ServeHTTP(w, r)
}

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
		if err := cmp.Or(ctx.Err(), c.Ready(ctx), c.failures.Of(dnsComponent)); err != nil {
			return netip.AddrPort{}, err
		}
	}
}
