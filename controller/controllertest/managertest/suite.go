package managertest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/bubble"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/latency"
	"github.com/keelson-dev/keelson/internal/kubernetes/policyquirk"
)

// Suite runs an existing envtest suite in the test's process and in virtual time, with its specs unchanged:
//
//	var keelson managertest.Suite
//
//	keelson.Run(t, func(t *testing.T) { RunSpecs(t, "Controller Suite") }) // in the test function
//
//	Expect(keelson.Attach(testEnv)).To(Succeed()) // in BeforeSuite, before testEnv.Start
//
// The zero value behaves as envtest does: only the API server runs, with the default feature gates of Kubernetes. Set the fields before
// the first call. A Suite must not be copied.
//
// The clock starts at the real time, and advances only while every goroutine of the suite waits. One that waits for a socket, a process
// or a mutex stops it, and so does one that never waits. After ten real seconds, the suite prints that goroutine's stack and a remedy. It
// then keeps waiting for work that may end, such as a process or a request, and exits if only listeners, idle connections or mutexes wait.
type Suite struct {
	// Controllers adds garbage collection, the other built-in controllers, and a node on which pods run as with Config.SimulatePods.
	Controllers bool

	// Crashing and NeverReady select pods that fail, as in [Config]. Each implies Controllers.
	Crashing, NeverReady func(*corev1.Pod) bool

	// RBAC lists the files and directories with the operator's roles, as in [Config]. They limit ControlPlane().REST, so build the manager
	// from that, or the suite fails. The configuration that testEnv.Start returns remains an administrator's.
	RBAC []string

	// RealTime runs the suite on the real clock, for suites that need sockets or processes.
	RealTime bool

	// NoWriteDelay lets writes take no time. Otherwise each takes 3 ms, and a list that follows one up to 30 ms, because suites rely on
	// their caches being faster than kube-apiserver. In virtual time, the delays are skipped while a socket is open.
	NoWriteDelay bool

	running atomic.Pointer[suiteRun]
}

// suiteRun is the state of one call of Run or Main.
type suiteRun struct {
	t       *testing.T   // nil in Main
	outside chan func()  // starts goroutines that are not in the bubble
	sockets atomic.Int64 // the open ones for which no goroutine in the bubble waits
	failed  atomic.Bool

	mu           sync.Mutex
	environments []*environment // whose clusters run, in the order of Attach
}

// Run calls f as the subtest "suite" of t, and then stops the clusters. f may have subtests of its own; for parallel ones use [Suite.Main].
// Goroutines that it leaves behind are not an error.
func (s *Suite) Run(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	ran := false
	err := s.run(func(r *suiteRun) {
		t.Run("suite", func(t *testing.T) {
			r.t, ran = t, true
			t.Cleanup(r.stop)
			f(t)
		})
	})
	if err != nil {
		t.Fatal(err)
	}

	// A pattern from before the move would otherwise pass, with no test run.
	test, subtest, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	namesSubtest := test != "" && subtest != ""
	if !ran && namesSubtest && flag.Lookup("test.skip").Value.String() == "" {
		t.Fatalf("managertest: -run selects nothing, because Suite.Run adds the subtest suite: use -run %s/suite/NAME", t.Name())
	}
}

// Main is like [Suite.Run] for a suite that starts envtest in TestMain. Rename that function, and pass it as testMain:
//
//	func TestMain(m *testing.M) { keelson.Main(m, testMain) }
//
// All tests of the package then share one bubble, so none can call synctest.Test, and go test -timeout counts real time. A failure of a
// cluster, or of a function passed to [ControlPlane.Run], ends the process at once.
func (s *Suite) Main(m *testing.M, testMain func(*testing.M)) {
	if !s.RealTime {
		defer enforceTimeout()()
	}
	err := s.run(func(r *suiteRun) {
		testMain(m)
		r.stop()
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func (s *Suite) run(f func(*suiteRun)) error {
	if total := flag.Lookup("ginkgo.parallel.total"); total != nil && total.Value.String() != "1" && !s.RealTime {
		return errors.New("managertest: parallel Ginkgo processes need sockets, which stop virtual time: drop -p, or set Suite.RealTime")
	}
	if bubble.Current() != "" {
		return errors.New("managertest: a Suite starts its own bubble: call Run outside synctest.Test and Main")
	}
	r := &suiteRun{outside: make(chan func())}
	r.sockets.Store(int64(bubble.Sockets()))
	if !s.running.CompareAndSwap(nil, r) {
		return errors.New("managertest: the Suite is already running: give each parallel test its own")
	}
	defer s.running.Store(nil)
	defer close(r.outside)
	go func() {
		for f := range r.outside {
			go f()
		}
	}()

	if s.RealTime {
		f(r)
	} else if stall := bubble.Run(func() { f(r) }, warnOfStall); stall != nil {
		// The suite's goroutines cannot be woken, so its test cannot end.
		stacks := strings.Join(stall.Stacks, "\n\n")
		fmt.Fprintf(os.Stderr, "\n%s\n\nmanagertest: virtual time has stopped, because %s\n", stacks, remedy(stall))
		os.Exit(1)
	}
	if r.failed.Load() {
		return errors.New("managertest: the suite has failed with the errors above")
	}
	return nil
}

func warnOfStall(stall *bubble.Stall) {
	const text = "\n%s\n\nmanagertest: still waiting. Virtual time stands still while %s\n"
	fmt.Fprintf(os.Stderr, text, strings.Join(stall.Stacks, "\n\n"), remedy(stall))
}

func remedy(stall *bubble.Stall) string {
	const last = "Or set Suite.RealTime, to run the suite on the real clock."
	switch stall.Cause {
	case bubble.Busy:
		return "a goroutine above keeps running.\n" +
			"If it polls, call time.Sleep in its loop: until then, neither a timer nor its own deadline can expire.\n" + last
	case bubble.Process:
		return "a goroutine above waits for a process.\n" +
			"If that does not end by itself, start it before Suite.Run. If it is etcd or kube-apiserver, call Suite.Attach first.\n" + last
	case bubble.Transfer:
		return "a goroutine above waits for data from a real socket or pipe.\n" +
			"If that is a server of the test, create it with httptest.NewTestServer, and use its Client.\n" + last
	case bubble.Socket:
		return "a goroutine above waits for a real socket or a file watcher.\n" +
			"For a manager's metrics, set metricsserver.DefaultBindAddress, or its own Metrics.BindAddress, to \"0\".\n" +
			"For its webhooks, use Suite.WebhookServer: controller-runtime 0.24 listens even with Port: -1.\n" +
			"Create a test server with httptest.NewTestServer, or before Suite.Run with Config.SetKeepAlivesEnabled(false).\n" + last
	case bubble.Mutex:
		return "a goroutine above waits for a mutex.\n" +
			"That is a deadlock, unless the holder waits for time. If it holds the mutex during a write, set Suite.NoWriteDelay.\n" + last
	}
	return "a goroutine above waits for something outside the suite.\n" +
		"Create channels and contexts inside Suite.Run, not in package variables, and use Suite.Main for parallel tests.\n" + last
}

// Attach starts a cluster for an *envtest.Environment, whose Start then installs CRDs and webhooks there instead of starting binaries.
// Call it within [Suite.Run] or [Suite.Main], before each Start. The environment's AddUser needs [Suite.AllowUsers], its KubeConfig reaches
// no cluster, and flags for its API server are an error.
func (s *Suite) Attach(testEnv any) (err error) {
	r := s.running.Load()
	if r == nil {
		return errors.New("managertest: Suite.Attach was called outside Suite.Run and Suite.Main: wrap RunSpecs or TestMain in one of them")
	}
	env, err := newEnvironment(testEnv, r, s.RealTime)
	if err != nil {
		return fmt.Errorf("managertest: Suite.Attach: %w", err)
	}
	r.stopIf((*environment).isStopped)

	defer func() {
		if p := recover(); p != nil {
			failure, ok := p.(fatalError)
			if !ok {
				panic(p)
			}
			env.t.end()
			err = failure
		}
	}()
	cfg := s.config()
	cfg.Cluster.Authenticators = []authn.Authenticator{&env.users}
	cp := start(env.t, cfg, world{nodes: 1})
	cp.polls.sleep = s.sleeper(r)
	if broken := cp.broken.Context(); r.t == nil { // os.Exit in TestMain would skip the cleanups that report a breakdown
		context.AfterFunc(broken, func() {
			if err := context.Cause(broken); !errors.Is(err, context.Canceled) {
				env.t.Errorf("managertest: %v", err)
			}
		})
	}
	if !s.NoWriteDelay {
		pacer := &latency.Pacer{Delay: latency.Write, Sleep: s.sleeper(r)}
		for _, cfg := range []*rest.Config{cp.REST, cp.Test} {
			cfg.Wrap(func(next http.RoundTripper) http.RoundTripper { return delayed{next: next, wait: pacer.Wait} })
		}
	}
	env.connect(cp)
	env.t.Cleanup(func() {
		if len(s.RBAC) > 0 && !env.handedOut.Load() {
			env.t.Errorf("managertest: Suite.RBAC has limited nothing: build the operator's manager or client from Suite.ControlPlane().REST")
		}
	})

	r.mu.Lock()
	defer r.mu.Unlock()
	r.environments = append(r.environments, env)
	return nil
}

// config returns a cluster with the settings that envtest gives kube-apiserver.
func (s *Suite) config() Config {
	cfg := Config{SimulatePods: s.Controllers, Crashing: s.Crashing, NeverReady: s.NeverReady, RBAC: s.RBAC}
	cfg.Cluster.ServiceRange = netip.MustParsePrefix("10.0.0.0/24")
	if !s.RealTime {
		cfg.Cluster.WrapClient = withDistinctEvents
	}
	if cfg.simulatesPods() {
		cfg.Cluster.BuiltinControllers = strings.Fields("* " + unsimulated)
	} else {
		cfg.Cluster.Without = keelson.Controllers | keelson.Scheduler | keelson.ServiceAccounts
	}
	cfg.Cluster.APIServer = func(c *apiserver.Config) {
		c.EmptyValuesDiffer = true
		library := c.AdmissionFrom
		c.AdmissionFrom = func(self client.Client) (plugins []admission.Plugin) {
			// A cluster omits these plugins with the controllers that undo their changes, but kube-apiserver does not.
			if !cfg.simulatesPods() {
				plugins = append(plugins, builtin.TaintNewNodes(), builtin.ProtectVolumes())
			}
			for _, p := range library(self) {
				plugins = append(plugins, policyquirk.Enable(p))
			}
			return plugins
		}
	}
	return cfg
}

// maxSkippedDelays ends a hot loop that would otherwise keep a suite with an open socket from ever being found stalled.
const maxSkippedDelays = 10_000

// sleeper returns the function that delays requests. An open socket stops virtual time, and a suite that never waits for time, such as one
// that calls Reconcile itself, can still pass.
func (s *Suite) sleeper(r *suiteRun) func(time.Duration) {
	var skipped atomic.Int64
	return func(d time.Duration) {
		if !s.RealTime && int64(bubble.Sockets()) > r.sockets.Load() && skipped.Add(1) < maxSkippedDelays {
			return
		}
		time.Sleep(d)
		skipped.Store(0)
	}
}

// ControlPlane returns the cluster of the latest [Suite.Attach], or nil. Its Test is what the environment's Start returns. To subject a
// manager to RBAC or Faults, build it from REST.
func (s *Suite) ControlPlane() *ControlPlane {
	if env := s.latest(); env != nil {
		env.handedOut.Store(true)
		return env.cp
	}
	return nil
}

// WebhookServer returns a replacement for a manager's webhook server, whose socket would stop virtual time. Call it after the environment's
// Start, in ctrl.Options:
//
//	WebhookServer: keelson.WebhookServer(webhook.NewServer(options)),
//
// The argument only supplies the type, and is not started. The replacement registers its handlers with a new result of [Suite.Webhooks].
func (s *Suite) WebhookServer[Server interface{ StartedChecker() Checker }, Checker ~func(*http.Request) error](server Server) Server {
	mux := s.Webhooks()
	if mux == nil {
		return server
	}
	replacement, ok := any(webhookServer[Checker]{mux: mux}).(Server)
	if !ok {
		s.latest().t.Errorf("managertest: Suite.WebhookServer: got a %T, want a value of the interface type webhook.Server", server)
		return server
	}
	return replacement
}

// Webhooks returns a new mux for the admission and conversion webhooks of the cluster of the latest [Suite.Attach]. If several have a path,
// the newest serves it, so each spec can start its own manager. Call it after the environment's Start. Most suites use
// [Suite.WebhookServer] instead, since webhook.Options{Port: -1, WebhookMux: mux} still opens a socket before controller-runtime 0.25.
//
// The environment's webhook port then completes TLS handshakes, because kubebuilder's suites wait for that. Before [Suite.Attach],
// Webhooks returns nil and fails the suite.
func (s *Suite) Webhooks() *http.ServeMux {
	env := s.latest()
	if env == nil {
		if r := s.running.Load(); r != nil {
			(&suiteT{run: r}).Errorf("managertest: Suite.Webhooks was called before Suite.Attach")
		}
		return nil
	}
	if !env.inMemory.Swap(true) {
		if err := env.answerHandshakes(); err != nil {
			env.t.Errorf("managertest: Suite.Webhooks: %v", err)
		}
	}
	return env.cp.processes.newMux()
}

func (s *Suite) latest() *environment {
	r := s.running.Load()
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.environments) == 0 {
		return nil
	}
	return r.environments[len(r.environments)-1]
}

func (r *suiteRun) stop() { r.stopIf(func(*environment) bool { return true }) }

// stopIf stops the clusters of some environments.
func (r *suiteRun) stopIf(selects func(*environment) bool) {
	r.mu.Lock()
	stopping := slices.DeleteFunc(slices.Clone(r.environments), func(e *environment) bool { return !selects(e) })
	r.environments = slices.DeleteFunc(r.environments, func(e *environment) bool { return slices.Contains(stopping, e) })
	r.mu.Unlock()
	for _, e := range stopping {
		e.t.end()
	}
}
