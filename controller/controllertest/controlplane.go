package controllertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/manifests"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/runaway"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/tempdirs"
	"github.com/keelson-dev/keelson/controller/internal/gated"
	"github.com/keelson-dev/keelson/internal/kubernetes/admissionchain"
	"github.com/keelson-dev/keelson/internal/kubernetes/ownkinds"
	"github.com/keelson-dev/keelson/store"
)

// ControlPlane is a control plane that lives as long as a test. Make it with [New].
type ControlPlane struct {
	Client  client.Client       // the test's own client, an administrator; faults don't touch it
	Manager *controller.Manager // add controllers, then Start; its client goes through Faults
	Faults  *Faults
	Server  *apiserver.Server
	Kinds   *kind.Set // built-in ones and the test's own; Server.Kinds has those of CustomResourceDefinitions too

	t       testing.TB
	cfg     config
	ctx     context.Context
	started bool
	running []*running // in the order in which they were started
	panics  int64      // that the test has been told of
	broken  *runaway.Breakdown
	nodes   atomic.Pointer[Nodes] // of AddNodeAgent; nil: none

	run      *explore.Run // nil outside Explore
	deployed []*controller.Manager
	failures failures
	applied  manifests.Applied
	writes   atomic.Int64
}

type running struct {
	name   string
	part   controller.Runnable
	cancel context.CancelFunc
	done   chan error
}

type config struct {
	kinds     []*kind.Kind
	admission []admission.Plugin
	logger    *zap.Logger
	timeout   time.Duration
	election  *controller.LeaderElection
	remote    *time.Duration

	extraGates bool
	disabled   []string // the names of admission plugins
}

// Option adjusts a control plane.
type Option func(*config)

// Kinds adds the test's own kinds to the built-in ones, and applies their struct tags.
func Kinds(kinds ...*kind.Kind) Option {
	return func(c *config) { c.kinds = append(c.kinds, kinds...) }
}

// Admission adds admission plugins.
func Admission(plugins ...admission.Plugin) Option {
	return func(c *config) { c.admission = append(c.admission, plugins...) }
}

// Verbose logs everything, down to why each reconcile ran, to the test's log, which has warnings and errors without it.
func Verbose(t testing.TB) Option {
	return func(c *config) { c.logger = zaptest.NewLogger(t, zaptest.Level(zap.DebugLevel)) }
}

// Timeout bounds each wait (WaitFor, Idle, a request) instead of one minute; in a bubble it is virtual time.
func Timeout(d time.Duration) Option { return func(c *config) { c.timeout = d } }

// Elected gives the manager leader election.
func Elected(e controller.LeaderElection) Option {
	return func(c *config) { c.election = &e }
}

// ExtraFeatureGates turns on what Keelson serves beyond the default feature gates of Kubernetes: PodGroups, Workloads, a pod's
// schedulingGroup and the alpha fields of DRA. Without it those kinds do not exist and those fields are dropped, as in Kubernetes.
func ExtraFeatureGates() Option { return func(c *config) { c.extraGates = true } }

// New starts a control plane for t and ends it with t. The namespaces default and kube-system exist; in others nothing can be created
// before they are. The manager does not run before Start.
//
// The admission plugins of a cluster run, except ServiceAccount, as in envtest. Services get cluster IPs and node ports, and pods get
// their priority, default tolerations and limits. Pod Security, admission policies and webhooks apply, and so does a ResourceQuota once
// package resourcequota or the test has written its status. The system PriorityClasses exist.
//
// As in a keelson.Cluster without controllers, new Nodes are not tainted, and volumes get no protection finalizer. There are no checks of
// permissions, because every client of the test is an administrator. A webhook is called over TCP, so it cannot be used in a
// testing/synctest bubble.
func New(t testing.TB, opts ...Option) *ControlPlane {
	t.Helper()
	cfg := config{timeout: time.Minute, logger: zaptest.NewLogger(t, zaptest.Level(zap.WarnLevel))}
	run := explore.From(t)
	if run != nil && !run.Replaying() {
		cfg.logger = zap.NewNop()
	}
	for _, o := range opts {
		o(&cfg)
	}
	if run != nil {
		cfg.admission = append(append([]admission.Plugin{Seeded(run.Seed())}, cfg.admission...), run.Plugin())
	}
	ctx := context.WithoutCancel(t.Context()) // which ends before the cleanup that needs it
	st, err := store.Open(ctx, store.Config{Logger: cfg.logger})
	if err != nil {
		t.Fatalf("controllertest: open a store in memory: %v", err)
	}
	cp := &ControlPlane{t: t, cfg: cfg, ctx: ctx, Faults: &Faults{}, broken: runaway.NewBreakdown(ctx), run: run}
	test := authn.System("test")
	tempdirs.RemoveLast(t)
	t.Cleanup(func() {
		cp.stop()
		cp.checkPanics()
		if err := cp.Faults.Err(); err != nil {
			t.Errorf("controllertest: %v", err)
		}
		if err := cp.broken.End(); err != nil {
			t.Errorf("controllertest: %s", cp.why(err))
		}
		if err := st.Close(); err != nil {
			t.Errorf("controllertest: close the store: %v", err)
		}
	})
	builtins := builtin.Kinds()
	if !cfg.extraGates {
		builtins = gated.Defaults(slices.DeleteFunc(builtins, func(k *kind.Kind) bool { return gated.Unserved(k.GroupVersionResource()) }))
	}
	tagged, err := ownkinds.Tagged(cfg.kinds)
	if err != nil {
		t.Fatalf("controllertest: %v", err)
	}
	own, err := kind.NewSet(append(append(builtins, crd.Type().Kind()), tagged...)...)
	if err != nil {
		t.Fatalf("controllertest: %v", err)
	}
	kinds := crd.New(crd.Config{Own: own})
	cp.Server, err = apiserver.New(st, apiserver.Config{
		Kinds:       own.All(),
		Definitions: &apiserver.Definitions{Kind: crd.Type().Kind(), Kinds: kinds.Of, Same: kinds.Same},
		AdmissionFrom: func(self client.Client) []admission.Plugin {
			own := append([]admission.Plugin{cp.broken.Detector(test.Name).Plugin(), {Name: "Idle", Validate: cp.count}}, cfg.admission...)
			return admissionchain.New(cp.builtinPlugins(self), own)
		},
		Nodes:            &nodeproxy.Config{Dial: cp.dialNode, Logger: cfg.logger},
		Logger:           cfg.logger,
		Authorizer:       authz.AllowAll(),
		MaxObjectBytes:   gated.MaxObjectBytes,
		DetectMutation:   true,
		MutationDetected: func(what string) { t.Errorf("controllertest: a cached object was changed in place: %s", what) },
	})
	if err != nil {
		t.Fatalf("controllertest: %v", err)
	}
	cp.Kinds = cp.Server.Kinds()
	cp.Client = cp.Server.Client(test)
	cp.start("the API server", cp.Server)
	definitions, err := crd.NewController(cp.Server.Client(authn.System("apiserver")), kinds, cfg.logger)
	if err != nil {
		t.Fatalf("controllertest: %v", err)
	}
	cp.start("the definitions of custom resources", definitions)
	within, cancel := cp.within()
	defer cancel()
	if err := cp.Server.Ready(within); err != nil {
		t.Fatalf("controllertest: the API server does not become ready: %v", err)
	}
	for _, name := range []string{metav1.NamespaceDefault, metav1.NamespaceSystem} {
		ns := kind.Namespace.New()
		ns.Name = name
		if _, err := client.For(cp.Client, kind.Namespace).Create(within, ns); err != nil && !apierrors.IsAlreadyExists(err) {
			t.Fatalf("controllertest: create namespace %s: %v", name, err)
		}
	}
	cp.createPriorityClasses(within)
	if cfg.remote != nil {
		cp.Faults.SetLag(*cfg.remote)
	}
	cp.Manager, err = controller.NewManager(cp.faulty(authn.System("controllers")), controller.ManagerConfig{
		Logger: cp.observed(&cp.failures), LeaderElection: cfg.election,
	})
	if err == nil && run != nil {
		err = cp.attach()
	}
	if err != nil {
		t.Fatalf("controllertest: %v", err)
	}
	return cp
}

// faulty returns a user's client that goes through Faults.
func (cp *ControlPlane) faulty(user authn.User) client.Client {
	c := cp.Server.Client(user)
	if cp.cfg.remote != nil {
		c = remote{c, c.(client.Streamer)}
	}
	return cp.Faults.Wrap(c)
}

// dialNode is how the API server reaches the agents of nodes.
func (cp *ControlPlane) dialNode(ctx context.Context, node *corev1.Node) (net.Conn, error) {
	nodes := cp.nodes.Load()
	if nodes == nil {
		return nil, errors.New("there is none: see controllertest.AddNodeAgent")
	}
	return nodes.Dial(ctx, node)
}

// Start runs the manager until the test ends.
func (cp *ControlPlane) Start() {
	cp.t.Helper()
	cp.started = true
	cp.start("the manager", cp.Manager)
}

// Run runs something else beside it until the test ends. Idle waits for it too if it is a controller.Idler, as a
// scheduler is.
func (cp *ControlPlane) Run(r controller.Runnable) {
	cp.t.Helper()
	cp.start(fmt.Sprintf("%T", r), r)
}

func (cp *ControlPlane) start(name string, r controller.Runnable) {
	ctx, cancel := context.WithCancel(cp.ctx)
	p := &running{name: name, part: r, cancel: cancel, done: make(chan error, 1)}
	cp.running = append(cp.running, p)
	go func() { p.done <- cp.broken.Run(ctx, name, r.Run) }()
}

// stop ends what runs, last started first.
func (cp *ControlPlane) stop() {
	for i := len(cp.running) - 1; i >= 0; i-- {
		p := cp.running[i]
		p.cancel()
		timeout := time.NewTimer(time.Minute)
		select {
		case err := <-p.done:
			if err != nil {
				cp.t.Errorf("controllertest: %s ended with an error: %v", p.name, err)
			}
		case <-timeout.C:
			stacks := make([]byte, 1<<20)
			cp.t.Errorf("controllertest: %s has not ended a minute after its context:\n%s", p.name, stacks[:runtime.Stack(stacks, true)])
		}
		timeout.Stop()
	}
	cp.running = nil
}

// Context is one to make requests with. It ends after the test's cleanup functions, so they may use it.
func (cp *ControlPlane) Context() context.Context { return cp.ctx }

// within is the context of one wait.
func (cp *ControlPlane) within() (context.Context, context.CancelFunc) {
	return context.WithTimeout(cp.ctx, cp.cfg.timeout)
}

// Apply creates or updates the objects of a manifest (YAML or JSON, documents separated by ---) and returns them as
// stored. Objects without a namespace go to default. It waits for CustomResourceDefinitions to be in force, so that the next manifest can
// have their objects. A field that the manifest leaves out stays as it is; set it to null to remove it.
func (cp *ControlPlane) Apply(manifest string) []kind.Instance {
	cp.t.Helper()
	ctx, cancel := cp.within()
	defer cancel()
	out, err := client.Apply(ctx, cp.Client, cp.Server.Kinds(), []byte(manifest))
	if err != nil {
		cp.t.Fatalf("controllertest: %v", err)
	}
	explore.Remark(cp.t, cp.applied.Record(cp.Server.Kinds(), []byte(manifest), out)...)
	for _, obj := range out {
		if _, is := obj.(*crd.CustomResourceDefinition); is {
			WaitFor(cp, crd.Type(), "", obj.GetName(), crd.InForce)
		}
	}
	return out
}

// checkPanics fails the test when a reconciler has panicked, which a manager survives.
func (cp *ControlPlane) checkPanics() {
	cp.t.Helper()
	if cp.Manager == nil {
		return // New has failed
	}
	n := cp.Manager.Panics()
	for _, m := range cp.deployed {
		n += m.Panics()
	}
	if n > cp.panics {
		cp.t.Errorf("controllertest: reconcilers have panicked %v times; the log says where", n-cp.panics)
		cp.panics = n
	}
}

// Idle waits until the manager, and what was given to Run if it can tell, has nothing left to do. See
// controller.Manager.Idle for what that means. It fails the test when a reconciler has panicked, and at once when one of these has ended with an
// error, or when controllers write an object without end (1,000 times within two minutes, and little else), which may stop a bubble's clock.
// It logs the reconciles that keep failing; see [ControlPlane.Failing].
func (cp *ControlPlane) Idle() {
	cp.t.Helper()
	defer cp.checkPanics()
	if cp.run != nil {
		cp.run.Idle()
		return
	}
	if !cp.started && len(cp.deployed) == 0 {
		cp.t.Fatal("controllertest: Idle before Start: the manager does not run")
	}
	ctx, cancel := cp.within()
	defer cancel()
	defer context.AfterFunc(cp.broken.Context(), cancel)()
	var idlers []controller.Idler
	for _, p := range cp.running {
		if idler, ok := p.part.(controller.Idler); ok {
			idlers = append(idlers, idler)
		}
	}
	for before := int64(-1); before != cp.writes.Load() && (before < 0 || len(idlers) > 1); { // one may give work to another
		before = cp.writes.Load()
		for _, idler := range idlers {
			err := cmp.Or(idler.Idle(ctx), ctx.Err())
			if cause := cp.broken.Tell(); cause != nil {
				cp.t.Fatalf("controllertest: not idle: %s", cp.why(cause))
			}
			if err != nil {
				cp.t.Fatalf("controllertest: not idle after %v: %v", cp.cfg.timeout, err)
			}
		}
	}
	if err := cp.Failing(); err != nil {
		cp.t.Logf("controllertest: idle, but waiting to retry: %v", err)
	}
}

// count is an admission function that counts writes other than heartbeats.
func (cp *ControlPlane) count(_ context.Context, r *admission.Request) error {
	if !r.Kind.Is(kind.Lease.Kind()) {
		r.OnWritten(func(int64) { cp.writes.Add(1) })
	}
	return nil
}

// why is what has broken, and for an object that is written without end which controllers look after it.
func (cp *ControlPlane) why(err error) string {
	endless := new(runaway.Error)
	if cp.Manager == nil || !errors.As(err, &endless) {
		return err.Error()
	}
	text := err.Error()
	for _, a := range cp.Manager.Explain(endless.Object) {
		text += "\n  controller " + a.String()
	}
	return text
}
