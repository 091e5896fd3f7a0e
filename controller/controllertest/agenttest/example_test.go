package agenttest_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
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
	fleet := agenttest.New(t, controlplane.Config{Parts: app.Parts{app.Agents(hosts), app.Units(vms)}})
	agenttest.ReplaceRun(fleet, vms, runUntilStopped)
	first := fleet.Join("a")
	vm := vms.New()
	vm.Namespace, vm.Name = "default", "web"
	_, err := client.For(fleet.Client(), vms).Create(t.Context(), vm)
	require.NoError(t, err)
	before := agenttest.WaitFor(fleet, vms, "default", "web", func(vm *VM) bool { return vm.Status.Available() })

	fleet.Join("b")
	first.Cut()
	after := agenttest.WaitFor(fleet, vms, "default", "web", func(vm *VM) bool { return vm.Status.Available() && vm.Status.Agent == "b" })
	require.Greater(t, after.Status.Fence, before.Status.Fence)
}

// This test stops the member that runs the controllers, and checks that a unit is not interrupted.
func ExampleNewHA() {
	var t *testing.T // the argument of your test function
	synctest.Test(t, testFailover)
}

func testFailover(t *testing.T) {
	cfg := controlplane.Config{Parts: app.Parts{app.Agents(hosts), app.Units(vms).WithRun(runUntilStopped)}}
	fleet := agenttest.NewHA(t, cfg, cfg, cfg)
	fleet.Join("a")
	_, err := client.For(fleet.Client(), vms).Create(t.Context(), &VM{Namespace: "default", Name: "web"})
	require.NoError(t, err)
	before := agenttest.WaitFor(fleet, vms, "default", "web", func(vm *VM) bool { return vm.Status.Available() })

	fleet.Leader().Stop()
	fleet.Advance(time.Minute)
	after := agenttest.WaitFor(fleet, vms, "default", "web", func(vm *VM) bool { return vm.Status.Available() })
	require.Equal(t, before.Status.Fence, after.Status.Fence)
}

func runUntilStopped(ctx context.Context, _ *agent.Task[*VM]) error {
	<-ctx.Done()
	return nil
}

func hostConfig(name string) agent.Config {
	runner := agent.Runner[*VM]{Kind: vms, Run: runUntilStopped}
	host := hosts.New()
	host.Name = name
	return agent.Config{Kind: hosts.Kind(), Object: host, Runners: []agent.AnyRunner{runner}}
}

// This test scales a fake cloud, whose machines take 90 seconds to boot, according to the needs of the waiting units.
func Example_autoscaler() {
	var t *testing.T // the argument of your test function
	synctest.Test(t, testAutoscaler)
}

func testAutoscaler(t *testing.T) {
	eightCPUs := agent.Offer{Resources: agent.Resources{"cpu": 8}}
	needs := func(*VM) agent.Needs { return agent.Needs{Resources: agent.Resources{"cpu": 3}} }
	pool := controlplane.Agents{
		Kind:  hosts.Kind(),
		Offer: func(kind.Instance) agent.Offer { return eightCPUs },
		Runs:  []agent.AnyUnits{agent.Units[*VM]{Kind: vms, Needs: needs}},
	}
	fleet := agenttest.New(t, controlplane.Config{Kinds: []*kind.Kind{vms.Kind(), hosts.Kind()}, Agents: []controlplane.Agents{pool}})
	cloud := &fakeCloud{fleet: fleet}
	go func() {
		for rest(t.Context(), 20*time.Second) {
			assert.NoError(t, autoscale(t.Context(), fleet.Client(), pool, eightCPUs, cloud))
		}
	}()

	for i := range 5 {
		vm := vms.New()
		vm.Namespace, vm.Name = "default", fmt.Sprint("vm-", i)
		_, err := client.For(fleet.Client(), vms).Create(t.Context(), vm)
		require.NoError(t, err)
	}
	agenttest.WaitFor(fleet, vms, "default", "vm-4", func(vm *VM) bool { return vm.Status.Available() })
	fleet.Advance(5*time.Minute + time.Second)
	require.Equal(t, 3, cloud.ordered, "15 CPUs are less than those of two machines, but each takes only two VMs")

	require.NoError(t, client.For(fleet.Client(), vms).DeleteAll(t.Context(), client.InNamespace("default")))
	fleet.Advance(time.Minute)
	left, err := client.For(fleet.Client(), hosts).List(t.Context())
	require.NoError(t, err)
	require.Empty(t, left.Items)
}

// autoscale is one round of an autoscaler.
func autoscale(ctx context.Context, c client.Client, pool controlplane.Agents, offer agent.Offer, cloud *fakeCloud) error {
	demand, err := pool.Demand(ctx, c, offer, cloud.Booting())
	if err != nil {
		return err
	}
	for range demand.More {
		cloud.Order()
	}
	for _, name := range demand.Empty {
		if err := cloud.Destroy(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// fakeCloud runs its machines as agents of a fleet.
type fakeCloud struct {
	fleet    *agenttest.Fleet
	machines sync.Map // an *agenttest.Agent by name

	mu               sync.Mutex
	ordered, booting int
}

func (c *fakeCloud) Booting() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.booting
}

func (c *fakeCloud) Order() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ordered++
	c.booting++
	cfg := hostConfig(fmt.Sprint("machine-", c.ordered))
	cfg.Ephemeral = true
	time.AfterFunc(90*time.Second, func() {
		c.machines.Store(cfg.Object.GetName(), c.fleet.AddAgent(cfg))
		c.mu.Lock()
		defer c.mu.Unlock()
		c.booting--
	})
}

// Destroy makes the agent leave, which also hands over a unit that was placed there a moment ago.
func (c *fakeCloud) Destroy(ctx context.Context, name string) error {
	if machine, ok := c.machines.LoadAndDelete(name); ok {
		return machine.(*agenttest.Agent).Agent().Leave(ctx)
	}
	return nil
}

// rest reports false if ctx is canceled before some time has passed.
func rest(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
