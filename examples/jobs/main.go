// A server queues shell scripts, and agents on any number of machines run them.
package main

import (
	"context"
	"os/exec"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/controlplane"
)

type JobSpec struct {
	Script string `json:"script"`
}

type Job = kind.Object[JobSpec, agent.UnitStatus]

var jobs = kind.Must(kind.Define[JobSpec, agent.UnitStatus]("example.com/v1", "Job"))
var workers = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Worker")).ClusterScoped()

var server = controlplane.Config{
	Kinds: []*kind.Kind{jobs.Kind(), workers.Kind()},
	Agents: []controlplane.Agents{{
		Kind: workers.Kind(),
		Runs: []agent.AnyUnits{agent.Units[*Job]{Kind: jobs}},
	}},
}

func run(ctx context.Context, t *agent.Task[*Job]) error {
	return t.RunCommand(ctx, exec.Command("sh", "-c", t.Unit.Spec.Script))
}

func main() {
	runner := agent.Runner[*Job]{Kind: jobs, Run: run}
	worker := agent.Config{Kind: workers.Kind(), Object: workers.New(), Runners: []agent.AnyRunner{runner}}
	commands := cli.New(cli.App{Config: &server, Agent: &worker, Kubeconfig: "kubeconfig"})
	cli.Main(commands.Root)
}
