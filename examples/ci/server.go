package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// serverConfig declares the orchestrator. Each namespace is a team.
func serverConfig() controlplane.Config {
	return controlplane.Config{
		Kinds: []*kind.Kind{runners.Kind(), jobs.Kind(), services.Kind(), arrays.Kind(), schedules.Kind()},
		Agents: []controlplane.Agents{{
			Kind:  runners.Kind(),
			Offer: agent.Offers(offer),
			Runs: []agent.AnyUnits{
				agent.Units[*Work]{Kind: jobs, Needs: jobNeeds, Sets: arrays.Kind(), ExpireAfter: 24 * time.Hour},
				agent.Units[*Work]{Kind: services, Needs: serviceNeeds},
			},
			Stages: []scheduler.Plugin{
				plugins.FairShare{"release": 2},
				plugins.Quota{"sandbox": {"cpu": resource.MustParse("2")}},
			},
			ReserveAfter: 10 * time.Minute,
		}},
		Controllers: []func(*controller.Manager) error{scheduledArrays.Register},
		Admission:   []admission.Plugin{scheduledArrays.Admission()},
	}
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
