package unitproxy_test

import (
	"context"
	"errors"
	"io"
	"net/netip"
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

func TestInvalidRoutes(t *testing.T) {
	for want, change := range map[string]func(*unitproxy.Route){
		"Address: 0.0.0.0:80":               func(r *unitproxy.Route) { r.Address = netip.MustParseAddrPort("0.0.0.0:80") },
		"Units: required":                   func(r *unitproxy.Route) { r.Units = nil },
		"Units: pools.example.com":          func(r *unitproxy.Route) { r.Units = pools.Kind() },
		`Namespace: ""`:                     func(r *unitproxy.Route) { r.Namespace = "" },
		`Set: "a,b"`:                        func(r *unitproxy.Route) { r.Set = "a,b" },
		`Port: ""`:                          func(r *unitproxy.Route) { r.Port.Name = "" },
		"Port: " + web.Name + " is private": func(r *unitproxy.Route) { r.Port.Private = true },
		"an earlier route also has":         func(r *unitproxy.Route) { r.Set = "other" },
	} {
		routes := []unitproxy.Route{shopRoute(web), shopRoute(web)}
		change(&routes[1])
		err := unitproxy.Run(t.Context(), struct{ client.Client }{}, &proxytest.Fake{}, unitproxy.Config{Routes: routes})
		require.ErrorContains(t, err, "Routes[1]: "+want)
	}
}
