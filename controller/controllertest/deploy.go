package controllertest

import (
	"context"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
	"github.com/keelson-dev/keelson/controller/garbage"
)

// Deploy runs the controllers that setup adds to a new manager, until the test ends.
//
// In a scenario of [Explore] they are the code under test: setup is called again after each crash, so it must create all
// state that the controllers keep in memory. Their informers behave as if the API server were on another machine. The
// controllers of ControlPlane.Manager are then part of the cluster, like the garbage collector, and never crash.
func (cp *ControlPlane) Deploy(setup func(m *controller.Manager) error) {
	cp.t.Helper()
	if cp.run == nil {
		m, err := controller.NewManager(cp.Manager.Client(), controller.ManagerConfig{Logger: cp.observed(&cp.failures), LeaderElection: cp.cfg.election})
		if err == nil {
			err = setup(m)
		}
		if err != nil {
			cp.t.Fatalf("controllertest: Deploy: %v", err)
		}
		cp.deployed = append(cp.deployed, m)
		cp.start("the deployed manager", m)
		return
	}
	cp.run.Deploy(cp.main(setup))
}

// DeployPrevious adds the previous version of the deployed controllers to a scenario of [Explore]. The runs of the fault class upgrade
// start with it, and switch to the version of Deploy after one of the steps.
func (cp *ControlPlane) DeployPrevious(setup func(m *controller.Manager) error) {
	cp.t.Helper()
	if cp.run == nil {
		cp.t.Fatal("controllertest: DeployPrevious works only in a scenario of Explore")
	}
	cp.run.DeployPrevious(cp.main(setup))
}

func (cp *ControlPlane) main(setup func(m *controller.Manager) error) func(context.Context, *explore.Process) error {
	return func(ctx context.Context, p *explore.Process) error {
		m, err := controller.NewManager(p.Wrap(cp.faulty(explore.User())), controller.ManagerConfig{
			Logger: cp.observed(p), LeaderElection: cp.cfg.election,
		})
		if err == nil {
			err = setup(m)
		}
		if err != nil {
			return err
		}
		return m.Run(ctx)
	}
}

// attach connects the control plane to a run, and adds a garbage collector for the kinds that the scenario uses.
func (cp *ControlPlane) attach() error {
	used := func(all *kind.Set) (*kind.Set, error) {
		unused := func(k *kind.Kind) bool { return !cp.run.Uses(k.GroupResource()) && !k.Is(crd.Type().Kind()) }
		return kind.NewSet(slices.DeleteFunc(slices.Clone(all.All()), unused)...)
	}
	kinds, err := used(cp.Kinds)
	if err != nil {
		return err
	}
	m, err := controller.NewManager(cp.Server.Client(authn.System("garbage-collector")), controller.ManagerConfig{Logger: cp.cfg.logger})
	if err != nil {
		return err
	}
	err = garbage.New(m, garbage.Config{Kinds: kinds, Workers: 1, Definitions: crd.Type().Kind(), Now: func() *kind.Set {
		if now, err := used(cp.Server.Kinds()); err == nil {
			return now
		}
		return cp.Server.Kinds()
	}})
	if err != nil {
		return err
	}
	cp.start("the garbage collector", m)
	return cp.run.Attach(cp.Server.Client)
}
