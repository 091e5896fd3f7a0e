package outages

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	keelsonapp "github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
	"github.com/keelson-dev/keelson/store"
)

func TestAGatewayLeavesAMemberThatCannotPassItsReportsOn(t *testing.T) {
	testenv.Long(t)
	inScene(t, func(s *scene) {
		leader, others := s.startSite(platformConfig())
		s.moveRaftLeader(others[1])
		s.runGateway(s.gatewayConfig("edge"))
		version := s.edgeRecordVersion()
		s.site.Silence(func(a, b string) bool { return a == leader.Name && b == others[0].Name })
		time.Sleep(2 * gatewayapi.Timeout)
		s.heal()
		require.Equal(s.t, version, s.edgeRecordVersion())
	})
}

func TestAGatewayRestartsWithoutAQuorum(t *testing.T) {
	testenv.Long(t)
	inScene(t, func(s *scene) {
		t, server := s.t, platformConfig()
		route := func(*http.Request, client.Client) (gateway.Target, error) { return gateway.Target{}, errInjected }
		server.Parts = keelsonapp.Parts{gateway.Define(apps, route).Reads(machines)}
		s.startSite(server)
		cfg := s.gatewayConfig("edge")
		require.NoError(t, s.runGateway(cfg).stop())
		s.site.Silence(func(a, b string) bool { return a != "edge" && b != "edge" })
		time.Sleep(time.Minute)

		restarted, err := gateway.NewServer(s.runGateway(cfg).Client, server.Parts, gateway.ServerConfig{})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		result := make(chan error, 1)
		go func() { result <- restarted.Run(ctx) }()
		require.NoError(t, restarted.Ready(ctx))
		cancel()
		require.NoError(t, <-result)
	})
}

func TestAGatewayThatCannotStartAgainIsAProblem(t *testing.T) {
	inScene(t, func(s *scene) {
		t := s.t
		s.startSingle(shortLifetime)
		cfg := s.gatewayConfig("edge")
		require.NoError(t, s.runGateway(cfg).stop())
		cfg.Token = ""

		id, err := gateway.Join(t.Context(), cfg)
		require.NoError(t, err)
		failed, cancel := context.WithCancelCause(t.Context())
		cancel(errInjected)
		require.NoError(t, errors.Join(id.Run(failed), id.Close()))
		require.Equal(t, map[string]string{"edge": "Lost"}, s.gatewayStates())

		time.Sleep(shortLifetime / 2)
		require.NoError(t, s.runGateway(cfg).stop())
		time.Sleep(shortLifetime * 2 / 3)
		require.Equal(t, map[string]string{"edge": "Stopped"}, s.gatewayStates())
		_, err = gateway.Join(t.Context(), cfg)
		require.ErrorContains(t, err, "no valid certificate")
		s.awaitProblem(problems.GatewayExpired)
	})
}

func TestAWrongClockLeavesNoGatewayExpired(t *testing.T) {
	inScene(t, func(s *scene) {
		t, key := s.t, []byte("/keelson/gateway-holders/gateway")
		s.startSingle(0)
		s.kubeconfigGateway(time.Hour)
		time.Sleep(10 * time.Second)
		st, err := s.plane().Store(t.Context())
		require.NoError(t, err)
		kv, _, err := st.Get(t.Context(), key)
		require.NoError(t, err)
		var holder map[string]any
		require.NoError(t, json.Unmarshal(kv.Value, &holder))
		holder["rejected"] = time.Now().Add(2 * time.Hour).Unix() // as a member writes whose clock is ahead
		value, err := json.Marshal(holder)
		require.NoError(t, err)
		_, err = st.Txn(t.Context(), store.Txn{Then: []store.Op{{Put: &store.PutRequest{Key: key, Value: value}}}})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		s.requireNoProblemEver()
	})
}

func TestAGatewayCanShareAnAgentsDirectory(t *testing.T) {
	inScene(t, func(s *scene) {
		t, ctx := s.t, s.t.Context()
		s.startSingle(0)
		cfg, machine := s.gatewayConfig("a"), platformAgent("a")
		machine.Servers, machine.CAHash, machine.DataDir, machine.Dial = cfg.Servers, cfg.CAHash, cfg.DataDir, cfg.Dial
		var err error
		machine.Token, err = s.plane().AgentToken(ctx, machines.Kind(), time.Hour)
		require.NoError(t, err)
		a, err := agent.Join(ctx, machine)
		require.NoError(t, err)
		require.NoError(t, a.Close())
		require.NoError(t, readMembers(ctx, s.runGateway(cfg)))
	})
}
