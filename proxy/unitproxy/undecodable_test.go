package unitproxy_test

import (
	"errors"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/proxy/proxytest"
	"github.com/keelson-dev/keelson/proxy/unitproxy"
)

type rejectingSpec struct{}

func (*rejectingSpec) UnmarshalJSON([]byte) error { return errors.New("no spec fits") }

func TestAnUndecodableUnitIsRoutedButMatchesNoFilter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := agenttest.New(t, planeConfig())
		f.AddAgent(agentConfig("a"))
		_, err := client.For(f.Client(), pools).Create(t.Context(), newPool("shop", 3))
		require.NoError(t, err)
		k, err := f.ControlPlane().KubeconfigFor(t.Context(), authn.User{Name: "admin", Groups: []string{authn.GroupMasters}})
		require.NoError(t, err)
		c, err := https.New(https.Config{Server: k.Server, CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData, Dial: f.Dial})
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })

		all := shopRoute(web)
		all.Units = kind.Must(kind.Define[rejectingSpec, agent.UnitStatus]("example.com/v1", "Server")).Kind()
		filtered := all
		filtered.Address = netip.MustParseAddrPort("198.51.100.1:81")
		filtered.Filter = unitproxy.Where(func(*kind.Object[rejectingSpec, agent.UnitStatus]) bool { return true })
		dataplane := &proxytest.Fake{}
		var running sync.WaitGroup
		running.Go(func() {
			_ = unitproxy.Run(t.Context(), c, dataplane, unitproxy.Config{Routes: []unitproxy.Route{all, filtered}})
		})
		t.Cleanup(running.Wait)
		f.Advance(10 * time.Second)
		rules := dataplane.Table().Rules
		require.Len(t, rules, 2)
		require.Len(t, rules[0].External, 3)
		require.Empty(t, rules[1].External)
	})
}
