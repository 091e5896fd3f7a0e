package controlplane

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	authorizationv1 "k8s.io/api/authorization/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/bootstraptoken"
	"github.com/keelson-dev/keelson/controller/certificate"
	"github.com/keelson-dev/keelson/controller/clusterroleaggregation"
	"github.com/keelson-dev/keelson/controller/garbage"
	"github.com/keelson-dev/keelson/controller/namespace"
	"github.com/keelson-dev/keelson/internal/assembly"
	"github.com/keelson-dev/keelson/internal/cluster/clusterpki"
	"github.com/keelson-dev/keelson/internal/cluster/membership"
	"github.com/keelson-dev/keelson/scheduler"
)

// coreControllers are the built-in controllers that every kind of control plane has.
func (c *ControlPlane) coreControllers() []assembly.Controller {
	return []assembly.Controller{
		{Name: "garbage", Add: c.addGarbageCollector},
		{Name: "namespace", Add: func(t *assembly.Term) error {
			return namespace.New(t.Manager, namespace.Config{Kinds: c.plane.Kinds, Now: c.plane.Server.Kinds})
		}},
		{Name: "clusterroleaggregation", Add: func(t *assembly.Term) error {
			return clusterroleaggregation.New(t.Manager, clusterroleaggregation.Config{})
		}},
		{Name: "bootstraptoken", For: []string{"secrets"}, Add: func(t *assembly.Term) error { return bootstraptoken.New(t.Manager) }},
		{Name: "certificate", For: []string{certificateRequests}, Add: c.addSigner},
	}
}

func (c *ControlPlane) addGarbageCollector(t *assembly.Term) error {
	cfg := garbage.Config{Kinds: c.plane.Kinds}
	if crds, ok := c.plane.Kinds.ByKind(schema.GroupVersionKind{Group: "apiextensions.k8s.io", Version: "v1", Kind: "CustomResourceDefinition"}); ok {
		cfg.Now, cfg.Definitions = c.plane.Server.Kinds, crds
	}
	return garbage.New(t.Manager, cfg)
}

func (c *ControlPlane) addSigner(t *assembly.Term) error {
	if c.plane.Credentials == nil {
		return nil
	}
	cfg := certificate.Config{
		Authority: c.plane.Credentials, Reserved: []string{clusterpki.APIServerUser}, Restrict: c.restrictSigning, Validity: c.cfg.CertificateLifetime,
	}
	if c.plane.Serves("nodes") {
		cfg.Allowed, cfg.Hosts = c.allowed, clusterpki.ServerHosts(c.cfg.Listen, c.cfg.Hosts)
	}
	if len(c.cfg.Agents) > 0 {
		cfg.Signers = c.agents.Signers()
	}
	return certificate.New(t.Manager, cfg)
}

// allowed answers a SubjectAccessReview about a resource.
func (c *ControlPlane) allowed(ctx context.Context, may authorizationv1.SubjectAccessReviewSpec) (bool, error) {
	user := authn.User{Name: may.User, UID: may.UID, Groups: may.Groups, Extra: map[string][]string{}}
	for k, v := range may.Extra {
		user.Extra[k] = v
	}
	r := may.ResourceAttributes
	d, err := c.plane.Server.Authorize(ctx, authz.Attributes{
		User: user, Verb: r.Verb, Group: r.Group, Version: r.Version, Resource: r.Resource, Subresource: r.Subresource, Namespace: r.Namespace, Name: r.Name,
	})
	return err == nil && d.Allowed, err
}

// schedulerPlugins returns the plugins for a new scheduler, or nil if none runs.
func (c *ControlPlane) schedulerPlugins() []scheduler.Plugin {
	defaults := c.ext.SchedulerPlugins()
	if defaults == nil {
		return nil
	}
	return slices.Concat(c.agents.SchedulerPlugins(c.cfg.Scheduler.Workload.Targets), defaults, c.cfg.Stages)
}

// checkScheduler finds what the scheduler would reject, and its kinds that are not served. Those without a Go type may come
// later, from a CRD.
func (c *ControlPlane) checkScheduler() error {
	plugins := c.schedulerPlugins()
	if plugins == nil {
		return nil
	}
	for field, k := range map[string]*kind.Kind{"Units": c.cfg.Scheduler.Workload.Units, "Targets": c.cfg.Scheduler.Workload.Targets} {
		if k == nil || k.IsDynamic() && c.plane.Serves("customresourcedefinitions.apiextensions.k8s.io") {
			continue
		}
		if _, ok := c.plane.Kinds.Find(k); !ok {
			return fmt.Errorf("keelson: Scheduler: Workload.%s: the cluster has no kind %s of %s: add it to Kinds, or to APIs if it is built in",
				field, k.Name, k.APIVersion())
		}
	}
	if err := c.cfg.Scheduler.Validate(plugins); err != nil {
		return fmt.Errorf("keelson: %w", err)
	}
	return nil
}

// newTerm prepares the next leadership term. A single control plane has only one, until another joins.
func (c *ControlPlane) newTerm() error {
	cfg := controller.ManagerConfig{Logger: c.log.Named("controller"), Metrics: c.plane.Metrics, TracerProvider: c.cfg.TracerProvider}
	if name := c.plane.Store.Name(); name != "" {
		cfg.LeaderElection = &controller.LeaderElection{Name: assembly.LeaderLease, Identity: name, Liveness: membership.Liveness{Store: c.plane.Store}}
	}
	m, err := controller.NewManager(c.plane.As("kube-controller-manager"), cfg)
	if err != nil {
		return err
	}
	t := &assembly.Term{Manager: m, Plugins: c.schedulerPlugins(), Elected: cfg.LeaderElection != nil}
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
		cfg.Logger = c.log.Named("scheduler")
		if cfg.Metrics == nil {
			cfg.Metrics = c.plane.Metrics
		}
		if cfg.TracerProvider == nil {
			cfg.TracerProvider = c.cfg.TracerProvider
		}
		t.Scheduler, err = scheduler.New(c.plane.As("kube-scheduler"), t.Plugins, cfg)
	}
	if err != nil {
		return err
	}
	if t.Scheduler != nil && t.Elected {
		err = m.Independently(func() error { m.Add(t.Scheduler); return nil })
	}
	c.term.Store(t)
	return err
}

// runTerms runs one term after the other, until ctx is canceled or something fails.
func (c *ControlPlane) runTerms(ctx context.Context) error {
	if t := c.term.Load(); !t.Elected {
		if err := c.runAlone(ctx, t); err != nil || ctx.Err() != nil {
			return err
		}
		if err := c.newTerm(); err != nil {
			return err
		}
	}
	close(c.electing)
	for {
		err := c.term.Load().Manager.Run(ctx)
		if !errors.Is(err, controller.ErrLeadershipLost) {
			return err
		}
		if ctx.Err() != nil { // a member that stops has no use for its term
			return nil
		}
		c.log.Info("another control plane leads now, or this one could not renew its lease; it stands for election again")
		if err := c.newTerm(); err != nil {
			return err
		}
	}
}

// runAlone runs a term without an election, until ctx is canceled or the control plane becomes a member.
func (c *ControlPlane) runAlone(ctx context.Context, t *assembly.Term) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var running sync.WaitGroup
	var managerErr, schedulerErr error
	running.Go(func() { defer cancel(); managerErr = t.Manager.Run(ctx) })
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
func (c *ControlPlane) leads(t *assembly.Term) bool {
	select {
	case <-t.Manager.Leading():
		return true
	default:
		return !t.Elected
	}
}

func (c *ControlPlane) readyScheduler(ctx context.Context) (*scheduler.Scheduler, error) {
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	t := c.term.Load()
	switch {
	case t.Scheduler == nil:
		return nil, errors.New("keelson: this cluster runs without a scheduler")
	case !c.leads(t):
		return nil, errors.New("keelson: the scheduler runs at another of the control planes: ask there")
	}
	return t.Scheduler, t.Scheduler.Ready(ctx)
}

// Explain returns the scheduler's verdict and score of each target for a unit, which need not exist; see
// scheduler.Scheduler.Explain. It waits until the scheduler has synced.
func (c *ControlPlane) Explain(ctx context.Context, unit kind.Instance) (*scheduler.Explanation, error) {
	s, err := c.readyScheduler(ctx)
	if err != nil {
		return nil, err
	}
	return s.Explain(unit)
}

// ExplainObject returns what each controller last did for an object, and what it waits for; see controller.Manager.Explain.
func (c *ControlPlane) ExplainObject(ctx context.Context, obj kind.Instance) (controller.Explanation, error) {
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	t := c.term.Load()
	if !c.leads(t) {
		return nil, errors.New("keelson: the controllers run at another of the control planes: ask there")
	}
	return t.Manager.Explain(obj), nil
}
