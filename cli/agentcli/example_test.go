package agentcli_test

import (
	"context"
	"fmt"
	"os/exec"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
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

	agentcli.Run(app.Agents(workers), app.Units(jobs).WithRun(run))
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
