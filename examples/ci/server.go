package main

import (
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// parts declares the orchestrator, whose work runs on a host. Each namespace is a team.
func parts(host *container.Host) app.Parts {
	describe := func(w *Work) container.Spec { return containerOf(w, host.Endpoint != "") }
	keepForADay := agent.Units[*Work]{ExpireAfter: 24 * time.Hour}
	return app.Parts{
		app.Agents(runners).WithOffer(offer).WithFlags(flags),
		app.Units(jobs).WithNeeds(jobNeeds).WithSets(arrays).WithSettings(keepForADay).WithRunner(container.Runner(host, jobs, describe)),
		app.Units(services).WithNeeds(serviceNeeds).WithRunner(container.Runner(host, services, describe)),
		scheduledArrays,
	}
}

func serverConfig(host *container.Host) controlplane.Config {
	stages := []scheduler.Plugin{plugins.FairShare{"release": 2}, plugins.Quota{"sandbox": {"cpu": resource.MustParse("2")}}}
	return controlplane.Config{Parts: parts(host), Agents: []controlplane.Agents{{Stages: stages, ReserveAfter: 10 * time.Minute}}}
}
