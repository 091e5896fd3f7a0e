package keelson

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/aggregation"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/apiserver/usage"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/kubernetes/embeddednet"
	"github.com/keelson-dev/keelson/internal/plane"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/proxy/dns"
	"github.com/keelson-dev/keelson/scheduler"
)

// ErrAlreadyRun is returned by a second Run, of a Cluster or a Node.
var ErrAlreadyRun = controlplane.ErrAlreadyRun

// ErrStopped is returned by requests to a cluster whose Run has ended. When Run ended by an error, it is wrapped beside this one.
var ErrStopped = controlplane.ErrStopped

// Cluster is a control plane with the nodes, proxy and DNS server that its Config names. Create it with New and run it with Run.
//
// Most of its methods are those of [controlplane.ControlPlane], such as Client, Ready, Kubeconfig, Members and Backup. In a cluster with
// pods, they differ as follows.
//
//   - Kinds includes those of established CustomResourceDefinitions, once the cluster is ready.
//   - Health also reports the nodes of Config.Nodes that cannot start, the DNS server and the proxy, while they are being retried.
//   - Explain takes a pod, or another unit of Config.Scheduler.Workload.
//   - CAHash is also the value for kubeadm's --discovery-token-ca-cert-hash.
//   - No node can join with a token from AgentToken. MemberToken fails with the embedded network.
//   - RotateAccountKey also replaces the key of service account tokens. Tokens that were signed with a kept key stay valid until they
//     expire. Others are rejected within ten seconds, and their pods get new ones after 80% of the tokens' lifetime. With
//     Config.ServiceAccounts.Keys it replaces only the key of units, and fails if there are no Config.Agents.
//   - After Migrate, a CRD no longer lists the earlier versions in status.storedVersions. A StorageVersionMigration object does the same
//     from kubectl. When it succeeds, the other control planes re-encrypt their files too; store.Store.FormerKeys reports the keys that
//     each still needs.
type Cluster struct {
	// ControlPlane is this cluster, for functions that take a control plane. Its Run is the cluster's Run.
	*controlplane.ControlPlane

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

// privateCluster has the settings of package managertest, which sets them before Run. They are not in Config, because each would harm a
// cluster outside a test.
type privateCluster = private.Fields[struct {
	// ShareSchemas keeps the compiled schemas of CRDs for later clusters of the process, which speeds up a suite with a cluster for each
	// test. That cache is package-level state, and outlives the cluster.
	ShareSchemas bool

	// WebhookTime is the time at which the certificates of webhooks must be valid; nil means now. In virtual time, a test can outlast the
	// week for which envtest's certificate is valid. Anywhere else, this would only make the cluster accept expired certificates.
	WebhookTime func() time.Time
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
	if c.core, err = plane.New(plane.ConfigOf(cfg.controlPlane()), cfg.builtins()); err != nil {
		return nil, err
	}
	if err := coreOf(c).SelectControllers(builtinControllers(c)); err != nil {
		return nil, err
	}
	if err := errors.Join(coreOf(c).CheckControllers(), c.checkAPIs(), c.selectScheduler()); err != nil {
		return nil, err
	}

	variant := plane.Variant{Run: c.Run, Rewrite: c.rewrite}
	if cfg.ServiceAccounts.Keys != nil && len(cfg.Agents) == 0 {
		variant.FixedKeys = errors.New("the keys come from Config.ServiceAccounts.Keys: change them there")
	}
	c.ControlPlane = (*controlplane.ControlPlane)(plane.NewHandle(coreOf(c), variant))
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

// Try asks what would become of pods and nodes, without writing anything; see scheduler.Trial. It waits until the scheduler knows all nodes and pods.
func (c *Cluster) Try(ctx context.Context) (*scheduler.Trial, error) {
	s, err := coreOf(c).Scheduler(ctx)
	if err != nil {
		return nil, err
	}
	return s.Try(), nil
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
		if err := cmp.Or(ctx.Err(), c.Ready(ctx), coreOf(c).Failures.Of(dnsComponent)); err != nil {
			return netip.AddrPort{}, err
		}
	}
}

// SoftMemoryLimit is [controlplane.SoftMemoryLimit]. Call it in main, before New:
//
//	debug.SetMemoryLimit(keelson.SoftMemoryLimit())
func SoftMemoryLimit() int64 { return controlplane.SoftMemoryLimit() }
