package agentcli_test

import (
	"context"
	"fmt"
	"os/exec"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli/agentcli"
)

// A binary runs the jobs of a server that is another binary. The two would import their kinds from one package.
func Example() {
	type JobSpec struct {
		Script string `json:"script"`
	}
	type Job = kind.Object[JobSpec, agent.UnitStatus]
	jobs := kind.Must(kind.Define[JobSpec, agent.UnitStatus]("example.com/v1", "Job"))
	workers := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Worker")).ClusterScoped()
	run := func(ctx context.Context, t *agent.Task[*Job]) error {
		return t.RunCommand(ctx, exec.Command("sh", "-c", t.Unit.Spec.Script))
	}

	runner := agent.Runner[*Job]{Kind: jobs, Run: run}
	worker := agent.Config{Kind: workers.Kind(), Object: workers.New(), Runners: []agent.AnyRunner{runner}}
	commands := agentcli.New(agentcli.App{Agent: &worker})
	agentcli.Main(commands.Root)
}

// An application binds its own flags to the agent's object.
func ExampleApp() {
	machines := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Machine")).ClusterScoped()
	machine := machines.New()
	commands := agentcli.New(agentcli.App{Name: "edge", Agent: &agent.Config{Kind: machines.Kind(), Object: machine}})
	commands.Agent.Flags().StringToStringVar(&machine.Annotations, "annotations", nil, "annotations of this machine")

	fmt.Println(commands.Agent.UseLine())
	// Output: edge agent [flags]
}
