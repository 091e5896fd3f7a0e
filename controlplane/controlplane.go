package controlplane

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/admissionchain"
	"github.com/keelson-dev/keelson/internal/plane"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
	"github.com/keelson-dev/keelson/store"
)

// ErrAlreadyRun is returned by a second Run.
var ErrAlreadyRun = plane.ErrAlreadyRun

// ErrStopped is returned by requests to a control plane whose Run has returned. It also wraps Run's error, if there was one.
var ErrStopped = plane.ErrStopped

// ControlPlane is a store, an API server and their controllers. Create it with New and run it with Run. keelson.Cluster embeds one.
type ControlPlane plane.Handle

// New validates a configuration and creates a control plane. It starts nothing. The error names the invalid field.
func New(cfg Config) (*ControlPlane, error) {
	offered := builtin.Essential()
	ownQuotas := slices.ContainsFunc(cfg.Kinds, func(k *kind.Kind) bool { return k != nil && k.Is(kind.ResourceQuota.Kind()) })
	if !ownQuotas { // an application that brings the kind also brings its plugin and controller
		offered = append(offered, builtin.ResourceQuota())
	}
	core, err := plane.New(plane.ConfigOf(cfg), plane.Builtins{Kinds: offered, Partial: true})
	if err != nil {
		return nil, err
	}
	var controllers []plane.Controller
	if !ownQuotas {
		controllers = append(controllers, core.QuotaController())
	}
	if err := core.SelectControllers(controllers); err != nil {
		return nil, err
	}
	if s := cfg.Scheduler; s.Workload.Units != nil || s.Workload.Targets != nil {
		err = core.SelectScheduler(defaultPlugins)
	} else if len(cfg.Stages)+len(s.Profiles)+len(s.Weights) > 0 {
		err = errors.New("keelson: Scheduler.Workload: required with Stages, Profiles or Weights, since there are no pods to schedule; " +
			"for the units of Agents.Runs, use Agents.Stages")
	} else if s.ReserveAfter != 0 {
		err = errors.New("keelson: Scheduler.Workload: required with ReserveAfter; for the units of Agents.Runs, use Agents.ReserveAfter")
	}
	if err := errors.Join(core.CheckControllers(), err); err != nil {
		return nil, err
	}

	quotas := !ownQuotas && core.Serves("resourcequotas")
	variant := plane.Variant{Run: func(ctx context.Context) error { return run(ctx, core, quotas) }}
	return (*ControlPlane)(plane.NewHandle(core, variant)), nil
}

func defaultPlugins() []scheduler.Plugin {
	return []scheduler.Plugin{
		plugins.NodeName{}, plugins.Unschedulable{}, plugins.Taints{}, plugins.NodeAffinity{}, plugins.Ports{}, plugins.Resources{},
		plugins.Spread{}, plugins.PodAffinity{}, &plugins.Preemption{},
	}
}

// Run runs the control plane until ctx is canceled, and returns nil once everything has stopped. Run can be called only once.
//
// It returns an error if a key or CA is missing, the API cannot listen, the store fails, this member is removed, or one of
// Config.Controllers fails. It also does so instead of waiting for a reconcile that hangs: see controller.Trouble.
// Nothing stored through the API makes it fail.
func (c *ControlPlane) Run(ctx context.Context) error { return coreOf(c).Run(ctx) }

// run is Run for a control plane from New. With quotas, it enforces ResourceQuotas.
func run(ctx context.Context, core *plane.Core, quotas bool) (err error) {
	if ctx, err = core.Begin(ctx); err != nil {
		return err
	}
	defer core.End(ctx, &err)
	if err := core.OpenDataDir(ctx); err != nil {
		return err
	}
	if err := core.OpenStore(ctx); err != nil {
		return err
	}
	if err := core.Listen(ctx); err != nil {
		return err
	}
	chain := func(self client.Client) []admission.Plugin { return admissionPlugins(self, quotas) }
	if err := core.NewServer(core.ServerConfig(chain)); err != nil {
		return err
	}
	if err := core.ServeAPI(ctx, nil); err != nil {
		return err
	}
	if err := core.ReconcileObjects(ctx, core.ObjectsConfig()); err != nil {
		return err
	}
	if err := core.NewTerm(); err != nil {
		return err
	}
	if err := core.BecomeReady(ctx); err != nil {
		return err
	}
	core.StartControllers(ctx)
	<-ctx.Done()
	return nil
}

func admissionPlugins(self client.Client, quotas bool) []admission.Plugin {
	chain := []admission.Plugin{admission.NamespaceLifecycle(self), builtin.Requester()}
	if quotas {
		chain = append(chain, admissionchain.ExemptVital(builtin.Quotas(self), plane.LeaderLease))
	}
	return chain
}

// Kinds returns the kinds that are served, for client.Apply.
func (c *ControlPlane) Kinds() *kind.Set { return coreOf(c).ServedKinds() }

// Ready waits until the API server serves requests and the system namespaces and default roles have been reconciled once. Objects that a
// quota, a policy, a webhook or a full disk holds up delay it by three seconds at most; see Health.
//
// It returns ctx's error, or ErrStopped with the reason if Run has returned.
func (c *ControlPlane) Ready(ctx context.Context) error { return coreOf(c).Ready(ctx) }

// Health reports what is wrong with a running control plane: a store without a leader or out of space, and built-in objects
// that cannot be written. It returns nil only from Ready on, so it suits a readiness probe, and ErrStopped once Run has returned. It does
// not wait, and reports nothing about workloads. The same failures go to Config.Logger.
func (c *ControlPlane) Health() error { return coreOf(c).Wording().Error(coreOf(c).Health()) }

// Client returns the administrator's client, in this process. Requests wait until the control plane is ready.
func (c *ControlPlane) Client() client.Client { return coreOf(c).Client() }

// ClientFor returns a client that acts as a user.
func (c *ControlPlane) ClientFor(user authn.User) client.Client { return coreOf(c).ClientFor(user) }

// Store waits until the store is open and returns it, for membership changes and for the application's locks and elections (package
// store/concurrency). Keys below /registry/ and /keelson/ are the control plane's. It keeps 8 MB of history, and a member up to 64 MB;
// see Config.Store. Store returns ctx's error, or ErrStopped if Run has returned. The store is closed when Run returns.
func (c *ControlPlane) Store(ctx context.Context) (*store.Store, error) {
	return coreOf(c).AwaitStore(ctx)
}

// URL returns the address of the HTTPS API once the control plane is ready, or "" if it does not listen.
func (c *ControlPlane) URL() string { return coreOf(c).URL() }

// ServeHTTP serves the HTTPS API from the application's own HTTP server. The control plane still needs Listen or Listener,
// and authenticates users in the same way. If that server asks for the client certificates of another CA, Config.Authenticators can
// identify their users. A request waits until the control plane is ready.
func (c *ControlPlane) ServeHTTP(w http.ResponseWriter, r *http.Request) { coreOf(c).ServeHTTP(w, r) }

// HandlerFor serves the API as user, without checking credentials and without Config.Listen. It is for callers in this
// process, such as package restconfig, and for a server with its own login; see docs/embedding.md. A request waits until it is ready.
//
// It denies writes and WebSockets that a browser sends from another origin, since the user's login may be a cookie.
func (c *ControlPlane) HandlerFor(user authn.User) http.Handler { return coreOf(c).HandlerFor(user) }

// Explain returns the scheduler's verdict and score of each target for a unit, which need not exist; see
// scheduler.Scheduler.Explain. It waits until the scheduler has synced.
func (c *ControlPlane) Explain(ctx context.Context, unit kind.Instance) (*scheduler.Explanation, error) {
	return coreOf(c).Explain(ctx, unit)
}

// Targets returns the nodes and agents that units can be placed on, with the resources that each offers and that its units request. Do not
// modify them. It fails on a member that does not run the scheduler.
func (c *ControlPlane) Targets(ctx context.Context) ([]*scheduler.Target, error) {
	return coreOf(c).Targets(ctx)
}

// ExplainObject returns what each controller last did for an object, why it ran, and what it waits for or how it fails. It does the same
// for the objects that it owns; see controller.Manager.Explain. Only the object's kind, namespace and name count.
func (c *ControlPlane) ExplainObject(ctx context.Context, obj kind.Instance) (controller.Explanation, error) {
	return coreOf(c).ExplainObject(ctx, obj)
}

// Migrate rewrites all objects of a kind, given in any of its versions, in the current storage version. Once it returns nil, earlier
// versions can be dropped: the application's next release need not define them.
//
//	_, err := cp.Migrate(ctx, squads.Kind())
//
// The next call resumes an interrupted migration, also after a restart or on another control plane. The report functions are called
// repeatedly with the progress, which includes earlier calls. Objects that cannot be read are left in place and named in the error, after
// all others have been written. A call with nothing to do is cheap enough to make at every start. See [apiserver.Server.Migrate] for the
// effect on objects and concurrent writers.
//
// Migrate first waits until every member has the same storage version, which lasts to the end of a rolling upgrade. So do not make your own
// readiness depend on it.
//
// It also re-encrypts this control plane's files, for all kinds, if they need a key other than the current one ([store.Store.Reencrypt]).
// Other control planes have their own files and keys, so call it on each.
func (c *ControlPlane) Migrate(ctx context.Context, k *kind.Kind, report ...func(apiserver.Migration)) (apiserver.Migration, error) {
	return coreOf(c).Migrate(ctx, k, report...)
}

// coreOf returns the implementation. No field or method names its type: see plane.Handle.
func coreOf(c *ControlPlane) *plane.Core { return plane.CoreOf((*plane.Handle)(c)) }
