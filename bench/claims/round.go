package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
)

const (
	maxUnits = 100_000

	// settle is the pause before a round, so that it does not compete with the end of the previous step.
	settle = 500 * time.Millisecond
)

type (
	sandbox     = kind.Object[sandboxSpec, agent.UnitStatus]
	sandboxSpec struct {
		Owner string `json:"owner,omitempty"`
	}
)

var (
	machines  = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Machine")).ClusterScoped()
	sandboxes = kind.Must(kind.Define[sandboxSpec, agent.UnitStatus]("example.com/v1", "Sandbox"))
	pools     = kind.Must(agent.DefineSet[sandboxSpec](sandboxes.Kind(), "Pool"))
	units     = agent.Units[*sandbox]{Kind: sandboxes, Sets: pools.Kind()}
)

// site is a control plane with its agents and one set.
type site struct {
	options
	size   int
	dir    string
	plane  *controlplane.ControlPlane
	caller *https.Client
	idle   atomic.Int64 // units that are ready and not claimed
	stops  []func() error
}

// measureSet starts a site, measures both rounds, and removes everything.
func measureSet(ctx context.Context, o options, size int) (burst, refill measure.Sample, err error) {
	s := &site{options: o, size: size}
	defer func() {
		for i := len(s.stops) - 1; i >= 0; i-- {
			err = errors.Join(err, s.stops[i]())
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, time.Minute+time.Duration(size)*100*time.Millisecond)
	defer cancel()
	if err := s.start(ctx); err != nil {
		return burst, refill, err
	}
	pool := pools.New()
	pool.Namespace, pool.Name, pool.Spec.Spare = "default", "warm", &agent.Spare{Units: intstr.FromInt(size), Max: int32(size)}
	if _, err := client.For(s.caller, pools).Create(ctx, pool); err != nil {
		return burst, refill, err
	}
	if burst, err = s.round(ctx, "burst", false); err != nil {
		return burst, refill, err
	}
	_, err = client.For(s.caller, pools).Mutate(ctx, pool.Namespace, pool.Name, func(pool *agent.Set[sandboxSpec]) error {
		pool.Spec.Spare.Max = maxUnits
		return nil
	})
	if err == nil {
		refill, err = s.round(ctx, "refill", true)
	}
	return burst, refill, err
}

func (s *site) round(ctx context.Context, name string, refills bool) (measure.Sample, error) {
	if err := s.awaitIdle(ctx); err != nil {
		return measure.Sample{}, err
	}
	time.Sleep(settle)
	before, err := measure.Of(os.Getpid())
	if err != nil {
		return measure.Sample{}, err
	}
	began := time.Now()
	sample, err := measure.Each(ctx, s.callers, s.claims, func(ctx context.Context, _, i int) error {
		id := fmt.Sprint(name, "-", i)
		_, err := agent.Claim(ctx, s.caller, units, agent.ClaimRequest{Namespace: "default", Set: "warm", ID: id}, func(box *sandbox) {
			box.Labels["tenant"], box.Spec.Owner = id, id
		})
		return err
	})
	if err == nil && refills {
		err = s.awaitIdle(ctx)
	}
	after, usageErr := measure.Of(os.Getpid())
	sample.Elapsed, sample.CPU = time.Since(began), after.CPU-before.CPU
	return sample, errors.Join(err, usageErr)
}

// awaitIdle waits until the set has all its idle units.
func (s *site) awaitIdle(ctx context.Context) error {
	for {
		time.Sleep(5 * time.Millisecond)
		switch idle := s.idle.Load(); {
		case idle == int64(s.size):
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("it has %d idle units: %w", idle, ctx.Err())
		}
	}
}

func (s *site) start(ctx context.Context) (err error) {
	if s.dir, err = os.MkdirTemp("", "bench"); err != nil {
		return err
	}
	s.stops = append(s.stops, func() error { return os.RemoveAll(s.dir) })
	s.plane, err = controlplane.New(controlplane.Config{
		DataDir: filepath.Join(s.dir, "plane"), Listen: "127.0.0.1:0",
		Kinds:  []*kind.Kind{machines.Kind(), sandboxes.Kind(), pools.Kind()},
		Agents: []controlplane.Agents{{Kind: machines.Kind(), Runs: []agent.AnyUnits{units}}},
	})
	if err != nil {
		return err
	}
	s.background(ctx, s.plane.Run)
	kubeconfig, err := s.plane.Kubeconfig(ctx)
	if err != nil {
		return err
	}
	path := filepath.Join(s.dir, "kubeconfig")
	if err := kubeconfig.Write(path); err != nil {
		return err
	}
	if s.caller, err = https.FromKubeconfig(path); err != nil {
		return err
	}
	s.stops = append(s.stops, s.caller.Close)
	all := controller.NewInformer(s.plane.Client(), sandboxes, controller.InformerConfig{})
	all.OnChange(func(old, now *sandbox) { s.idle.Add(countIdle(now) - countIdle(old)) })
	s.background(ctx, all.Run)
	for i := range s.agents {
		if err := s.addAgent(ctx, fmt.Sprint("machine-", i)); err != nil {
			return err
		}
	}
	return nil
}

func countIdle(box *sandbox) int64 {
	if box != nil && box.Status.Available() && box.Labels[agent.ClaimLabel] == "" {
		return 1
	}
	return 0
}

func (s *site) addAgent(ctx context.Context, name string) (err error) {
	runner := agent.Runner[*sandbox]{Kind: sandboxes, Run: func(ctx context.Context, _ *agent.Task[*sandbox]) error {
		<-ctx.Done()
		return nil
	}}
	machine := machines.New()
	machine.Name = name
	cfg := agent.Config{
		DataDir: filepath.Join(s.dir, name), Kind: machines.Kind(), Object: machine, Runners: []agent.AnyRunner{runner}, MinFreeBytes: -1,
	}
	if cfg.Servers, err = s.plane.Servers(ctx); err != nil {
		return err
	}
	if cfg.CAHash, err = s.plane.CAHash(ctx); err != nil {
		return err
	}
	if cfg.Token, err = s.plane.AgentToken(ctx, machines.Kind(), time.Hour); err != nil {
		return err
	}
	a, err := agent.Join(ctx, cfg)
	if err != nil {
		return err
	}
	s.background(ctx, func(ctx context.Context) error { return errors.Join(a.Run(ctx), a.Close()) })
	return nil
}

// background calls run in a goroutine, until the site stops.
func (s *site) background(ctx context.Context, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	result := make(chan error, 1)
	go func() { result <- run(ctx) }()
	s.stops = append(s.stops, func() error {
		cancel()
		return <-result
	})
}
