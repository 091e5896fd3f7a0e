package plane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	authorizationv1 "k8s.io/api/authorization/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/bootstraptoken"
	"github.com/keelson-dev/keelson/controller/certificate"
	"github.com/keelson-dev/keelson/controller/clusterroleaggregation"
	"github.com/keelson-dev/keelson/controller/garbage"
	"github.com/keelson-dev/keelson/controller/namespace"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agents"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
	"github.com/keelson-dev/keelson/internal/unit/gateways"
	"github.com/keelson-dev/keelson/scheduler"
)

// LeaderLease is the Lease in kube-system by which members elect the one that runs the controllers.
const LeaderLease = membership.LeaderLease

// Controller is a built-in controller. Resources are named as by kubectl api-resources -o name.
type Controller struct {
	Name  string
	For   []string // by default it runs if all of these are served
	Needs []string // the other resources that it then requires
	Add   func(*Term) error
}

// Term holds the components that only one control plane at a time runs. Each leadership term has a new Term, since managers and schedulers
// run only once.
type Term struct {
	Manager   *controller.Manager
	Scheduler *scheduler.Scheduler // nil if there is none; set after the controllers were added
	Plugins   []scheduler.Plugin   // the scheduler's
	Elected   bool                 // it runs only while it holds LeaderLease

	pools    map[string]*scheduler.Scheduler // the schedulers of declared units, by the resource of their agents
	problems *problems.Keeper
	gateways *gateways.Monitor // nil without agents
}

// coreControllers are the built-in controllers that every kind of control plane has.
func (c *Core) coreControllers() []Controller {
	return []Controller{
		{Name: "garbage", Add: c.addGarbageCollector},
		{Name: "namespace", Add: func(t *Term) error {
			return namespace.New(t.Manager, namespace.Config{Kinds: c.Kinds, Now: c.Server.Kinds})
		}},
		{Name: "clusterroleaggregation", Add: func(t *Term) error {
			return clusterroleaggregation.New(t.Manager, clusterroleaggregation.Config{})
		}},
		{Name: "bootstraptoken", For: []string{"secrets"}, Add: func(t *Term) error { return bootstraptoken.New(t.Manager) }},
		{Name: "certificate", For: []string{certificateRequests}, Add: c.addSigner},
	}
}

func (c *Core) addGarbageCollector(t *Term) error {
	cfg := garbage.Config{Kinds: c.Kinds}
	if crds, ok := c.Kinds.ByKind(schema.GroupVersionKind{Group: "apiextensions.k8s.io", Version: "v1", Kind: "CustomResourceDefinition"}); ok {
		cfg.Now, cfg.Definitions = c.Server.Kinds, crds
	}
	return garbage.New(t.Manager, cfg)
}

func (c *Core) addSigner(t *Term) error {
	if c.Credentials == nil {
		return nil
	}
	cfg := certificate.Config{
		Authority: c.Credentials, Reserved: []string{trust.APIServerUser}, Restrict: c.restrictSigning, Validity: c.cfg.CertificateLifetime,
	}
	if c.Serves("nodes") {
		cfg.Allowed, cfg.Hosts = c.allowed, clusterpki.ServerHosts(c.cfg.Listen, c.cfg.Hosts)
	}
	if len(c.cfg.Agents) > 0 {
		cfg.Signers = c.agents.Enrollment.Signers()
		cfg.Signers[gatewayapi.Signer] = gateways.Signer{}
	}
	return certificate.New(t.Manager, cfg)
}

// allowed answers a SubjectAccessReview about a resource.
func (c *Core) allowed(ctx context.Context, may authorizationv1.SubjectAccessReviewSpec) (bool, error) {
	user := fleet.UserOf(may.User, may.UID, may.Groups, may.Extra)
	r := may.ResourceAttributes
	d, err := c.Server.Authorize(ctx, authz.Attributes{
		User: user, Verb: r.Verb, Group: r.Group, Version: r.Version, Resource: r.Resource, Subresource: r.Subresource, Namespace: r.Namespace, Name: r.Name,
	})
	return err == nil && d.Allowed, err
}

// schedulerPlugins returns the plugins for a new scheduler, or nil if none runs.
func (c *Core) schedulerPlugins() []scheduler.Plugin {
	if c.plugins == nil {
		return nil
	}
	return slices.Concat(c.agents.SchedulerPlugins(c.cfg.Scheduler.Workload.Targets), c.plugins(), c.cfg.Stages)
}

// SelectScheduler turns the scheduler on. Each term gets new default plugins from defaults. It reports settings that the scheduler would
// reject, and any of its kinds that are not served. Kinds without a Go type may come later, from a CRD.
func (c *Core) SelectScheduler(defaults func() []scheduler.Plugin) error {
	c.plugins = defaults
	w := c.cfg.Scheduler.Workload
	kinds := map[string]*kind.Kind{"Units": w.Units, "Targets": w.Targets}
	for i, more := range w.More {
		kinds[fmt.Sprintf("More[%d].Units", i)] = more.Units
	}
	for field, k := range kinds {
		if k == nil || (k.IsDynamic() && c.Serves(crdResource)) {
			continue
		}
		if _, ok := c.Kinds.Find(k); !ok {
			return fmt.Errorf("keelson: Scheduler: Workload.%s: the cluster has no kind %s of %s: add it to Kinds, or to APIs if it is built in",
				field, k.Name, k.APIVersion())
		}
	}
	if err := c.cfg.Scheduler.Validate(c.schedulerPlugins()); err != nil {
		return fmt.Errorf("keelson: %w", err)
	}
	return nil
}

// NewTerm prepares the next leadership term. A single control plane has only one, until another joins.
func (c *Core) NewTerm() error {
	cfg := controller.ManagerConfig{Logger: c.log.Named("controller"), Metrics: c.Metrics, TracerProvider: c.cfg.TracerProvider}
	if name := c.Store.Name(); name != "" {
		cfg.LeaderElection = &controller.LeaderElection{Name: LeaderLease, Identity: name, Liveness: membership.Liveness{Store: c.Store}}
	}
	m, err := controller.NewManager(c.As("kube-controller-manager"), cfg)
	if err != nil {
		return err
	}
	t := &Term{Manager: m, Plugins: c.schedulerPlugins(), Elected: cfg.LeaderElection != nil}
	err = m.Independently(func() error {
		errs := []error{c.agents.AddControllers(m)}
		for _, b := range c.builtin {
			errs = append(errs, b.Add(t))
		}
		return errors.Join(errs...)
	})
	for _, add := range c.cfg.Controllers {
		err = errors.Join(err, add(m))
	}
	if err == nil && t.Plugins != nil {
		cfg := c.cfg.Scheduler
		cfg.Workload = agents.WithEnds(cfg.Workload, c.cfg.Agents)
		cfg.Logger = c.log.Named("scheduler")
		cfg.Metrics = cmp.Or(cfg.Metrics, c.Metrics)
		cfg.TracerProvider = cmp.Or(cfg.TracerProvider, c.cfg.TracerProvider)
		t.Scheduler, err = scheduler.New(c.As("kube-scheduler"), t.Plugins, cfg)
	}
	if err == nil {
		t.pools, err = c.agents.NewSchedulers(c.As("kube-scheduler"), c.log.Named("scheduler"), c.cfg.TracerProvider)
	}
	if err == nil && len(c.cfg.Agents) > 0 {
		t.gateways, err = gateways.NewMonitor(m, gateways.Config{
			Client: c.As("apiserver"), Logger: c.log.Named("gateways"), CertificateLifetime: c.cfg.CertificateLifetime,
		})
	}
	if err == nil {
		schedulers := append(slices.Collect(maps.Values(t.pools)), t.Scheduler)
		t.problems, err = c.diagnosis.NewKeeper(m, schedulers, t.gateways)
	}
	if err != nil {
		return err
	}
	err = m.Independently(func() error {
		if t.Scheduler != nil && t.Elected {
			m.Add(t.Scheduler)
		}
		c.addEventPruner(m)
		return c.agents.AddSchedulers(m, t.pools)
	})
	c.term.Store(t)
	return err
}

// StartControllers runs the controllers, the scheduler and the scheduled backups. They keep running while later steps are undone, so that
// the last reports of nodes are handled. So does anything that the caller adds to the group.
func (c *Core) StartControllers(ctx context.Context) *rungroup.Group {
	g := c.newGroup(ctx)
	g.Go("controllers", c.runTerms)
	if c.cfg.Backups.storage() != nil {
		g.Go("backups", c.runBackups)
	}
	return g
}

// runTerms runs one term after the other, until ctx is canceled or something fails.
func (c *Core) runTerms(ctx context.Context) error {
	if len(c.cfg.Agents) > 0 {
		if err := c.Metrics.Register(c.agents.Metrics()); err != nil {
			return err
		}
		defer c.Metrics.Unregister(c.agents.Metrics())
	}
	if t := c.term.Load(); !t.Elected {
		if err := c.runAlone(ctx, t); err != nil || ctx.Err() != nil {
			return err
		}
		if err := c.NewTerm(); err != nil {
			return err
		}
	}
	close(c.electing)
	for {
		err := runManager(ctx, ctx.Done(), c.term.Load().Manager)
		if !errors.Is(err, controller.ErrLeadershipLost) {
			return err
		}
		if ctx.Err() != nil { // a stopping member does not need its term
			return nil
		}
		c.log.Info("lost the leader Lease; rejoining the election")
		if err := c.NewTerm(); err != nil {
			return err
		}
	}
}

// runAlone runs a term without an election, until ctx is canceled or the control plane becomes a member.
func (c *Core) runAlone(ctx context.Context, t *Term) error {
	stopping := ctx.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var running sync.WaitGroup
	var managerErr, schedulerErr error
	running.Go(func() { defer cancel(); managerErr = runManager(ctx, stopping, t.Manager) })
	if t.Scheduler != nil {
		running.Go(func() { defer cancel(); schedulerErr = t.Scheduler.Run(ctx) })
	}
	select {
	case <-c.replicated:
		cancel()
	case <-ctx.Done():
	}
	running.Wait()
	return errors.Join(managerErr, schedulerErr)
}

// leads reports whether the controllers and the scheduler of a term run here.
func (c *Core) leads(t *Term) bool { return !t.Elected || rungroup.IsClosed(t.Manager.Leading()) }

// Scheduler waits for the scheduler, and fails if it does not run in this control plane.
func (c *Core) Scheduler(ctx context.Context) (*scheduler.Scheduler, error) {
	return c.schedulerOf(ctx, "")
}

// schedulerOf returns the scheduler of a pool of agents, or else that of Config.Scheduler.
func (c *Core) schedulerOf(ctx context.Context, pool string) (*scheduler.Scheduler, error) {
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	t := c.term.Load()
	s := cmp.Or(t.pools[pool], t.Scheduler)
	switch {
	case s == nil:
		return nil, errors.New("keelson: this cluster runs without a scheduler")
	case !c.leads(t):
		return nil, errors.New("keelson: the scheduler runs on another member: call the one that holds the Lease kube-system/keelson")
	}
	return s, s.Ready(ctx)
}

func (c *Core) Explain(ctx context.Context, unit kind.Instance) (*scheduler.Explanation, error) {
	s, err := c.schedulerOf(ctx, c.agents.PoolOf(unit))
	if err != nil {
		return nil, err
	}
	e, err := s.Explain(unit)
	if err == nil {
		c.agents.ExplainGate(unit, e)
	}
	return e, err
}

// Targets returns the targets of all schedulers.
func (c *Core) Targets(ctx context.Context) (all []*scheduler.Target, _ error) {
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	t := c.term.Load()
	pools := slices.Sorted(maps.Keys(t.pools))
	if t.Scheduler != nil {
		pools = append(pools, "")
	}
	for _, pool := range pools {
		s, err := c.schedulerOf(ctx, pool)
		if err != nil {
			return nil, err
		}
		all = append(all, s.Snapshot().Targets...)
	}
	return all, nil
}

func (c *Core) ExplainObject(ctx context.Context, obj kind.Instance) (controller.Explanation, error) {
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	t := c.term.Load()
	if !c.leads(t) {
		return nil, errors.New("keelson: the controllers run on another member: call the one that holds the Lease kube-system/keelson")
	}
	return t.Manager.Explain(obj), nil
}

// machines returns the kind with a resource name, and the scheduler that places units on its objects, or nil.
func (c *Core) machines(resource string) (*kind.Kind, *scheduler.Scheduler) {
	t := c.term.Load()
	for _, a := range c.cfg.Agents {
		if s := t.pools[resource]; s != nil && a.Kind.String() == resource {
			return a.Kind, s
		}
	}
	k := c.cfg.Scheduler.Workload.Targets
	if k == nil {
		k = kind.Node.Kind()
	}
	if k.String() != resource {
		return nil, nil
	}
	return k, t.Scheduler
}
