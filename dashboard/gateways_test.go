package dashboard_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// joinGateway runs a gateway's identity until the test ends, or stop is called with its error or with nil.
func joinGateway(t *testing.T, fleet *agenttest.Fleet, name string) (stop context.CancelCauseFunc) {
	cp := fleet.ControlPlane()
	hash, hashErr := cp.CAHash(t.Context())
	token, tokenErr := cp.GatewayToken(t.Context(), time.Hour)
	require.NoError(t, errors.Join(hashErr, tokenErr))
	cfg := gateway.JoinConfig{Name: name, DataDir: t.TempDir(), Servers: []string{cp.URL()}, Dial: fleet.Dial, CAHash: hash, Token: token}
	id, err := gateway.Join(t.Context(), cfg)
	require.NoError(t, err)

	ctx, stop := context.WithCancelCause(t.Context())
	result := make(chan error, 1)
	go func() { result <- errors.Join(id.Run(ctx), id.Close()) }()
	t.Cleanup(func() { require.NoError(t, <-result) })
	fleet.Advance(time.Second)
	return stop
}

func TestTheOverviewListsGateways(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet, _ := startFleet(t)
		grantTasks(t, fleet.ControlPlane(), "bobs", "get, list")
		ui := dashboard.New(fleet.ControlPlane())
		ann, bob := logIn(t, ui, "admin-token"), logIn(t, ui, "bob-token")
		require.NotContains(t, ann.text("?"), "Gateways")

		joinGateway(t, fleet, "edge-1")(nil)
		joinGateway(t, fleet, "edge-2")
		joinGateway(t, fleet, "edge-3")(errors.New("its port is in use"))
		fleet.Advance(time.Minute)
		require.Contains(t, ann.text("?"), "Gateways edge-3 GatewayLost it has stopped reporting edge-2 Running edge-1 Stopped")
		require.NotContains(t, bob.text("?ns=bobs"), "edge-")
	})
}

func TestADrainedAgentIsRedOnlyOnceItIsAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, fleetConfig())
		a := fleet.AddAgent(agentConfig("a"))
		_, err := client.For(fleet.Client(), workers).Mutate(t.Context(), "", "a", func(w *worker) error {
			w.Labels[agentapi.EvacuateLabel] = "true"
			return nil
		})
		require.NoError(t, err)
		a.Stop()
		ann := logIn(t, dashboard.New(fleet.ControlPlane()), "admin-token")

		const page = "?kind=workers.example.com&object=a"
		fleet.Advance(5 * time.Minute)
		require.Equal(t, "warning Drained, not ready", ann.badge(page))
		fleet.Advance(6 * time.Minute)
		require.Equal(t, "bad MachineNotReady", ann.badge(page))
	})
}
