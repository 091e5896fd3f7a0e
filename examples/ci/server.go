package main

import (
	"cmp"
	"context"
	"fmt"
	"runtime/debug"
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

func serve(ctx context.Context, cfg controlplane.Config, kubeconfig string) error {
	debug.SetMemoryLimit(controlplane.SoftMemoryLimit())
	cp, err := controlplane.New(cfg)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stopped := make(chan error, 1)
	go func() { stopped <- cp.Run(ctx) }()
	if err = announce(ctx, cp, kubeconfig); err != nil {
		cancel()
	}
	return cmp.Or(<-stopped, err)
}

// announce writes the kubeconfig and prints how to join.
func announce(ctx context.Context, cp *controlplane.ControlPlane, path string) error {
	kubeconfig, configErr := cp.Kubeconfig(ctx)
	hash, hashErr := cp.CAHash(ctx)
	runnerToken, runnerErr := cp.AgentToken(ctx, runners.Kind(), time.Hour)
	serverToken, serverErr := cp.MemberToken(ctx, time.Hour)
	if err := cmp.Or(configErr, hashErr, runnerErr, serverErr); err != nil {
		return err
	}
	if err := kubeconfig.Write(path); err != nil {
		return err
	}
	fmt.Printf("runners join with: --join %s --ca-hash %s --token %s\n", kubeconfig.Server, hash, runnerToken)
	fmt.Printf("servers join with: --join %s --ca-hash %s --token %s\n", kubeconfig.Server, hash, serverToken)
	return nil
}
