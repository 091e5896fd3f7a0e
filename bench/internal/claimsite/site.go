// Package claimsite runs a durable control plane, its agents and a set to claim from, all in this process.
//
// It is also built with earlier commits, so it may use only what release 2ca0ad0b has.
package claimsite

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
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

// MaxUnits is the largest size of a set.
const MaxUnits = 100_000

const (
	namespace      = "default"
	setName        = "warm"
	replicaSetName = "replicas"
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

// Config is the size of a Site. Only Needs is optional.
type Config struct {
	Units  int // idle units of the set
	Agents int
	Dir    string // in which it creates its own directory

	Needs agent.Needs // of every unit
}

// Site is a control plane with its agents and one set.
type Site struct {
	cfg    Config
	dir    string
	plane  *controlplane.ControlPlane
	caller *https.Client
	idle   atomic.Int64 // units that are ready and not claimed
	stops  []func() error
	rounds int
	refill bool

	replicas int // of the second set
}

// Start starts a site whose set is at its maximum, and so does not replace claimed units.
func Start(ctx context.Context, cfg Config) (*Site, error) {
	s := &Site{cfg: cfg}
	pool := pools.New()
	pool.Namespace, pool.Name, pool.Spec.Spare = namespace, setName, &agent.Spare{Units: intstr.FromInt(cfg.Units), Max: int32(cfg.Units)}
	err := s.start(ctx)
	if err == nil {
		_, err = client.For(s.caller, pools).Create(ctx, pool)
	}
	if err == nil {
		err = s.settle(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Close stops the site and removes its files.
func (s *Site) Close() (err error) {
	for _, stop := range slices.Backward(s.stops) {
		err = errors.Join(err, stop())
	}
	return err
}

// Client returns the control plane's own client.
func (s *Site) Client() client.Client { return s.plane.Client() }

// Refill makes the set replace claimed units, and waits until it has replaced those so far.
func (s *Site) Refill(ctx context.Context) error {
	s.refill = true
	_, err := client.For(s.caller, pools).Mutate(ctx, namespace, setName, func(pool *agent.Set[sandboxSpec]) error {
		pool.Spec.Spare.Max = MaxUnits
		return nil
	})
	if err != nil {
		return err
	}
	return s.settle(ctx)
}

// AddReplicas grows a second set, which the first call creates, and waits until the new replicas are ready.
func (s *Site) AddReplicas(ctx context.Context, n int) (err error) {
	sets, exists := client.For(s.caller, pools), s.replicas > 0
	s.replicas += n
	resize := func(set *agent.Set[sandboxSpec]) error {
		set.Spec.Replicas = new(int32(s.replicas))
		return nil
	}

	if exists {
		_, err = sets.Mutate(ctx, namespace, replicaSetName, resize)
	} else {
		set := pools.New()
		set.Namespace, set.Name, set.Spec.Replicas = namespace, replicaSetName, new(int32(n))
		_, err = sets.Create(ctx, set)
	}
	if err != nil {
		return err
	}
	return s.settle(ctx)
}

// Claim claims n units. After Refill, it lasts until their replacements are ready. The CPU time is that of this process.
func (s *Site) Claim(ctx context.Context, callers, n int) (measure.Sample, error) {
	s.rounds++
	before, err := measure.Of(os.Getpid())
	if err != nil {
		return measure.Sample{}, err
	}
	began := time.Now()
	sample, err := measure.Each(ctx, callers, n, func(ctx context.Context, _, i int) error {
		id := fmt.Sprint("round-", s.rounds, "-", i)
		_, err := agent.Claim(ctx, s.caller, units, agent.ClaimRequest{Namespace: namespace, Set: setName, ID: id}, func(box *sandbox) {
			box.Labels["tenant"], box.Spec.Owner = id, id
		})
		return err
	})
	if err == nil && s.refill {
		err = s.awaitIdle(ctx)
	}
	after, usageErr := measure.Of(os.Getpid())
	sample.Elapsed, sample.CPU = time.Since(began), after.CPU-before.CPU
	return sample, errors.Join(err, usageErr)
}

// settle waits for the idle units, and then pauses, so that a round does not compete with the end of their start.
func (s *Site) settle(ctx context.Context) error {
	err := s.awaitIdle(ctx)
	time.Sleep(500 * time.Millisecond)
	return err
}

// awaitIdle waits until the sets have all their idle units.
func (s *Site) awaitIdle(ctx context.Context) error {
	for {
		time.Sleep(5 * time.Millisecond)
		switch idle := s.idle.Load(); {
		case idle == int64(s.cfg.Units+s.replicas):
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("it has %d idle units: %w", idle, ctx.Err())
		}
	}
}

func (s *Site) start(ctx context.Context) (err error) {
	if s.dir, err = os.MkdirTemp(s.cfg.Dir, "bench"); err != nil {
		return err
	}
	s.stops = append(s.stops, func() error { return os.RemoveAll(s.dir) })
	declared := units
	declared.Needs = func(*sandbox) agent.Needs { return s.cfg.Needs }
	s.plane, err = controlplane.New(controlplane.Config{
		DataDir: filepath.Join(s.dir, "plane"), Listen: "127.0.0.1:0",
		Kinds:  []*kind.Kind{machines.Kind(), sandboxes.Kind(), pools.Kind()},
		Agents: []controlplane.Agents{{Kind: machines.Kind(), Runs: []agent.AnyUnits{declared}}},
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
	for i := range s.cfg.Agents {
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

func (s *Site) addAgent(ctx context.Context, name string) (err error) {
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
func (s *Site) background(ctx context.Context, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	result := make(chan error, 1)
	go func() { result <- run(ctx) }()
	s.stops = append(s.stops, func() error {
		cancel()
		return <-result
	})
}
