package controlplane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/assembly"
	"github.com/keelson-dev/keelson/internal/cluster/agents"
	"github.com/keelson-dev/keelson/internal/cluster/membership"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

// ErrAlreadyRun is returned by a second Run.
var ErrAlreadyRun = errors.New("keelson: Run was called before; make a new one")

// ErrStopped is returned by requests to a control plane whose Run has returned. It also wraps Run's error, if there was one.
var ErrStopped = errors.New("keelson: the cluster has stopped")

// ControlPlane is a store, an API server and their controllers. Create it with New and run it with Run.
type ControlPlane struct {
	gatherer prometheus.Gatherer // what /metrics serves of the other components; nil without an HTTPS API

	cfg      Config
	ext      assembly.Extension
	plane    *assembly.Plane
	builtin  []assembly.Controller // those that run
	narrowed bool                  // some built-in kinds are not served
	agents   *agents.Pools
	users    authn.Authenticator // the API server's, for the routes beside it; nil: none
	audit    *audit.Log          // nil: none
	log      *zap.Logger

	started atomic.Bool
	opened  chan struct{}                 // closed when plane.Store is set
	ready   chan struct{}                 // closed when plane is complete and serves
	stopped chan struct{}                 // closed when Run has returned
	failure error                         // what Run returned; set before stopped is closed
	term    atomic.Pointer[assembly.Term] // set before ready is closed

	listener   net.Listener         // of the HTTPS API
	splitter   *membership.Splitter // shares it with the store; nil if no control plane can join by token
	member     *membership.State    // nil unless membership is by token; guarded by changing once ready is closed
	changing   chan struct{}        // has a value while the members are being changed
	promotable atomic.Bool          // the start can no longer fail
	replicated chan struct{}        // closed when the store has a name, and so can have other members
	electing   chan struct{}        // closed when controllers run only with the leader Lease
}

// New checks a configuration and creates a control plane. It starts nothing; the error names the field that is wrong.
func New(cfg Config) (*ControlPlane, error) {
	plane := &assembly.Plane{}
	return Extend(cfg, plane, minimal{&cfg, plane})
}

// Extend is New for package keelson, which adds Kubernetes through internal types. Applications call New.
func Extend(cfg Config, plane *assembly.Plane, ext assembly.Extension) (*ControlPlane, error) {
	err := cfg.complete()
	if err != nil {
		return nil, err
	}
	c := &ControlPlane{
		cfg: cfg, ext: ext, plane: plane, log: cfg.Logger,
		opened: make(chan struct{}), ready: make(chan struct{}), stopped: make(chan struct{}),
		changing: make(chan struct{}, 1), replicated: make(chan struct{}), electing: make(chan struct{}),
	}
	c.setUpMetrics()
	if cfg.Join.joins() && plane.Standalone != nil {
		return nil, fmt.Errorf("keelson: Join: %w", plane.Standalone)
	}
	if err := c.collectKinds(); err != nil {
		return nil, err
	}
	plane.Controllers, plane.Failures, plane.Scheduler = map[string]bool{}, rungroup.NewFailures(c.log), c.readyScheduler
	c.builtin, err = c.selectControllers(append(ext.Controllers(), c.coreControllers()...))
	if c.builtin == nil && err != nil {
		return nil, err
	}
	for _, b := range c.builtin {
		plane.Controllers[b.Name] = true
	}
	if len(cfg.Agents) > 0 {
		err = errors.Join(err, plane.RequireControllers("Agents", "certificate"))
	}
	if err := errors.Join(err, ext.Check(), c.checkScheduler()); err != nil {
		return nil, err
	}
	if cfg.Audit != nil {
		if c.audit, err = audit.New(*cfg.Audit); err != nil {
			return nil, fmt.Errorf("keelson: Audit: %w", err)
		}
	}
	return c, nil
}

// collectKinds combines the selected built-in kinds with the application's.
func (c *ControlPlane) collectKinds() error {
	available, complete := c.ext.Kinds()
	selected, err := c.cfg.selectKinds(available)
	if err != nil {
		return err
	}
	c.narrowed = !complete || len(selected) < len(available)
	for i, k := range c.cfg.Kinds { // built-in components would take it for theirs
		if k != nil && slices.ContainsFunc(available, k.Is) && !slices.ContainsFunc(selected, k.Is) {
			return fmt.Errorf("keelson: Kinds[%d]: %s is built in: add it to APIs instead", i, k)
		}
	}
	var pools []agents.Config
	for _, a := range c.cfg.Agents {
		pools = append(pools, agents.Config(a))
	}
	var own []*kind.Kind
	if c.agents, own, err = agents.New(pools, c.cfg.Kinds); err != nil {
		return fmt.Errorf("keelson: %w", err)
	}
	if c.plane.Kinds, err = kind.NewSet(append(selected, own...)...); err != nil {
		return fmt.Errorf("keelson: Kinds: %w", err)
	}
	return nil
}

// Kinds returns the kinds that are served, for client.Apply.
func (c *ControlPlane) Kinds() *kind.Set {
	select {
	case <-c.ready:
		return c.plane.Server.Kinds()
	default:
		return c.plane.Kinds
	}
}

// Ready waits until the API server serves requests and the system namespaces and default roles have been reconciled once. It
// returns ctx's error, or ErrStopped with the reason if Run has returned.
func (c *ControlPlane) Ready(ctx context.Context) error {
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

// Health reports what is wrong with a running control plane: a store without a leader or out of space, and built-in objects
// that cannot be written. It returns nil if there is nothing, and ErrStopped once Run has returned. It does not wait.
func (c *ControlPlane) Health() error {
	select {
	case <-c.stopped:
		return c.ended()
	default:
		return errors.Join(c.storeHealth(), c.plane.Failures.Err())
	}
}

func (c *ControlPlane) storeHealth() error {
	select {
	case <-c.opened:
	default:
		return nil
	}
	status, err := c.plane.Store.Status(context.Background()) // from memory
	if !c.plane.Store.HasLeader() {
		err = errors.Join(err, errors.New("store: no leader: this member cannot reach a quorum"))
	}
	for _, alarm := range status.Alarms {
		err = errors.Join(err, fmt.Errorf("store %s: %v", cmp.Or(alarm.Member, c.plane.Dir), alarm.Kind))
	}
	return err
}

// ended returns ErrStopped, with the reason if Run failed.
func (c *ControlPlane) ended() error {
	if c.failure == nil {
		return ErrStopped
	}
	return fmt.Errorf("%w: %w", ErrStopped, c.failure)
}

// Client returns the administrator's client, in this process. Requests wait until the control plane is ready.
func (c *ControlPlane) Client() client.Client { return c.ClientFor(authn.System("admin")) }

// ClientFor returns a client that acts as a user.
func (c *ControlPlane) ClientFor(user authn.User) client.Client {
	return &lateClient{controlPlane: c, user: user}
}

// Store waits until the store is open and returns it, for membership changes and for the application's locks and elections.
// Keys below /registry/ and /keelson/ are the control plane's. The store is closed when Run returns.
func (c *ControlPlane) Store(ctx context.Context) (*store.Store, error) {
	select {
	case <-c.opened:
		return c.plane.Store, nil
	case <-c.stopped:
		return nil, c.ended()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
