// A server queues shell scripts, and agents on any number of machines run them.
package main

import (
	"context"
	"os/exec"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
)

type JobSpec struct {
	Script string `json:"script" minLength:"1"`
	CPUs   int64  `json:"cpus,omitempty" minimum:"0"`
}

type Job = kind.Object[JobSpec, agent.UnitStatus]

var jobs = kind.Must(crd.Tagged(kind.Must(kind.Define[JobSpec, agent.UnitStatus]("example.com/v1", "Job"))))
var workers = kind.Must(kind.Define[struct{}, WorkerStatus]("example.com/v1", "Worker")).ClusterScoped()
var jobSets = kind.Must(agent.DefineSet[JobSpec](jobs.Kind(), "JobSet"))

var server = controlplane.Config{
	Kinds: []*kind.Kind{jobs.Kind(), workers.Kind(), jobSets.Kind(), pipelines.Kind()},
	Agents: []controlplane.Agents{{
		Kind:  workers.Kind(),
		Offer: agent.Offers(offer),
		Runs:  []agent.AnyUnits{agent.Units[*Job]{Kind: jobs, Needs: needs, Sets: jobSets.Kind()}},
	}},
	Controllers: []func(*controller.Manager) error{pipelineController.Register},
}

func run(ctx context.Context, t *agent.Task[*Job]) error {
	return t.RunCommand(ctx, exec.Command("sh", "-c", t.Unit.Spec.Script))
}

func main() {
	runner := agent.Runner[*Job]{Kind: jobs, Run: run}
	worker := agent.Config{Kind: workers.Kind(), Object: workers.New(), Runners: []agent.AnyRunner{runner}}
	commands := cli.New(cli.App{Config: &server, Agent: &worker, Kubeconfig: "kubeconfig"})
	commands.Agent.Flags().Int64Var(&worker.Object.(*Worker).Status.CPUs, "cpus", 4, "how many CPUs this machine offers")
	cli.Main(commands.Root)
}
