package main

import (
	"context"
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// serverConfig declares the orchestrator. Each namespace is a team.
func serverConfig() controlplane.Config {
	return controlplane.Config{
		Kinds: []*kind.Kind{runners.Kind(), jobs.Kind(), services.Kind()},
		Agents: []controlplane.Agents{{
			Kind:  runners.Kind(),
			Offer: agent.Offers(offer),
			Runs: []agent.AnyUnits{
				agent.Units[*Work]{Kind: jobs, Needs: jobNeeds, ExpireAfter: 24 * time.Hour},
				agent.Units[*Work]{Kind: services, Needs: serviceNeeds},
			},
			Stages: []scheduler.Plugin{
				plugins.FairShare{"release": 2},
				plugins.Quota{"sandbox": {"cpu": resource.MustParse("2")}},
			},
			ReserveAfter: 10 * time.Minute,
		}},
	}
}

// inviteServers prints how further servers join. Their token gives access to everything, so it must not get into a log.
func inviteServers(context.Context, *controlplane.ControlPlane) error {
	_, err := fmt.Println(`servers join with the flags from "ci token create member"`)
	return err
}
