package main

import (
	"context"
	"errors"
	"log"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/controlplane"
)

type home = kind.Object[struct{}, agent.UnitStatus]

var (
	machines = kind.Must(kind.Define[struct{}, struct{}]("bench.keelson.dev/v1", "Machine")).ClusterScoped()
	homes    = kind.Must(kind.Define[struct{}, agent.UnitStatus]("bench.keelson.dev/v1", "Home"))
	pool     = controlplane.Agents{Kind: machines.Kind(), Runs: []agent.AnyUnits{agent.Units[*home]{Kind: homes, Needs: needs}}}
)

func needs(*home) agent.Needs { return agent.Needs{Data: agent.Data{Keep: true}} }

// Child is the net/rpc service of the member or an agent. Its process exits with its parent.
type Child struct{ measure.Profiles }

// Credentials admit agents and the administrator.
type Credentials struct {
	CAHash, AgentToken string
	Admin              https.Kubeconfig
}

// AgentConfig describes an agent.
type AgentConfig struct {
	Name, Dir string
	Credentials
}

// StartMember starts a control plane.
func (*Child) StartMember(dir string, out *Credentials) error {
	plane, err := controlplane.New(controlplane.Config{
		DataDir: dir, Listen: "127.0.0.1:0", Kinds: []*kind.Kind{machines.Kind(), homes.Kind()}, Agents: []controlplane.Agents{pool},
	})
	if err != nil {
		return err
	}
	ctx := context.Background()
	go func() { log.Fatal("move: member: ", plane.Run(ctx)) }()
	var errs [3]error
	out.CAHash, errs[0] = plane.CAHash(ctx)
	out.AgentToken, errs[1] = plane.AgentToken(ctx, machines.Kind(), time.Hour)
	out.Admin, errs[2] = plane.Kubeconfig(ctx)
	return errors.Join(errs[:]...)
}

// StartAgent joins and starts an agent.
func (*Child) StartAgent(cfg AgentConfig, _ *struct{}) error {
	runner := agent.Runner[*home]{Kind: homes, Run: func(ctx context.Context, _ *agent.Task[*home]) error {
		<-ctx.Done()
		return nil
	}}
	ctx, machine := context.Background(), machines.New()
	machine.Name = cfg.Name
	a, err := agent.Join(ctx, agent.Config{
		Servers: []string{cfg.Admin.Server}, CAHash: cfg.CAHash, Token: cfg.AgentToken, DataDir: cfg.Dir,
		Kind: machines.Kind(), Object: machine, Runners: []agent.AnyRunner{runner},
	})
	if err == nil {
		go func() { log.Fatal("move: agent: ", a.Run(ctx)) }()
	}
	return err
}
