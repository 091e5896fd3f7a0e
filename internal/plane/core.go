package plane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/assembly"
	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/conn/tunnel"
	"github.com/keelson-dev/keelson/internal/host/memlimit"
	"github.com/keelson-dev/keelson/internal/plane/adminserver"
	"github.com/keelson-dev/keelson/internal/plane/backup"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/plane/diagnosis"
	"github.com/keelson-dev/keelson/internal/plane/gatewayregistry"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/plane/storagequota"
	"github.com/keelson-dev/keelson/internal/plane/systemobjects"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agents"
	"github.com/keelson-dev/keelson/internal/unit/agents/enrollment"
	"github.com/keelson-dev/keelson/internal/wording"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/store"
)

// The errors that packages keelson and controlplane export.
var (
	ErrAlreadyRun = errors.New("keelson: Run was called before; call New again")
	ErrStopped    = errors.New("keelson: the cluster has stopped")
)

// Core holds the components of every control plane: a store, an API server, their controllers and a scheduler. No field changes once it is
// ready.
type Core struct {
	// Set by New and SelectControllers.
	Kinds       *kind.Set       // the selected built-in kinds and the application's
	Controllers map[string]bool // the built-in ones that run
	Failures    *rungroup.Failures
	Metrics     prometheus.Registerer // for all components but the API server; nil if nobody reads them

	ApplicationMetrics *prometheus.Registry // served at /metrics; Config.Self replaces it

	// Set by the steps of a start, in this order.
	Transient    *systemobjects.Needs // nil unless the cluster lasts for one run of a test
	Dir          string               // the absolute DataDir; empty without one
	Store        *store.Store
	AccountKeys  *clusterpki.AccountKeys
	ServiceCIDRs systemobjects.ServiceCIDRs // zero if there are no Services
	Credentials  *clusterpki.Credentials    // nil without an HTTPS API, like Gate, Tunnels and Listener
	Gate         *flow.Gate
	Tunnels      *tunnel.Hub
	Listener     net.Listener
	Server       *apiserver.Server
	Objects      *systemobjects.Reconciler

	cfg         Config
	variant     Variant
	standalone  error
	manifest    systemobjects.Manifest
	kindsURL    string                    // publishes the application's kinds to the other members
	narrowed    bool                      // some built-in kinds are not served
	builtin     []Controller              // the built-in controllers that run
	plugins     func() []scheduler.Plugin // the scheduler's default plugins; nil if there is no scheduler
	agents      *agents.Pools
	enrollments *enrollment.Enrollments
	audit       *audit.Log          // nil without an audit log
	gatherer    prometheus.Gatherer // the other components' metrics for /metrics; nil without an HTTPS API
	delegates   delegates
	log         *zap.Logger
	offer       storagequota.Offer // this member's part in the storage quota
	eventTTL    time.Duration      // the API server's, which Config.APIServer may have changed

	// Set by newServices.
	peers     *membership.Link
	gateways  *gatewayregistry.Registry
	diagnosis *diagnosis.Service
	keys      *keyRotator
	admin     *adminserver.Server

	started atomic.Bool
	style   atomic.Pointer[wording.Style] // see Wording
	cancel  context.CancelFunc            // stops the run
	undo    []func() error                // in the order of the steps
	opened  chan struct{}                 // closed when Store is set
	ready   chan struct{}                 // closed when all fields are set and the API is served
	stopped chan struct{}                 // closed when Run has returned
	failure error                         // the result of Run; set before stopped is closed
	term    atomic.Pointer[Term]          // set before ready is closed

	quota atomic.Pointer[storagequota.Keeper] // set once the caches are filled

	backups  scheduledBackups
	misdials misdials
	alerts   chan struct{} // wakes the keeper of the list of problems

	listener   net.Listener         // of the HTTPS API
	budget     *shares.Budget       // of the listener's clients
	splitter   *membership.Splitter // shares the listener with the store; nil if no control plane can join by token
	member     *membership.State    // nil unless membership is by token; guarded by changing once ready is closed
	changing   chan struct{}        // has a value while the members are being changed
	promotable atomic.Bool          // the start can no longer fail
	replicated chan struct{}        // closed when the store has a name, and so can have other members
	electing   chan struct{}        // closed when controllers run only with the leader Lease

	secrets clustersecret.Secrets              // of Join.Secret, or nil
	replica atomic.Pointer[membership.Replica] // nil without them

	nodeToken func(context.Context, time.Duration) (string, error) // see AdmitNodes
}

// Builtins describes the built-in kinds and abilities of a public package.
type Builtins struct {
	Kinds      []*kind.Kind // from which Config.APIs selects
	Partial    bool         // Keelson has further built-in kinds
	Standalone error        // why this control plane cannot have other members, or nil
}

// New checks a configuration and selects the kinds to serve. It starts nothing.
func New(cfg Config, builtins Builtins) (_ *Core, err error) {
	plan := assembly.Collect(cfg.Parts)
	if err := cfg.addParts(plan); err != nil {
		return nil, err
	}
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	if cfg.Join.joins() && builtins.Standalone != nil {
		return nil, fmt.Errorf("keelson: Join: %w", builtins.Standalone)
	}
	c := &Core{
		cfg: cfg, standalone: builtins.Standalone, log: cfg.Logger, Failures: rungroup.NewFailures(cfg.Logger),
		opened: make(chan struct{}), ready: make(chan struct{}), stopped: make(chan struct{}),
		changing: make(chan struct{}, 1), replicated: make(chan struct{}), electing: make(chan struct{}),
	}
	c.alerts = make(chan struct{}, 1)
	c.Failures.OnFailure = func() { rungroup.Notify(c.alerts) }
	c.secrets, _ = clustersecret.Parse(cfg.Join.Secret) // checkJoin has rejected any but the empty one
	c.offer = storagequota.Offer{Memory: memlimit.Bytes(), Bytes: cfg.StorageQuota}
	c.budget = c.newBudget()
	c.setUpMetrics()
	if err := c.collectKinds(builtins); err != nil {
		return nil, err
	}
	if c.manifest, err = systemobjects.ParseManifest(c.Kinds, cfg.Manifest); err != nil {
		return nil, fmt.Errorf("keelson: Manifest: %w", err)
	}
	if err := c.completeParts(plan); err != nil {
		return nil, err
	}
	if cfg.Audit != nil {
		if c.audit, err = audit.New(*cfg.Audit); err != nil {
			return nil, fmt.Errorf("keelson: Audit: %w", err)
		}
	}
	return c, nil
}

func (c *Core) ServedKinds() *kind.Set {
	if rungroup.IsClosed(c.ready) {
		return c.Server.Kinds()
	}
	return c.Kinds
}

func (c *Core) Ready(ctx context.Context) error {
	if rungroup.IsClosed(c.stopped) {
		return c.ended()
	}
	select {
	case <-c.ready:
		return nil
	case <-c.stopped:
		return c.ended()
	case <-ctx.Done():
		if reason := cmp.Or(c.replica.Load().Waiting(), c.Failures.Of(versionsComponent)); reason != nil {
			return fmt.Errorf("%w: %w", ctx.Err(), reason)
		}
		return ctx.Err()
	}
}

func (c *Core) Health() error {
	if rungroup.IsClosed(c.stopped) {
		return c.ended()
	}
	return cmp.Or(c.failing(), c.checkStarted(context.Background()))
}

// failing returns the failures that do not end the run.
func (c *Core) failing() error {
	return errors.Join(c.replica.Load().Waiting(), c.storeHealth(), c.quotaHealth(), c.misdials.health(), c.Failures.Err())
}

func (c *Core) storeHealth() error {
	if !rungroup.IsClosed(c.opened) {
		return nil
	}
	status, err := c.Store.Status(context.Background()) // from memory
	if !c.Store.HasLeader() {
		err = errors.Join(err, errors.New("store: no leader: this member cannot reach a quorum"))
	}
	for _, alarm := range status.Alarms {
		err = errors.Join(err, fmt.Errorf("store %s: %v", cmp.Or(alarm.Member, c.Dir), alarm.Kind))
	}
	return errors.Join(err, impairments(status.Members), backup.ProblemsOfOthers(c.Store, status.Members))
}

// ended returns ErrStopped, with the reason if Run failed.
func (c *Core) ended() error {
	if c.failure == nil {
		return ErrStopped
	}
	return fmt.Errorf("%w: %w", ErrStopped, c.failure)
}

// As returns the client of one of the control plane's own components.
func (c *Core) As(component string) client.Client { return c.Server.Client(authn.System(component)) }

func (c *Core) Client() client.Client { return c.ClientFor(authn.System("admin")) }

func (c *Core) ClientFor(user authn.User) client.Client {
	return &lateClient{core: c, user: user}
}

func (c *Core) AwaitStore(ctx context.Context) (*store.Store, error) {
	select {
	case <-c.opened:
		return c.Store, nil
	case <-c.stopped:
		return nil, c.ended()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
