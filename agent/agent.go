package agent

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"sync/atomic"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent/internal/inputs"
	"github.com/keelson-dev/keelson/agent/internal/unitlog"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/certs/certrotation"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/proctree"
	"github.com/keelson-dev/keelson/internal/wording"
)

// ErrRemoved is returned by [Agent.Run] when the agent's object was deleted, or another agent has taken its name. The agent no longer owns
// its units. A deletion also ends its enrollment, so the next Join needs a token. An ephemeral agent that was only lost registers again
// automatically.
var ErrRemoved = errors.New("the agent was removed from the control plane")

// ErrRevoked is returned by [Agent.Run] when the control plane responds that it will never accept the agent's certificate again,
// because it was revoked or its CA was retired. An agent that cannot verify the control plane keeps retrying instead.
var ErrRevoked = errors.New("the agent's certificate is revoked or its CA is retired: join again with a new token")

// Ready reports whether the agent that an object represents sends heartbeats, according to the label agent.keelson.dev/ready.
func Ready(obj kind.Instance) bool { return obj.GetLabels()[agentapi.ReadyLabel] == "true" }

// Agent is a joined agent. Create it with Join, Run it, and Close it.
type Agent struct {
	link
	cfg          Config
	machine      string // see machineFile
	displacement displacement
	handler      http.Handler // nil if the agent serves nothing
	listener     net.Listener // nil without a Handler
	address      string       // of listener, as control planes reach it
	access       *access
	metrics      exporter
	pacer        *pacer
	unlock       func() // releases DataDir; it may be called repeatedly
	ran          atomic.Bool
	supervisors  []*supervisor

	// The units share these. None is replaced once they run.
	disk      *disk
	logs      *unitlog.Store
	processes *proctree.Host
	leftovers []*leftover
	engine    engine
	inputs    *inputs.Cache
	cache     machineCache
	devices   *deviceUsers
	data      *dataStore
	results   *results
	sizes     *dataSizes
	ports     *machinePorts
}

// Join waits until the control plane has issued the agent's certificates. A later Join with the same DataDir loads them,
// and needs no token, reachable control plane or correct clock. If they have expired, Run starts the Stay units and keeps
// trying to replace them. Only Join replaces a revoked certificate, with Config.Token.
//
// With a token, a first Join fails if no server responds at all. With a credential, and in the agent command of package cli, it waits for
// the cluster, and for a name that is in use to become free. It logs what it waits for, and fails if every server has another secret.
func Join(ctx context.Context, cfg Config) (*Agent, error) {
	a := &Agent{cfg: cfg, listener: cfg.Listener, unlock: func() {}}
	a.link = link{kind: cfg.Kind, announced: newLatch(), drainReported: newLatch(), stateChanged: make(chan struct{}, 1)}
	a.runsChanged = make(chan struct{}, 1)
	a.metrics = exporter{agent: a, turn: make(chan struct{}, 1)}
	a.shutdown.init(cfg.Ephemeral)
	if err := a.join(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("agent: Join: %w", wording.Of(ctx).Error(err)), a.Close())
	}
	return a, nil
}

func (a *Agent) join(ctx context.Context) (err error) {
	cfg := &a.cfg
	if err := cfg.complete(); err != nil {
		return err
	}
	if err := a.addSupervisors(); err != nil {
		return err
	}
	if a.ports, err = newMachinePorts(cfg); err != nil {
		return err
	}
	a.id = cfg.id()
	bootstrap := nodebootstrap.Config{
		Dir: filepath.Join(cfg.DataDir, "pki"), Joiner: a.joiner(), PingInterval: cfg.PingInterval,
		Servers: cfg.Servers, CAHash: cfg.CAHash, Token: cfg.Token, Dial: cfg.Dial, Logger: cfg.Logger,
	}
	if err := bootstrap.Validate(); err != nil {
		return err
	}
	if bootstrap.HasCredential() && !nodebootstrap.Retries(ctx) { // such an agent may start before its cluster exists
		ctx, _ = nodebootstrap.WithRetries(ctx)
	}
	unlock, err := nodebootstrap.LockDataDir(cfg.DataDir, "agent") // a second process would run every unit again
	if err != nil {
		return fmt.Errorf("DataDir: %w", err)
	}
	a.unlock = unlock
	dir, err := filepath.Abs(filepath.Join(cfg.DataDir, "processes"))
	if err != nil {
		return fmt.Errorf("DataDir: %w", err)
	}
	a.machine, a.process = a.loadMachineID(), rand.Text()[:12]
	a.processes = proctree.NewHost(dir)
	a.cache.root = filepath.Join(filepath.Dir(dir), "cache")
	if err := errors.Join(a.addDataStore(), a.addEngine()); err != nil {
		return err
	}
	a.sizes = newDataSizes(a.data.root, cfg.Logger)
	a.handler = cfg.Handler
	if len(a.supervisors) > 0 {
		a.handler = http.HandlerFunc(a.serveUnits)
	}
	if cfg.Handler != nil {
		if err := a.listenIfRoutable(ctx); err != nil {
			return fmt.Errorf("Listen: %w", err)
		}
	}
	if a.identity, err = nodebootstrap.Open(ctx, bootstrap); err != nil {
		return err
	}
	a.pacer = newPacer(a.identity)
	a.processes.Stretch = a.pacer.stretch
	a.access = newAccess(a.identity, func() { rungroup.Notify(a.stateChanged) })
	a.events = controller.NewRecorder(a.Client(), "agent", a.id.Name)
	a.inputs = inputs.NewCache(a.pacer, cfg.Kind, a.id.Name, a.disconnected, cfg.Logger)
	for _, s := range a.supervisors {
		if err := s.connect(); err != nil {
			return err
		}
	}
	return nil
}

func (a *Agent) joiner() nodebootstrap.Joiner {
	own := certrotation.Profile{
		Holder: "agent", CommonName: a.id.User(), Signer: agentapi.ClientSigner,
		Groups: func(key crypto.PublicKey, own *x509.Certificate) []string {
			if own != nil {
				return own.Subject.Organization
			}
			return agentapi.ID{Resource: a.id.Resource, Instance: agentapi.InstanceOf(key)}.Groups()
		},
	}
	serving := own
	own.Annotations = func(key crypto.PublicKey) map[string]string {
		return map[string]string{agentapi.MachineAnnotation: agentapi.MachineDigest(a.machine, agentapi.InstanceOf(key))}
	}
	serving.Signer, serving.DNSName = agentapi.ServingSigner, agentapi.ServerName
	return nodebootstrap.Joiner{
		Name: a.id.Name, TokenSource: `AgentToken or "token create agent"`, Client: own, Serving: serving, DisableCompression: true,
		WorksOffline: true, AcceptsCredential: true,
		OnReenroll: a.displacement.observe,
		Check:      func(context.Context, client.Client, bool) error { return nil }, // the control plane guards the name
		Admit: func(ctx context.Context, c client.Client) error {
			ctx = undecodable.Allow(ctx, a.cfg.Kind) // a default can make the response undecodable
			if _, err := client.For(c, kind.Untyped(a.cfg.Kind)).Create(ctx, a.cfg.Object, client.DryRun()); err != nil && !apierrors.IsAlreadyExists(err) {
				return fmt.Errorf("Object: %w", err)
			}
			return nil
		},
	}
}

// Client returns a client that acts as the agent. It switches to another control plane when one fails.
func (a *Agent) Client() client.Client { return a.identity.Client }

// Run registers the agent's object, sends heartbeats, renews the certificates, runs its units and serves Config.Handler.
// It keeps running through any outage of the control plane. It returns nil when ctx is canceled, [ErrRemoved], [ErrRevoked], [ErrCloned],
// or an error that explains why Config.Object or Config.Metrics is invalid. It first stops its units and waits for them. Before it returns
// nil, it tries for a few seconds to report that. An Agent runs once.
//
// Run begins by stopping the processes that the units of a crashed agent have left. It returns an error, and reports no stop, if a unit's
// process still survives SIGKILL at the end.
func (a *Agent) Run(ctx context.Context) error {
	if a.ran.Swap(true) {
		return errors.New("agent: Run was called before; call Join again")
	}
	stop := &a.shutdown
	defer stop.advance(returnedFromRun)
	defer a.unlock()
	defer agentapi.PublishControls(ctx, &agentapi.Controls{Units: a.runningUnits, Stop: a.hurry, Kill: a.processes.Kill})()
	if m := a.cfg.Metrics; m != nil {
		if stop.err = m.Register(&a.metrics); stop.err != nil {
			return fmt.Errorf("agent: Config.Metrics: %w: several agents need a registerer each, or labels", stop.err)
		}
		defer m.Unregister(&a.metrics)
	}
	a.openDisk(ctx)
	rungroup.Notify(a.metrics.turn)
	a.ports.open(ctx, &a.cfg)
	h := a.newHeartbeat()
	g := rungroup.New(context.WithoutCancel(ctx)) // units need all of these goroutines while they stop
	g.Go("identity", a.identity.Run)
	g.Go("events", a.events.Run)
	g.Go("disk", a.disk.run)
	defer a.inputs.Wait()
	a.removeDisallowedSecrets()
	awaitLeftovers := a.stopLeftovers()
	if stop.err = a.checkKnownClone(ctx); stop.err != nil {
		stop.advance(stoppingUnits)
		awaitLeftovers()
		return errors.Join(stop.err, g.Stop())
	}
	if a.engine.Engine != nil {
		g.Go("containers", a.engine.Run)
	}
	if len(a.supervisors) > 0 {
		g.Go("data", a.data.run)
		g.Go("sizes", a.sizes.run)
		g.Go("restores", arbiter{link: &a.link, workers: a.workers, results: a.results, log: a.cfg.Logger}.run)
	}
	heartbeats := rungroup.New(g.Context())
	heartbeats.Go(a.cfg.Kind.Name+" "+a.id.Name, h.run)
	if a.handler != nil {
		g.Go("server", a.serve)
	}
	a.runUnits(ctx, heartbeats.Context())
	awaitLeftovers()
	stop.err = heartbeats.Stop()
	if why := stop.abandoned.Load(); stop.err == nil && why != nil { // a report could give its unit to another agent at once
		stop.err = *why
	}
	if stop.err != nil || (!h.registered && !stop.is(leaving)) {
		return errors.Join(stop.err, g.Stop())
	}
	if stop.err = h.reportStop(ctx); stop.err != nil {
		a.cfg.Logger.Info("cannot report that the agent stops; it may get new units until its timeout", zap.Error(stop.err))
	}
	return g.Stop() // waits for slow log readers
}

// Close closes the agent's connections and its listener. Call it after Run has returned.
func (a *Agent) Close() error {
	defer a.unlock()
	var errs []error
	if a.listener != nil {
		if err := a.listener.Close(); !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	if a.identity != nil {
		errs = append(errs, a.identity.Close())
	}
	return errors.Join(errs...)
}
