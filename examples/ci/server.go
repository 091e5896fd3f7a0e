package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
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

// inviteServers prints how further servers join. A server that cannot have any still serves.
func inviteServers(ctx context.Context, cp *controlplane.ControlPlane) error {
	if os.Getenv("NOTIFY_SOCKET") != "" || os.Getenv("JOURNAL_STREAM") != "" { // the journal would keep a token that gives full access
		_, err := fmt.Println(`servers join with the flags from "ci token create member"`)
		return err
	}
	hash, hashErr := cp.CAHash(ctx)
	token, tokenErr := cp.MemberToken(ctx, time.Hour)
	if err := cmp.Or(hashErr, tokenErr); err != nil {
		fmt.Fprintln(os.Stderr, "no server can join:", err)
		return nil
	}
	_, err := fmt.Printf("servers join with: --join %s --ca-hash %s --token %s\n", cp.URL(), hash, token)
	return err
}
