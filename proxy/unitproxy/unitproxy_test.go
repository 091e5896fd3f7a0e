package unitproxy_test

import (
	"context"
	"errors"
	"io"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/proxy/proxytest"
	"github.com/keelson-dev/keelson/proxy/unitproxy"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func shopRoute(port agent.Port) unitproxy.Route {
	address := netip.MustParseAddrPort("198.51.100.1:80")
	return unitproxy.Route{Address: address, Units: servers.Kind(), Namespace: "default", Set: "shop", Port: port}
}

func TestTableFollowsTheAvailableUnits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := agenttest.New(t, planeConfig())
		a := f.AddAgent(agentConfig("a"))
		for _, name := range []string{"shop", "other"} {
			_, err := client.For(f.Client(), pools).Create(t.Context(), newPool(name, 2))
			require.NoError(t, err)
		}
		dataplane := &proxytest.Fake{}
		dataplane.FailWith(errors.New("the kernel is busy"))
		ctx, stop := context.WithCancel(t.Context())
		result := make(chan error)
		cfg := unitproxy.Config{Routes: []unitproxy.Route{shopRoute(web), shopRoute(ping)}}
		go func() { result <- unitproxy.Run(ctx, f.Client(), dataplane, cfg) }()
		defer func() {
			stop()
			require.NoError(t, <-result)
		}()
		requireUnits := func(after time.Duration, want int) {
			t.Helper()
			f.Advance(after)
			rules := dataplane.Table().Rules
			require.Len(t, rules, 2)
			require.Equal(t, "ping UDP web TCP",
				rules[0].Name.Port+" "+string(rules[0].Protocol)+" "+rules[1].Name.Port+" "+string(rules[1].Protocol))
			require.Len(t, rules[0].External, want)
			require.Len(t, rules[1].External, want)
		}
		f.Advance(10 * time.Second)
		dataplane.FailWith(nil)
		requireUnits(3*time.Second, 2)

		conn, err := f.Dial(ctx, "udp", dataplane.Table().Rules[0].External[0].String())
		require.NoError(t, err)
		_, err = io.WriteString(conn, "who?")
		require.NoError(t, err)
		name := make([]byte, len("shop-"))
		_, err = conn.Read(name)
		require.NoError(t, err)
		require.Equal(t, "shop-", string(name))

		dataplane.Lose()
		requireUnits(time.Minute, 2)

		local := agentConfig("b")
		local.AdvertiseIP = "127.0.0.1"
		b := f.AddAgent(local)
		a.Cut()
		requireUnits(2*time.Minute, 0) // they now run at addresses that the dataplane must not use
		f.AddAgent(agentConfig("c"))
		require.NoError(t, b.Agent().Leave(ctx))
		requireUnits(10*time.Second, 2)

		f.StopControlPlane()
		requireUnits(time.Minute, 2)
	})
}

func TestAFilterFollowsThePrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		plane := planeConfig()
		plane.Agents[0].Runs[0] = agent.Units[*Server]{Kind: servers, Sets: pools.Kind(), Needs: func(*Server) agent.Needs {
			return agent.Needs{Ports: []agent.Port{web, ping}, Spread: []agent.Spread{{Max: 1}}, Policy: agent.Policy{OnLost: agent.Stay}}
		}}
		f := agenttest.New(t, plane)
		cut := map[string]func(){"a": f.AddAgent(agentConfig("a")).Cut, "b": f.AddAgent(agentConfig("b")).Cut}
		_, err := client.For(f.Client(), pools).Create(t.Context(), newPool("shop", 2))
		require.NoError(t, err)

		primary := shopRoute(web)
		primary.Address = netip.MustParseAddrPort("198.51.100.1:81")
		primary.Filter = unitproxy.Where(func(s *Server) bool { return s.Labels["role"] == "primary" })
		dataplane, result := &proxytest.Fake{}, make(chan error)
		cfg := unitproxy.Config{Routes: []unitproxy.Route{primary, shopRoute(web)}}
		go func() { result <- unitproxy.Run(t.Context(), f.Client(), dataplane, cfg) }()
		t.Cleanup(func() { require.NoError(t, <-result) })

		// backends returns the addresses that keep their connections, and whether each gets new ones.
		backends := func(after time.Duration) map[string]bool {
			f.Advance(after)
			rules, found := dataplane.Table().Rules, map[string]bool{}
			require.Len(t, rules[0].Backends, 2, "the route without a filter")
			for _, b := range rules[1].Backends {
				found[b.Addr.String()] = slices.Contains(rules[1].External, b.Addr)
			}
			return found
		}
		setRole := func(s *Server, role string) {
			_, err := client.For(f.Client(), servers).Mutate(t.Context(), "default", s.Name, func(s *Server) error {
				s.Labels["role"] = role
				return nil
			})
			require.NoError(t, err)
		}
		require.Empty(t, backends(10*time.Second))
		page, err := client.For(f.Client(), servers).List(t.Context())
		require.NoError(t, err)
		first, second := page.Items[0], page.Items[1]

		setRole(first, "primary")
		require.Equal(t, map[string]bool{first.Status.Address("web"): true}, backends(time.Second))
		setRole(first, "replica")
		setRole(second, "primary")
		require.Equal(t, map[string]bool{second.Status.Address("web"): true}, backends(time.Second))
		cut[second.Status.Agent]()
		require.Equal(t, map[string]bool{second.Status.Address("web"): false}, backends(2*time.Minute))
		setRole(first, "primary")
		require.Equal(t, map[string]bool{first.Status.Address("web"): true}, backends(time.Second))
	})
}

func TestInvalidRoutes(t *testing.T) {
	for want, change := range map[string]func(*unitproxy.Route){
		"Address: 0.0.0.0:80":               func(r *unitproxy.Route) { r.Address = netip.MustParseAddrPort("0.0.0.0:80") },
		"Units: required":                   func(r *unitproxy.Route) { r.Units = nil },
		"Units: pools.example.com":          func(r *unitproxy.Route) { r.Units = pools.Kind() },
		`Namespace: ""`:                     func(r *unitproxy.Route) { r.Namespace = "" },
		`Set: "a,b"`:                        func(r *unitproxy.Route) { r.Set = "a,b" },
		`Port: ""`:                          func(r *unitproxy.Route) { r.Port.Name = "" },
		"Port: " + web.Name + " is private": func(r *unitproxy.Route) { r.Port.Private = true },
		"Filter: want one from Where":       func(r *unitproxy.Route) { r.Filter = unitproxy.Where[*Server](nil) },
		"Filter: want one from Where, with a function that takes": func(r *unitproxy.Route) {
			r.Filter = unitproxy.Where(func(*agent.Set[struct{}]) bool { return true })
		},
		"an earlier route also has": func(r *unitproxy.Route) { r.Set = "other" },
	} {
		routes := []unitproxy.Route{shopRoute(web), shopRoute(web)}
		change(&routes[1])
		err := unitproxy.Run(t.Context(), struct{ client.Client }{}, &proxytest.Fake{}, unitproxy.Config{Routes: routes})
		require.ErrorContains(t, err, "Routes[1]: "+want)
	}
}
