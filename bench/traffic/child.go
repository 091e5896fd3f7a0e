package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
)

// Child is the net/rpc service of a member, an agent or a gateway. Its process exits with its parent.
type Child struct {
	plane    *controlplane.ControlPlane
	stop     func()
	injector injector
}

// ChildConfig describes a Child.
type ChildConfig struct {
	Name, Dir     string
	API, Gateway  string // where a member or a gateway listens
	Logs          bool
	Timeout, Ping time.Duration // Agents.Timeout and agent.Config.PingInterval
	Credentials                 // zero for the first member
}

// Credentials admit members, agents, gateways and the administrator.
type Credentials struct {
	CAHash, MemberToken, AgentToken, GatewayToken string
	Admin                                         https.Kubeconfig
}

// none is the argument or result of a method that needs none.
type none = struct{}

func (c ChildConfig) logger() *zap.Logger {
	if !c.Logs {
		return zap.NewNop()
	}
	return zap.Must(zap.NewDevelopment(zap.IncreaseLevel(zap.InfoLevel), zap.AddStacktrace(zap.FatalLevel))).Named(c.Name)
}

// StartMember starts a control plane and its gateway.
func (c *Child) StartMember(cfg ChildConfig, _ *none) (err error) {
	plane := controlplane.Config{
		DataDir: cfg.Dir, Listen: cfg.API, Logger: cfg.logger(), Parts: parts,
		Agents: []controlplane.Agents{{Kind: machines.Kind(), Timeout: cfg.Timeout}},
	}
	if cfg.MemberToken != "" {
		plane.Join = controlplane.JoinConfig{Name: cfg.Name, Servers: []string{cfg.Admin.Server}, CAHash: cfg.CAHash, Token: cfg.MemberToken}
	}
	if c.plane, err = controlplane.New(plane); err != nil {
		return err
	}
	c.run(cfg.Name, c.plane.Run)
	if err := c.plane.Ready(context.Background()); err != nil {
		return err
	}
	route := func(*http.Request) (gateway.Target, error) {
		return gateway.Target{Namespace: namespace, Set: setName, Port: "http"}, nil
	}
	handler, err := gateway.New(c.plane.Client(), apps.Kind(), route, gateway.Config{Sets: appSets.Kind(), Logger: plane.Logger})
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", cfg.Gateway)
	if err == nil {
		go func() { log.Fatal(http.Serve(listener, handler)) }()
	}
	return err
}

// StartAgent joins and starts an agent.
func (c *Child) StartAgent(cfg ChildConfig, _ *none) error {
	machine := machines.New()
	machine.Name = cfg.Name
	a, err := agent.Join(context.Background(), agent.Config{
		Servers: []string{cfg.Admin.Server}, CAHash: cfg.CAHash, Token: cfg.AgentToken, DataDir: cfg.Dir, Logger: cfg.logger(),
		Kind: machines.Kind(), Object: machine, Runners: []agent.AnyRunner{agent.Runner[*app]{Kind: apps, Run: c.runApp}},
		PingInterval: cfg.Ping,
	})
	if err == nil {
		c.run(cfg.Name, a.Run)
	}
	return err
}

// StartGateway joins and starts a gateway without a member.
func (c *Child) StartGateway(cfg ChildConfig, _ *none) error {
	ctx, logger := context.Background(), cfg.logger()
	identity, err := gateway.Join(ctx, gateway.JoinConfig{
		Name: cfg.Name, DataDir: cfg.Dir, Servers: []string{cfg.Admin.Server}, CAHash: cfg.CAHash, Token: cfg.GatewayToken, Logger: logger,
	})
	if err != nil {
		return err
	}
	settings := gateway.ServerConfig{Address: cfg.Gateway, Config: gateway.Config{Logger: logger}}
	server, err := gateway.NewServer(identity.Client(), parts, settings)
	if err != nil {
		return err
	}
	c.run(cfg.Name, identity.Run)
	c.run(cfg.Name, server.Run)
	return server.Ready(ctx)
}

func (c *Child) run(name string, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan struct{})
	c.stop = func() {
		cancel()
		<-stopped
	}
	go func() {
		if err := run(ctx); err != nil {
			log.Fatalf("traffic: %s: %v", name, err)
		}
		close(stopped)
	}()
}

// Stop shuts a member down gracefully.
func (c *Child) Stop(none, *none) error { //nolint:unparam // net/rpc requires the error
	c.stop()
	return nil
}

// Credentials creates credentials.
func (c *Child) Credentials(_ none, out *Credentials) error {
	ctx := context.Background()
	var errs [5]error
	out.CAHash, errs[0] = c.plane.CAHash(ctx)
	out.MemberToken, errs[1] = c.plane.MemberToken(ctx, time.Hour)
	out.AgentToken, errs[2] = c.plane.AgentToken(ctx, machines.Kind(), time.Hour)
	out.GatewayToken, errs[3] = c.plane.GatewayToken(ctx, time.Hour)
	out.Admin, errs[4] = c.plane.Kubeconfig(ctx)
	return errors.Join(errs[:]...)
}

// Members lists the members.
func (c *Child) Members(_ none, out *[]controlplane.Member) (err error) {
	*out, err = c.plane.Members(context.Background())
	return err
}

// call calls a method of Child. Only net/rpc may use the result after ctx is canceled, so it is returned by value.
func call[Result any](ctx context.Context, p *measure.Process, method string, argument any) (zero Result, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	result := new(Result)
	select {
	case done := <-p.RPC.Go("Child."+method, argument, result, nil).Done:
		if err = done.Error; err == nil {
			return *result, nil
		}
	case <-ctx.Done():
		err = ctx.Err()
	}
	return zero, fmt.Errorf("%s: %w", method, err)
}
