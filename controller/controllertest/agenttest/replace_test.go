package agenttest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestReplaceGivesAnEmptyDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		needs := func(*VM) agent.Needs { return agent.Needs{Data: agent.Data{Keep: true, GiveUpAfter: 5 * time.Minute}} }
		fleet := agenttest.New(t, controlplane.Config{
			Kinds:  []*kind.Kind{vms.Kind(), hosts.Kind()},
			Agents: []controlplane.Agents{{Kind: hosts.Kind(), Runs: []agent.AnyUnits{agent.Units[*VM]{Kind: vms, Needs: needs}}}},
		})
		dirs := make(chan string, 2)
		cfg := hostConfig("a")
		cfg.Runners = []agent.AnyRunner{agent.Runner[*VM]{Kind: vms, Run: func(ctx context.Context, t *agent.Task[*VM]) error {
			dirs <- t.DataDir
			<-ctx.Done()
			return nil
		}}}
		a := fleet.AddAgent(cfg)
		vm := vms.New()
		vm.Namespace, vm.Name = "default", "db"
		_, err := client.For(fleet.Client(), vms).Create(t.Context(), vm)
		require.NoError(t, err)
		old := <-dirs

		a.Replace()
		fleet.Advance(time.Minute)
		vm = agenttest.WaitFor(fleet, vms, "default", "db", func(vm *VM) bool { return vm.Status.Phase == agent.Waiting })
		require.Contains(t, vm.Status.Message, "whose name another machine has taken; it is given up after 5m0s")
		agenttest.WaitFor(fleet, vms, "default", "db", func(vm *VM) bool { return vm.Status.Available() })
		require.NotEqual(t, old, <-dirs)
		require.DirExists(t, old)
	})
}
