package managertest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/manifests"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/runaway"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/tempdirs"
	"github.com/keelson-dev/keelson/controller/internal/gated"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/plane/systemobjects"
	"github.com/keelson-dev/keelson/internal/private"
)

// Config configures a [ControlPlane]. The zero value is valid.
type Config struct {
	// Manifests lists files and directories from which to install CustomResourceDefinitions and admission webhook
	// configurations. Other objects, kustomize patches and subdirectories are ignored, but a directory that contains
	// nothing to install is an error. Webhook configurations are redirected to ControlPlane.Webhooks, whatever
	// address they specify.
	Manifests []string

	// Cluster configures the cluster; see the package documentation. [New] overwrites its Listen, Listener and
	// DialWebhook fields.
	Cluster keelson.Config

	// ExtraFeatureGates enables the features that Keelson serves beyond the default feature gates of Kubernetes, as
	// [controllertest.ExtraFeatureGates] does.
	ExtraFeatureGates bool

	// SimulatePods makes every pod run and become ready on one simulated node, whatever it requires. Init containers and Jobs succeed,
	// claims are bound without a PersistentVolume, and load balancers get an address. The scheduler does not run, and neither do the
	// controllers of CronJobs, autoscalers, volumes, devices and lost nodes, unless Cluster.BuiltinControllers selects them.
	SimulatePods bool

	// Crashing selects the pods whose containers exit with code 1 a second after each start, and are restarted with a kubelet's backoff.
	// They are not ready, and their init containers succeed. It implies SimulatePods, and is called concurrently. Nil selects none.
	Crashing func(*corev1.Pod) bool

	// NeverReady selects the pods that run, but are not ready for as long as it returns true. It implies SimulatePods, and is called
	// concurrently. Nil selects none.
	NeverReady func(*corev1.Pod) bool

	// RBAC lists files and directories with the operator's roles, such as config/rbac/role.yaml. ControlPlane.REST and deployed managers
	// then have only those permissions, and those for leader election. If the files have bindings, only the roles that they refer to count.
	// In an exploration it is like [controllertest.T.RBAC]. Empty means an administrator's permissions.
	RBAC []string
}

func (c *Config) simulatesPods() bool {
	return c.SimulatePods || c.Crashing != nil || c.NeverReady != nil
}

// ControlPlane is a cluster that runs for the duration of a test. Create one with [New].
type ControlPlane struct {
	Cluster *keelson.Cluster

	// REST is a client-go configuration for the code under test, with administrator credentials unless Config.RBAC is set. It may be
	// copied and modified, for example to impersonate another user.
	REST *rest.Config

	// Test is a client-go configuration for the test itself. It has administrator permissions, but Faults does not
	// affect it, and it authenticates as a different user, so a transcript can tell its writes from the manager's.
	Test *rest.Config

	// Faults injects faults into the requests of every client of the HTTPS API except those built from Test.
	Faults *controllertest.Faults

	// Webhooks routes the API server's webhook calls to handlers by path. [Manager] uses it. A manager that the test builds
	// itself needs controller-runtime 0.25, and webhook.Options{Port: -1, WebhookMux: cp.Webhooks}.
	Webhooks *http.ServeMux

	t      testing.TB
	wrote  atomic.Int64 // time of the last attempted write other than heartbeats and events, in nanoseconds
	open   atomic.Int64 // the number of such requests through REST that are in flight
	broken *runaway.Breakdown
	hooks  *webhooks
	polls  *polls
	role   *operatorRole // nil without Config.RBAC, and in an exploration

	exploration *explore.Run // nil outside controllertest.Explore
	schemas     *schemas     // likewise
	processes   *processes
	applied     *manifests.Applied // a pointer, so that a ControlPlane stays comparable
}

// New starts a control plane and stops it when the test ends. It fails the test if the control plane cannot start.
func New(t testing.TB, cfg Config) *ControlPlane {
	t.Helper()
	return start(t, cfg, world{nodes: 1})
}

func start(t testing.TB, cfg Config, w world) *ControlPlane {
	t.Helper()
	cp := &ControlPlane{t: t, processes: &processes{}, Webhooks: http.NewServeMux(), Faults: &controllertest.Faults{}, broken: runaway.NewBreakdown(context.WithoutCancel(t.Context()))}
	cp.applied = &manifests.Applied{}
	tempdirs.RemoveLast(t)
	t.Cleanup(func() {
		if err := errors.Join(cp.broken.End(), cp.Faults.Err()); err != nil {
			t.Errorf("managertest: %v", err)
		}
	})
	hooks, err := newWebhooks(withOptionalConversion(t, cp.processes.route(cp.Webhooks)))
	if err != nil {
		t.Fatalf("managertest: %v", err)
	}
	cp.hooks = hooks
	test := authn.System("test")
	api := memnet.Listen(apiHost)
	cfg.Cluster.Listen, cfg.Cluster.Listener, cfg.Cluster.DialWebhook = "", api, hooks.dial
	cfg.Cluster.Hosts = append(slices.Clone(cfg.Cluster.Hosts), apiHost)
	cfg.Cluster.Admission = append([]admission.Plugin{{Name: "Idle", Validate: cp.count}, cp.broken.Detector(test.Name).Plugin()}, cfg.Cluster.Admission...)
	if cp.exploration = explore.From(t); cp.exploration != nil {
		cfg.Cluster.Admission = append(cfg.Cluster.Admission, controllertest.Seeded(cp.exploration.Seed()), cp.exploration.Plugin())
		cfg.Cluster.Authenticators = append([]authn.Authenticator{cp.processes}, cfg.Cluster.Authenticators...)
		cfg.Cluster.Authorizers = append([]authz.Authorizer{authz.Func(cp.noteAuthorization)}, cfg.Cluster.Authorizers...)
		cp.schemas = &schemas{run: cp.exploration}
	}
	adjust := cfg.Cluster.APIServer
	cfg.Cluster.APIServer = func(c *apiserver.Config) {
		c.MaxObjectBytes = gated.MaxObjectBytes
		if cp.schemas != nil {
			cp.schemas.serve(c)
			allowSkippingWebhooks(c)
		}
		if adjust != nil {
			adjust(c)
		}
	}
	if !cfg.ExtraFeatureGates {
		cfg.Cluster.APIServer = withDefaultGates(cfg.Cluster.APIServer)
	}
	if cfg.Cluster.Logger == nil {
		cfg.Cluster.Logger = zaptest.NewLogger(t, zaptest.Level(zap.ErrorLevel))
	}
	token := rand.Text()
	cfg.Cluster.Tokens = maps.Clone(cfg.Cluster.Tokens)
	if cfg.Cluster.Tokens == nil {
		cfg.Cluster.Tokens = map[string]authn.User{}
	}
	cfg.Cluster.Tokens[token] = test
	if err := cp.loadRole(&cfg); err != nil {
		cp.invalid(err)
	}
	around := cfg.Cluster.WrapClient
	cfg.Cluster.WrapClient = func(user authn.User, c client.Client) client.Client {
		if around != nil {
			c = around(user, c)
		}
		if user.Name == test.Name {
			return c
		}
		if process := cp.processes.of(user); process != nil {
			return process.Wrap(cp.Faults.Wrap(c))
		}
		return cp.Faults.Wrap(c)
	}
	cfg.Cluster.DeletedPodsStay = cmp.Or(cfg.Cluster.DeletedPodsStay, 10*time.Millisecond)
	cfg.SimulatePods = cfg.simulatesPods()
	if cfg.SimulatePods {
		w.crashing, w.neverReady = cfg.Crashing, cfg.NeverReady
		if err := simulate(&cfg.Cluster, w, cp.exploration); err != nil {
			cp.invalid(err)
		}
	}
	if cp.Cluster, err = keelson.New(cfg.Cluster); err != nil {
		cp.invalid(err)
	}
	private.Of(cp.Cluster).ShareSchemas, private.Of(cp.Cluster).WebhookTime = true, hooks.now
	cp.run("the webhooks' server", hooks.serve)
	cp.run("the cluster", cp.runCluster)
	ctx, cancel := context.WithTimeout(t.Context(), startTime)
	defer cancel()
	access, err := cp.Cluster.Kubeconfig(ctx)
	if err != nil {
		t.Fatalf("managertest: the cluster does not become ready: %v", err)
	}
	cp.REST = &rest.Config{
		Host: access.Server, Dial: api.DialContext, QPS: -1, // no limit
		Proxy:           func(*http.Request) (*url.URL, error) { return nil, nil }, // whatever HTTPS_PROXY specifies
		TLSClientConfig: rest.TLSClientConfig{CAData: access.CAData, CertData: access.CertData, KeyData: access.KeyData},
	}
	cp.REST.Wrap(func(next http.RoundTripper) http.RoundTripper { return &following{next, &cp.open} })
	cp.Test = rest.AnonymousClientConfig(cp.REST)
	cp.Test.BearerToken = token
	if err := cp.pacePolls(ctx); err != nil {
		t.Fatalf("managertest: %v", err)
	}
	if err := cp.assumeRole(ctx); err != nil {
		cp.invalid(err)
	}
	if cfg.SimulatePods {
		objects := nodeManifests(w.nodes) + simulatedStorageClass
		if _, err := client.Apply(ctx, cp.Cluster.Client(), cp.Cluster.Kinds(), []byte(objects)); err != nil {
			cp.invalid(fmt.Errorf("simulate pods: %w", err))
		}
	}
	if err := cp.install(ctx, cfg.Manifests, hooks.authority); err != nil {
		cp.invalid(err)
	}
	if cp.exploration != nil {
		if err := cp.exploration.Attach(cp.Cluster.ClientFor); err != nil {
			t.Fatalf("managertest: %v", err)
		}
	}
	return cp
}

// pacePolls leaves out explorations, in which a controller that never sleeps is a finding.
func (cp *ControlPlane) pacePolls(ctx context.Context) error {
	s, err := cp.Cluster.Store(ctx)
	if err != nil || cp.exploration != nil {
		return err
	}
	cp.polls = &polls{revision: func() int64 { return s.Position().Revision }, sleep: time.Sleep}
	cp.REST.Wrap(cp.polls.wrap)
	cp.Test.Wrap(cp.polls.wrap)
	return nil
}

// runCluster runs the cluster. In an exploration, it leaves out the default objects that no run has needed.
func (cp *ControlPlane) runCluster(ctx context.Context) error {
	if cp.exploration != nil {
		ctx = systemobjects.Transient(ctx, systemobjects.Needs{
			Roles: cp.exploration.Uses(explore.DefaultRoles()), Registrations: cp.exploration.Uses(explore.DefaultRegistrations()),
		})
	}
	return cp.Cluster.Run(ctx)
}

// noteAuthorization is an authorizer without an opinion. It is asked only about users whose permissions depend on roles.
func (cp *ControlPlane) noteAuthorization(context.Context, authz.Attributes) (authz.Decision, error) {
	cp.exploration.Use(explore.DefaultRoles())
	return authz.Decision{}, nil
}

// invalid fails the test because of its Config. In an exploration that is an error, not a finding.
func (cp *ControlPlane) invalid(err error) {
	cp.t.Helper()
	if cp.exploration != nil {
		cp.exploration.Misuse(err)
	}
	cp.t.Fatalf("managertest: %v", err)
}

// withDefaultGates returns an adjustment of the API server that applies Kubernetes' default gates after the test's own, which may be nil.
func withDefaultGates(adjust func(*apiserver.Config)) func(*apiserver.Config) {
	return func(cfg *apiserver.Config) {
		if adjust != nil {
			adjust(cfg)
		}
		hidden := cfg.Hidden
		cfg.Kinds = gated.Defaults(cfg.Kinds)
		cfg.Hidden = func(r schema.GroupVersionResource) bool { return gated.Unserved(r) || (hidden != nil && hidden(r)) }
	}
}

// apiHost never resolves (RFC 6761). A kubeconfig cannot hold the function that dials in memory, and must not lead to another cluster.
const apiHost = "managertest.invalid"

const (
	startTime = time.Minute
	quiet     = time.Second
	idleTime  = time.Hour
)

// Run calls start, typically a manager's Start method, in a new goroutine, and cancels its context when the test ends.
// The test fails if start returns an error other than context.Canceled.
func (cp *ControlPlane) Run(start func(ctx context.Context) error) {
	cp.run("the function passed to Run", start)
}

func (cp *ControlPlane) run(name string, start func(ctx context.Context) error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(cp.t.Context())) // t.Context is canceled before the cleanup that needs it
	done := make(chan error, 1)
	go func() { done <- cp.broken.Run(ctx, name, start) }()
	cp.t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil && !errors.Is(err, context.Canceled) {
			cp.t.Errorf("managertest: %s ended with an error: %v", name, err)
		}
	})
}

// Idle blocks until no write has been attempted for one second plus the lag set with [controllertest.Faults.SetLag].
// Writes to Leases (heartbeats) and Events are ignored.
//
// In a testing/synctest bubble, time advances only when every goroutine is blocked, so on return all informers and work
// queues are drained, except for work that a controller has scheduled for later. Use time.Sleep to reach that work.
// Outside a bubble, Idle waits in real time, which is a weaker guarantee on a busy machine.
//
// Idle fails the test if the cluster does not become idle within an hour. It fails the test immediately if a function
// passed to [ControlPlane.Run] has returned an error, or if it detects a hot loop (1,000 writes to one object within
// two minutes, with few other writes), which could otherwise stop a bubble's clock.
func (cp *ControlPlane) Idle() {
	cp.t.Helper()
	if cp.exploration != nil {
		cp.exploration.Idle()
		return
	}
	began := time.Now()
	for still := began; time.Since(began) < idleTime; { // the time of the last write
		select {
		case <-time.After(time.Until(still.Add(quiet + cp.Faults.Lag()))):
		case <-cp.broken.Context().Done():
		}
		if err := cp.broken.Tell(); err != nil {
			cp.t.Fatalf("managertest: not idle: %v", err)
		}
		wrote := time.Unix(0, cp.wrote.Load())
		switch {
		case cp.open.Load() > 0:
			still = time.Now()
		case wrote.After(still):
			still = wrote
		default:
			return
		}
	}
	cp.t.Fatalf("managertest: not idle after %v: something writes every second", idleTime)
}

// count is an admission function that rejects nothing.
func (cp *ControlPlane) count(_ context.Context, r *admission.Request) error {
	if !r.Kind.Is(kind.Lease.Kind()) && !r.Kind.Is(kind.Event.Kind()) {
		cp.wrote.Store(time.Now().UnixNano())
	}
	return nil
}
