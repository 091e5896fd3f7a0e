package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/collection/ordered"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// ErrAlreadyRun is the sentinel for a second call of Run.
var ErrAlreadyRun = errors.New("proxy: Run was called before")

// reasonFailedToServe is the reason with which Config.Report is called for a service port that the dataplane can't
// serve.
const reasonFailedToServe = "FailedToServe"

// Config adjusts a Proxy. The zero Config works: it is a proxy on no node.
type Config struct {
	NodeName string // for local traffic policies and hints; empty means that no endpoint is local
	Zone     string // the node's topology.kubernetes.io/zone; empty means unknown

	// EveryNode makes one proxy serve several nodes at once, as in the embedded network, where two proxies would want
	// the same addresses: every endpoint is local.
	EveryNode bool

	// HealthAddress is where health-check node ports listen: load balancers ask there which nodes have endpoints of a
	// Service with externalTrafficPolicy Local. The zero Addr means every address of the machine, and with EveryNode
	// 127.0.0.1.
	HealthAddress netip.Addr

	// HealthzAddress is where the proxy says at /healthz and /livez how it is: load balancers ask there which nodes are fit for
	// Services whose traffic any node takes. kube-proxy's is port 10256 of every address. The zero AddrPort means nowhere. That it
	// can't be had is an error of Run.
	HealthzAddress netip.AddrPort

	// MinSyncPeriod is the least time from one Apply to the next: changes meanwhile are applied together. 0 means 10
	// ms.
	MinSyncPeriod time.Duration
	// RetryDelay is the first wait before a failed Apply is repeated; it doubles up to 30 s. 0 means 500 ms.
	RetryDelay time.Duration

	// Report is told of each service port that can't be served, again when the message changes: an event for the
	// Service, usually. It must not block; it is called from the proxy's goroutine. Nil means nobody is told.
	Report func(svc *corev1.Service, reason, message string)

	// Metrics registers kube-proxy's metrics of syncs while Run runs. Nil means none.
	Metrics prometheus.Registerer

	Logger *zap.Logger // nil means none
}

const (
	maxRetryDelay = 30 * time.Second
	verifyPeriod  = 30 * time.Second // of a Verifier
)

// indexService is the index of slices by the Service they belong to.
const indexService = "service"

// Proxy keeps a dataplane in step with the cluster's Services. Create it with [New].
type Proxy struct {
	cfg      Config
	dp       Dataplane
	metrics  *metrics // nil without Config.Metrics
	services *controller.Informer[*corev1.Service]
	slices   *controller.Informer[*discoveryv1.EndpointSlice]
	nodes    *controller.Informer[*corev1.Node] // the proxy's own; nil when nobody asks for it
	running  atomic.Bool
	synced   chan struct{}

	mu           sync.Mutex
	dirty        map[types.NamespacedName]struct{}
	pending      bool // something was touched and the dataplane does not know it yet
	pendingSince time.Time
	wake         chan struct{}       // holds a token when dirty is not empty
	told         ordered.Tree[*Rule] // what the dataplane was told
	table        *Table              // the same, made when somebody asks; nil before
	revision     int64
	applied      chan struct{} // closed, and replaced, when told or revision change

	// Owned by Run.
	rules      ordered.Tree[*Rule]
	whole      bool         // the dataplane has to be told everything
	failing    []*RuleError // of the dataplane
	delay      time.Duration
	retryAt    time.Time
	checks     map[types.NamespacedName]healthCheck
	recheck    bool         // checks changed
	unanswered []*RuleError // of checks
	health     healthServers
	reported   map[ServicePortName]string
}

// New makes a proxy over a client and a dataplane, which stays the caller's to close.
func New(c client.Client, dp Dataplane, cfg Config) (*Proxy, error) {
	if c == nil {
		return nil, errors.New("proxy.New: the client is nil")
	}
	if dp == nil {
		return nil, errors.New("proxy.New: the dataplane is nil")
	}
	if cfg.MinSyncPeriod < 0 || cfg.RetryDelay < 0 {
		return nil, fmt.Errorf("proxy.Config: MinSyncPeriod (%s) and RetryDelay (%s) must not be negative", cfg.MinSyncPeriod, cfg.RetryDelay)
	}
	if cfg.MinSyncPeriod == 0 {
		cfg.MinSyncPeriod = 10 * time.Millisecond
	}
	if cfg.RetryDelay == 0 {
		cfg.RetryDelay = 500 * time.Millisecond
	}
	if cfg.EveryNode && !cfg.HealthAddress.IsValid() {
		cfg.HealthAddress = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	if cfg.Logger == nil {
		cfg.Logger = zap.NewNop()
	}
	p := &Proxy{
		cfg:      cfg,
		dp:       dp,
		services: controller.NewInformer(c, kind.Service, controller.InformerConfig{Logger: cfg.Logger}),
		slices:   controller.NewInformer(c, kind.EndpointSlice, controller.InformerConfig{Logger: cfg.Logger}),
		synced:   make(chan struct{}),
		dirty:    map[types.NamespacedName]struct{}{},
		wake:     make(chan struct{}, 1),
		applied:  make(chan struct{}),
		rules:    ordered.New(16, func(a, b *Rule) bool { return compareRules(*a, *b) < 0 }),
		whole:    true,
		delay:    cfg.RetryDelay,
		checks:   map[types.NamespacedName]healthCheck{},
		reported: map[ServicePortName]string{},
	}
	if cfg.Metrics != nil {
		p.metrics = newMetrics()
	}
	p.told = ordered.Clone(p.rules)
	p.health = healthServers{cfg.HealthAddress, p.healthy, cfg.Logger, map[types.NamespacedName]*healthServer{}}
	if cfg.HealthzAddress.IsValid() && cfg.NodeName != "" {
		p.nodes = controller.NewInformer(c, kind.Node, controller.InformerConfig{FieldSelector: "metadata.name=" + cfg.NodeName, Logger: cfg.Logger})
	}
	if err := p.slices.AddIndex(indexService, func(s *discoveryv1.EndpointSlice) []string { return []string{serviceOf(s).String()} }); err != nil {
		return nil, err
	}
	p.services.OnChange(func(before, after *corev1.Service) {
		if after == nil {
			after = before
		}
		p.touch(types.NamespacedName{Namespace: after.Namespace, Name: after.Name})
	})
	p.slices.OnChange(func(before, after *discoveryv1.EndpointSlice) {
		p.metrics.sliceChanged(before, after)
		for _, s := range []*discoveryv1.EndpointSlice{before, after} {
			if s != nil {
				p.touch(serviceOf(s))
			}
		}
	})
	return p, nil
}

func serviceOf(s *discoveryv1.EndpointSlice) types.NamespacedName {
	return types.NamespacedName{Namespace: s.Namespace, Name: s.Labels[discoveryv1.LabelServiceName]}
}

// touch marks a Service for rebuilding.
func (p *Proxy) touch(service types.NamespacedName) {
	p.mu.Lock()
	p.dirty[service] = struct{}{}
	p.behind()
	p.mu.Unlock()
	rungroup.Notify(p.wake)
}

// behind notes that the dataplane does not know everything; the mutex is held.
func (p *Proxy) behind() {
	if !p.pending {
		p.pending, p.pendingSince = true, time.Now()
	}
}

// Synced is closed when the first complete table has been given to the dataplane, even if single rules of it failed.
func (p *Proxy) Synced() <-chan struct{} { return p.synced }

// Table is what the dataplane was last told. It is shared and read-only.
func (p *Proxy) Table() Table {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.toldTable()
}

// toldTable is Table for who holds the mutex. Most tables are never asked for.
func (p *Proxy) toldTable() Table {
	if p.table == nil {
		t := tableOf(p.told)
		p.table = &t
	}
	return *p.table
}

// Revision is the store revision up to which Services and slices are in the table; 0 before Synced. It rises as well
// when changes of other objects are known to have passed without touching the table, and may fall after a restore.
func (p *Proxy) Revision() int64 {
	seen := min(p.services.Told(), p.slices.Told())
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.pending && p.revision > 0 {
		return max(seen, 1)
	}
	return p.revision
}

// WaitFor waits until the table that the dataplane was told fulfils cond.
func (p *Proxy) WaitFor(ctx context.Context, cond func(Table) bool) error {
	for {
		p.mu.Lock()
		t, changed, synced := p.toldTable(), p.applied, p.revision > 0
		p.mu.Unlock()
		if synced && cond(t) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Run works until ctx ends, and returns nil then. It may be called once, or again after it failed to listen on Config.HealthzAddress.
// Errors of the dataplane are logged, reported and retried. The dataplane is left as it is.
func (p *Proxy) Run(ctx context.Context) error {
	if !p.running.CompareAndSwap(false, true) {
		return ErrAlreadyRun
	}
	unregister, err := p.metrics.register(p.cfg.Metrics)
	if err != nil {
		return err
	}
	defer unregister()
	if at := p.cfg.HealthzAddress; at.IsValid() {
		s, err := serve(ctx, at.String(), p.healthz(), p.cfg.Logger)
		if err != nil {
			p.running.Store(false)
			return fmt.Errorf("proxy.Config.HealthzAddress: %w: stop the process that has the port, such as kube-proxy, or choose another address", err)
		}
		defer s.close()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	errs := make(chan error, 3)
	informers := []func(context.Context) error{p.services.Run, p.slices.Run}
	if p.nodes != nil {
		informers = append(informers, p.nodes.Run)
	}
	for _, run := range informers {
		wg.Go(func() {
			if err := run(ctx); err != nil {
				errs <- err
				cancel()
			}
		})
	}
	if p.services.Wait(ctx) == nil && p.slices.Wait(ctx) == nil {
		p.loop(ctx)
		p.health.close()
	}
	cancel()
	wg.Wait()
	close(errs)
	return <-errs
}
