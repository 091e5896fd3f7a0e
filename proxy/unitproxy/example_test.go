package unitproxy_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/proxy/unitproxy"
	"github.com/keelson-dev/keelson/proxy/userspace"
)

type Server = kind.Object[struct{}, agent.UnitStatus]

var (
	machines = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Machine")).ClusterScoped()
	servers  = kind.Must(kind.Define[struct{}, agent.UnitStatus]("example.com/v1", "Server"))
	pools    = kind.Must(agent.DefineSet[struct{}](servers.Kind(), "Pool"))

	web, ping = agent.Port{Name: "web"}, agent.Port{Name: "ping", UDP: true}
)

// serve responds with the unit's name, over HTTP and UDP.
func serve(_ context.Context, t *agent.Task[*Server]) error {
	packets, err := t.ListenPacket("ping")
	if err != nil {
		return err
	}
	go func() {
		for {
			_, from, err := packets.ReadFrom(make([]byte, 1500))
			if err != nil {
				return
			}
			_, _ = packets.WriteTo([]byte(t.Unit.Name), from)
		}
	}()
	l, err := t.Listen("web")
	if err != nil {
		return err
	}
	return http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, t.Unit.Name) }))
}

func planeConfig() controlplane.Config {
	needs := func(*Server) agent.Needs {
		return agent.Needs{Ports: []agent.Port{web, ping}, Policy: agent.Policy{Restart: agent.Always}}
	}
	units := agent.Units[*Server]{Kind: servers, Sets: pools.Kind(), Needs: needs}
	return controlplane.Config{
		Listen: "127.0.0.1:0",
		Kinds:  []*kind.Kind{machines.Kind(), servers.Kind(), pools.Kind()},
		Agents: []controlplane.Agents{{Kind: machines.Kind(), Runs: []agent.AnyUnits{units}}},
	}
}

func agentConfig(name string) agent.Config {
	machine := machines.New()
	machine.Name = name
	runner := agent.Runner[*Server]{Kind: servers, Run: serve}
	return agent.Config{Kind: machines.Kind(), Object: machine, Runners: []agent.AnyRunner{runner}}
}

func newPool(name string, replicas int32) *agent.Set[struct{}] {
	pool := pools.New()
	pool.Namespace, pool.Name, pool.Spec.Replicas = "default", name, &replicas
	return pool
}

// This example balances TCP and UDP over the two units of a set, at one address.
func Example() {
	dataDir := orExit(os.MkdirTemp("", "agent"))
	defer os.RemoveAll(dataDir)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	plane := orExit(controlplane.New(planeConfig()))
	running.Go(func() { exitOn(plane.Run(ctx)) })
	cfg := agentConfig("a")
	cfg.Servers, cfg.CAHash, cfg.DataDir = orExit(plane.Servers(ctx)), orExit(plane.CAHash(ctx)), dataDir
	cfg.Token = orExit(plane.AgentToken(ctx, machines.Kind(), time.Hour))
	a := orExit(agent.Join(ctx, cfg))
	defer a.Close()
	running.Go(func() { exitOn(a.Run(ctx)) })
	orExit(client.For(plane.Client(), pools).Create(ctx, newPool("shop", 2)))

	address := freeAddress()
	dataplane := orExit(userspace.New(userspace.Config{}))
	defer dataplane.Close()
	routes := []unitproxy.Route{
		{Address: address, Units: servers.Kind(), Namespace: "default", Set: "shop", Port: web},
		{Address: address, Units: servers.Kind(), Namespace: "default", Set: "shop", Port: ping},
	}
	running.Go(func() { exitOn(unitproxy.Run(ctx, plane.Client(), dataplane, unitproxy.Config{Routes: routes})) })

	for _, ask := range []func(address string) (string, error){askOverHTTP, askOverUDP} {
		names := map[string]bool{}
		for deadline := time.Now().Add(time.Minute); len(names) < 2 && time.Now().Before(deadline); <-time.After(10 * time.Millisecond) {
			if name, err := ask(address.String()); err == nil { // it fails until a unit is available
				names[name] = true
			}
		}
		fmt.Println(len(names), "units have responded")
	}
	exitOn(a.Leave(ctx))

	// Output:
	// 2 units have responded
	// 2 units have responded
}

func askOverHTTP(address string) (string, error) {
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := c.Get("http://" + address)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	name, err := io.ReadAll(response.Body)
	return string(name), err
}

func askOverUDP(address string) (string, error) {
	conn := orExit(net.Dial("udp", address))
	defer conn.Close()
	exitOn(conn.SetDeadline(time.Now().Add(time.Second)))
	orExit(io.WriteString(conn, "who?"))
	name := make([]byte, 100)
	n, err := conn.Read(name)
	return string(name[:n]), err
}

// freeAddress stands in for a fixed address. Its port is free for TCP and UDP.
func freeAddress() netip.AddrPort {
	for {
		l := orExit(net.Listen("tcp", "127.0.0.1:0"))
		packets, err := net.ListenPacket("udp", l.Addr().String())
		exitOn(l.Close())
		if err == nil {
			exitOn(packets.Close())
			return netip.MustParseAddrPort(l.Addr().String())
		}
	}
}

func orExit[T any](value T, err error) T {
	exitOn(err)
	return value
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
