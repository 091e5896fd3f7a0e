package gateway_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

type (
	appSpec struct {
		Needs    agent.Needs   `json:"needs"`
		StartsIn time.Duration `json:"startsIn,omitempty"`
		StopsIn  time.Duration `json:"stopsIn,omitempty"`
		Deaf     bool          `json:"deaf,omitempty"`    // it never listens
		Unready  bool          `json:"unready,omitempty"` // it listens, but is never ready
		FailsIn  time.Duration `json:"failsIn,omitempty"`
	}
	app = kind.Object[appSpec, agent.UnitStatus]
)

var (
	apps     = kind.Must(kind.Define[appSpec, agent.UnitStatus]("example.com/v1", "App"))
	appSets  = kind.Must(agent.DefineSet[appSpec](apps.Kind(), "AppSet"))
	machines = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Machine")).ClusterScoped()
	appUnits = agent.Units[*app]{Kind: apps, Sets: appSets.Kind(), Needs: func(a *app) agent.Needs { return a.Spec.Needs }}
)

func serving(sleepAfter time.Duration) appSpec {
	ports := []agent.Port{{Name: "http"}}
	return appSpec{Needs: agent.Needs{Ports: ports, SleepAfter: sleepAfter, Policy: agent.Policy{ReportsReady: true}}}
}

// service is a fleet with one machine, whose apps serve handler.
type service struct {
	*agenttest.Fleet
	t       *testing.T
	self    controlplane.Self
	machine *agenttest.Agent
	handler http.HandlerFunc // nil responds with the unit's name and UID

	serve       func(context.Context, net.Listener) // replaces the HTTP server
	beforeStart func(context.Context, *app) error
	prepare     func(context.Context, *agent.Task[*app]) error // of the machines that are added later

	latestTask         atomic.Pointer[agent.Task[*app]]
	wakes, connections atomic.Int32
	mu                 sync.Mutex
	causes             []error
}

func inService(t *testing.T, test func(*testing.T, *service)) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{t: t}
		s.Fleet = agenttest.New(t, controlplane.Config{
			Self: &s.self, Kinds: []*kind.Kind{apps.Kind(), appSets.Kind(), machines.Kind()},
			Admission:   []admission.Plugin{{Name: "wakes", Validate: s.countWake}},
			Authorizers: []authz.Authorizer{authz.Func(allowGateway)},
			Agents: []controlplane.Agents{{
				Kind: machines.Kind(), Runs: []agent.AnyUnits{appUnits},
				Offer: func(kind.Instance) agent.Offer { return agent.Offer{Resources: agent.Resources{"slot": 1}} },
			}},
		})
		s.machine = s.addMachine("a")
		test(t, s)
	})
}

func allowGateway(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	return authz.Decision{Allowed: a.User.Name == "gateway" && a.Subresource == "keelson-dial"}, nil
}

func (s *service) countWake(_ context.Context, r *admission.Request) error {
	if a, ok := r.Object.(*app); ok && a.Status.Reason == "Waking" && r.Old.(*app).Status.Asleep() {
		s.wakes.Add(1)
	}
	return nil
}

func (s *service) addMachine(name string) *agenttest.Agent {
	m := machines.New()
	m.Name = name
	runner := agent.Runner[*app]{Kind: apps, Run: s.run, Exec: execSlowly, Prepare: s.prepare}
	return s.AddAgent(agent.Config{Kind: machines.Kind(), Object: m, Runners: []agent.AnyRunner{runner}})
}

func (s *service) run(ctx context.Context, t *agent.Task[*app]) error {
	defer func() {
		time.Sleep(t.Unit.Spec.StopsIn)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.causes = append(s.causes, context.Cause(ctx))
	}()
	s.latestTask.Store(t)
	if s.beforeStart != nil {
		if err := s.beforeStart(ctx, t.Unit); err != nil {
			return err
		}
	}
	select {
	case <-time.After(t.Unit.Spec.StartsIn):
	case <-ctx.Done():
		return nil
	}
	listener, err := t.Listen("http")
	if err == nil && t.Unit.Spec.Deaf {
		err = listener.Close()
	}
	if err == nil {
		err = t.UpdateStatus(ctx, func(a *app) { a.Status.Ready = !a.Spec.Unready })
	}
	if err != nil {
		return err
	}
	if s.serve != nil {
		s.serve(ctx, listener)
		return nil
	}
	server := &http.Server{Protocols: bothProtocols(), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Unit", t.Unit.Name)
		if s.handler != nil {
			s.handler(w, r)
			return
		}
		fmt.Fprint(w, t.Unit.Name, " ", t.Unit.UID)
	})}
	server.MaxHeaderValueCount = 2000 // more than a gateway passes on
	server.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			s.connections.Add(1)
		}
	}
	if t.Unit.Spec.FailsIn > 0 {
		time.AfterFunc(t.Unit.Spec.FailsIn, func() { _ = server.Close() })
		return server.Serve(listener)
	}
	_ = server.Serve(listener)
	<-ctx.Done()
	return nil
}

func execSlowly(ctx context.Context, _ *agent.Task[*app], _ *agent.Exec) error {
	select {
	case <-time.After(10 * time.Minute):
	case <-ctx.Done():
	}
	return ctx.Err()
}

func bothProtocols() *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetUnencryptedHTTP2(true)
	return p
}

func (s *service) apps() client.Typed[*app] { return client.For(s.self.Client(), apps) }

func (s *service) submit(name string, spec appSpec) error {
	a := &app{Spec: spec}
	a.Namespace, a.Name = "default", name
	_, err := s.apps().Create(s.t.Context(), a)
	return err
}

func (s *service) start(name string, spec appSpec) *app {
	s.t.Helper()
	require.NoError(s.t, s.submit(name, spec))
	return agenttest.WaitFor(s.Fleet, apps, "default", name, func(a *app) bool { return a.Status.Available() })
}

func (s *service) startSet(replicas int32, spec appSpec) {
	set := appSets.New()
	set.Namespace, set.Name, set.Spec.Replicas, set.Spec.Template.Spec = "default", "pool", &replicas, spec
	if spec.Needs.Data.Keep {
		set.Annotations = map[string]string{"agent.keelson.dev/disposable-data": "true"}
	}
	_, err := client.For(s.Client(), appSets).Create(s.t.Context(), set)
	require.NoError(s.t, err)
	s.Advance(5 * time.Second)
}

func (s *service) status(name string) agent.UnitStatus {
	s.t.Helper()
	a, err := s.apps().Get(s.t.Context(), "default", name)
	require.NoError(s.t, err)
	return a.Status
}

func (s *service) edit(name string, change func(*agent.Needs)) {
	s.t.Helper()
	_, err := s.apps().Mutate(s.t.Context(), "default", name, func(a *app) error { change(&a.Spec.Needs); return nil })
	require.NoError(s.t, err)
	s.Advance(time.Second)
}

// route sends a request for the host "pool" to that set, and any other to the unit of that name.
func (s *service) route(r *http.Request) (gateway.Target, error) {
	target := gateway.Target{Port: "http", HTTP2: r.URL.Query().Has("h2")}
	if r.Host == "pool" {
		target.Namespace, target.Set = "default", r.Host
		target.Concurrency, _ = strconv.Atoi(r.URL.Query().Get("concurrency"))
		target.Port = cmp.Or(r.URL.Query().Get("port"), target.Port)
		return target, nil
	}
	var err error
	target.Unit, err = s.apps().Get(r.Context(), "default", r.Host, client.Cached())
	return target, err
}

// front is a gateway behind an HTTP server.
type front struct {
	*http.Client
	t    *testing.T
	dial func(ctx context.Context, network, address string) (net.Conn, error)
	stop func()
}

func (s *service) front(cfg gateway.Config) *front { return s.frontWith(s.self.Client(), s.route, cfg) }

func (s *service) frontWith(c client.Client, route gateway.Route, cfg gateway.Config) *front {
	g, err := gateway.New(c, apps.Kind(), route, cfg)
	require.NoError(s.t, err)
	withPolicy := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", "sandbox")
		g.ServeHTTP(w, r)
	})
	listener, server := memnet.Listen("gateway:80"), &http.Server{Handler: withPolicy, Protocols: bothProtocols()}
	go func() { _ = server.Serve(listener) }()
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return listener.DialContext(ctx, network, "gateway:80")
	}
	f := &front{Client: &http.Client{Transport: &http.Transport{DialContext: dial}}, t: s.t, dial: dial}
	f.stop = func() {
		require.NoError(s.t, errors.Join(server.Close(), g.Close()))
		synctest.Wait()
	}
	s.t.Cleanup(f.stop)
	return f
}

func (f *front) useHTTP2() {
	t := &http.Transport{DialContext: f.dial, Protocols: new(http.Protocols)}
	t.Protocols.SetUnencryptedHTTP2(true)
	f.Transport = t
}

// get returns the status and the body, or the error.
func (f *front) get(target string) string { return summarize(f.Get("http://" + target)) }

func (f *front) post(target, body string) string {
	return summarize(f.Post("http://"+target, "text/plain", strings.NewReader(body)))
}

func summarize(response *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(response.StatusCode, " ", strings.TrimSpace(string(body)))
}

// getMany sends requests at once, and lets them get as far as they can without time passing.
func (f *front) getMany(n int, target string) <-chan string {
	results := make(chan string, n)
	for range n {
		go func() { results <- f.get(target) }()
	}
	synctest.Wait()
	return results
}

func requireAll(t *testing.T, n int, results <-chan string, want string) {
	t.Helper()
	for range n {
		require.Contains(t, <-results, want)
	}
}
