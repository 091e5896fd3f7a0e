package cli_test

import (
	"strings"
	"testing"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli"
)

func TestRolloutTakesKindAndName(t *testing.T) {
	t.Parallel()
	pools := kind.Must(agent.DefineSet[taskSpec](tasks.Kind(), "Pool"))
	withPools := func() cli.App {
		app := farm()
		units := app.Config.Agents[0].Runs[0].(agent.Units[*task])
		units.Sets = pools.Kind()
		app.Config.Agents[0].Runs[0] = units
		app.Config.Kinds = append(app.Config.Kinds, pools.Kind())
		return app
	}
	s := start(t, withPools(), "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	kubeconfig := s.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)
	status := func(args string) *process {
		return start(t, withPools(), "", strings.Fields("rollout status "+args+" --kubeconfig "+kubeconfig)...)
	}
	for _, args := range []string{"hd", "pool/hd", "pool hd", "pools.farm.example.com hd"} {
		status(args).fails(t, 1, `pools.farm.example.com "hd" not found`)
	}
	status("task hd").fails(t, 2, `unknown kind "task": want pool`)
	status("pool/hd sd").fails(t, 2, "want KIND/NAME")
}
