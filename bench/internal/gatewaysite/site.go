// Package gatewaysite runs a durable control plane, two agents, gateways and their callers, all in this process.
//
// It is also built with earlier commits, so it may use only what release 2ca0ad0b has.
package gatewaysite

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
)

const (
	setName = "set"
	setSize = 4
)

type (
	appSpec struct {
		Sleeps bool `json:"sleeps,omitempty"`
	}
	app = kind.Object[appSpec, agent.UnitStatus]
)

var (
	machines = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Machine")).ClusterScoped()
	apps     = kind.Must(kind.Define[appSpec, agent.UnitStatus]("example.com/v1", "App"))
	appSets  = kind.Must(agent.DefineSet[appSpec](apps.Kind(), "AppSet"))
	units    = agent.Units[*app]{Kind: apps, Sets: appSets.Kind(), Needs: needs}

	page = make([]byte, 100)
)

func needs(a *app) agent.Needs {
	n := agent.Needs{Ports: []agent.Port{{Name: "http"}}}
	if a.Spec.Sleeps {
		n.SleepAfter = time.Second
	}
	return n
}

func run(_ context.Context, t *agent.Task[*app]) error {
	listener, err := t.Listen("http")
	if err != nil {
		return err
	}
	return newServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = w.Write(page)
	})).Serve(listener)
}

func newServer(handler http.Handler) *http.Server {
	server := &http.Server{Handler: handler, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	return server
}

// Site is a control plane with two agents, and gateways.
type Site struct {
	client                client.Client
	apps                  client.Typed[*app]
	sets                  client.Typed[*agent.Set[appSpec]]
	waker                 string // the address of a gateway that soon lets units fall asleep
	gateway               string // that of one that keeps its connections between rounds, as the ReverseProxy does
	callers, http2Callers http.Transport
	stops                 []func() error
}

// Start starts a site without units. It creates its own directory in parent.
func Start(ctx context.Context, parent string) (*Site, error) {
	s := &Site{}
	if err := s.start(ctx, parent); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Close stops the site and removes its files.
func (s *Site) Close() (err error) {
	for _, stop := range slices.Backward(s.stops) {
		err = errors.Join(err, stop())
	}
	return err
}

// Client returns the control plane's own client.
func (s *Site) Client() client.Client { return s.client }

func (s *Site) start(ctx context.Context, parent string) error {
	dir, err := os.MkdirTemp(parent, "bench")
	if err != nil {
		return err
	}
	s.stops = append(s.stops, func() error { return os.RemoveAll(dir) })
	cp, err := controlplane.New(controlplane.Config{
		DataDir: filepath.Join(dir, "server"), Listen: "127.0.0.1:0", Kinds: []*kind.Kind{machines.Kind(), apps.Kind(), appSets.Kind()},
		Agents: []controlplane.Agents{{Kind: machines.Kind(), Runs: []agent.AnyUnits{units}}},
	})
	if err != nil {
		return err
	}
	s.background(cp.Run)
	s.client = cp.Client()
	for name, ports := range map[string]string{"a": "20000-25999", "b": "26000-31999"} {
		if err := s.startAgent(ctx, cp, name, ports, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	s.apps, s.callers.MaxIdleConnsPerHost = client.For(cp.Client(), apps), wakeCallers
	s.sets, s.http2Callers.Protocols = client.For(cp.Client(), appSets), new(http.Protocols)
	s.http2Callers.Protocols.SetUnencryptedHTTP2(true)
	route := func(r *http.Request) (gateway.Target, error) {
		if r.Host == setName || strings.HasPrefix(r.Host, sparsePrefix) {
			return gateway.Target{Namespace: "default", Set: r.Host, Port: "http", HTTP2: r.ProtoMajor == 2}, nil
		}
		unit, err := s.apps.Get(r.Context(), "default", r.Host, client.Cached())
		return gateway.Target{Unit: unit, Port: "http"}, err
	}
	if s.waker, err = s.startGateway(cp, route, time.Second); err != nil {
		return err
	}
	s.gateway, err = s.startGateway(cp, route, time.Hour)
	return err
}

func (s *Site) startGateway(cp *controlplane.ControlPlane, route gateway.Route, idleTimeout time.Duration) (address string, err error) {
	g, err := gateway.New(cp.Client(), apps.Kind(), route, gateway.Config{IdleTimeout: idleTimeout})
	if err != nil {
		return "", err
	}
	s.stops = append(s.stops, g.Close)
	return s.serve(g)
}

func (s *Site) startAgent(ctx context.Context, cp *controlplane.ControlPlane, name, ports, dir string) (err error) {
	machine := machines.New()
	machine.Name = name
	cfg := agent.Config{
		DataDir: dir, Kind: machines.Kind(), Object: machine, MinFreeBytes: -1, PortRange: ports,
		Runners: []agent.AnyRunner{agent.Runner[*app]{Kind: apps, Run: run}},
	}
	if cfg.Servers, err = cp.Servers(ctx); err != nil {
		return err
	}
	if cfg.CAHash, err = cp.CAHash(ctx); err != nil {
		return err
	}
	if cfg.Token, err = cp.AgentToken(ctx, machines.Kind(), time.Hour); err != nil {
		return err
	}
	a, err := agent.Join(ctx, cfg)
	if err != nil {
		return err
	}
	s.background(func(ctx context.Context) error { return errors.Join(a.Run(ctx), a.Close()) })
	return nil
}

func (s *Site) background(run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan error, 1)
	go func() { result <- run(ctx) }()
	s.stops = append(s.stops, func() error {
		cancel()
		return <-result
	})
}

func (s *Site) serve(handler http.Handler) (address string, err error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	server := newServer(handler)
	go func() { _ = server.Serve(listener) }() // requests report a failure
	s.stops = append(s.stops, server.Close)
	return listener.Addr().String(), nil
}

func (s *Site) create(ctx context.Context, name string, sleeps bool) error {
	a := &app{Spec: appSpec{Sleeps: sleeps}}
	a.Namespace, a.Name = "default", name
	_, err := s.apps.Create(ctx, a)
	return err
}

func (s *Site) awaitReady(ctx context.Context, name string) (*app, error) {
	for ; ; time.Sleep(10 * time.Millisecond) {
		if a, err := s.apps.Get(ctx, "default", name); err != nil || a.Status.Available() {
			return a, err
		}
	}
}

// get requests the page of a unit from the proxy at an address.
func (s *Site) get(ctx context.Context, address, name string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address, nil)
	if err != nil {
		return err
	}
	return fetchPage(&s.callers, r, name)
}

func fetchPage(callers *http.Transport, r *http.Request, name string) error {
	r.Host = name
	response, err := callers.RoundTrip(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && (response.StatusCode != http.StatusOK || len(body) != len(page)) {
		err = fmt.Errorf("%s: %s: %q", name, response.Status, body)
	}
	return err
}
