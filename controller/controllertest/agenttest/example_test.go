package agenttest_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

type VM = kind.Object[struct{}, agent.UnitStatus]

var (
	vms   = kind.Must(kind.Define[struct{}, agent.UnitStatus]("example.com/v1", "VM"))
	hosts = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Host")).ClusterScoped()
)

// This test cuts an agent off from the control plane, and checks that its unit moves to another.
func Example() {
	var t *testing.T // the argument of your test function
	synctest.Test(t, testVMMoves)
}

func testVMMoves(t *testing.T) {
	fleet := agenttest.New(t, controlplane.Config{
		Kinds:  []*kind.Kind{vms.Kind(), hosts.Kind()},
		Agents: []controlplane.Agents{{Kind: hosts.Kind(), Runs: []agent.AnyUnits{agent.Units[*VM]{Kind: vms}}}},
	})
	first := fleet.AddAgent(hostConfig("a"))
	vm := vms.New()
	vm.Namespace, vm.Name = "default", "web"
	_, err := client.For(fleet.Client(), vms).Create(t.Context(), vm)
	require.NoError(t, err)
	before := agenttest.WaitFor(fleet, vms, "default", "web", func(vm *VM) bool { return vm.Status.Available() })

	fleet.AddAgent(hostConfig("b"))
	first.Cut()
	after := agenttest.WaitFor(fleet, vms, "default", "web", func(vm *VM) bool { return vm.Status.Available() && vm.Status.Agent == "b" })
	require.Greater(t, after.Status.Fence, before.Status.Fence)
}

// hostConfig configures an agent whose VMs run until they are stopped.
func hostConfig(name string) agent.Config {
	runner := agent.Runner[*VM]{Kind: vms, Run: func(ctx context.Context, _ *agent.Task[*VM]) error {
		<-ctx.Done()
		return nil
	}}
	host := hosts.New()
	host.Name = name
	return agent.Config{Kind: hosts.Kind(), Object: host, Runners: []agent.AnyRunner{runner}}
}
