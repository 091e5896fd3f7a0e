package main

import (
	"context"
	"os/exec"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/cli"
)

type JobSpec struct {
	Script string `json:"script" minLength:"1"`
	CPUs   int64  `json:"cpus,omitempty" minimum:"0"`
}

type Job = kind.Object[JobSpec, agent.UnitStatus]

var jobs = kind.Must(kind.Define[JobSpec, agent.UnitStatus]("example.com/v1", "Job"))
var workers = kind.Must(kind.Define[struct{}, WorkerStatus]("example.com/v1", "Worker")).ClusterScoped()
var jobSets = kind.Must(agent.DefineSet[JobSpec](jobs.Kind(), "JobSet"))

var parts = app.Parts{
	app.Agents(workers).WithOffer(offer).WithFlags(flags),
	app.Units(jobs).WithNeeds(needs).WithSets(jobSets).WithRun(run),
	pipelineController,
}

func run(ctx context.Context, t *agent.Task[*Job]) error {
	return t.RunCommand(ctx, exec.Command("sh", "-c", t.Unit.Spec.Script))
}

func main() {
	cli.Run(parts...)
}
