package clustersim_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/restart"
)

// cordonAll closes every machine. No request may fail, although the units sleep and wake meanwhile.
func (s *service) cordonAll() {
	s.keepBudgets()
	s.setCordons("true", agentNames...)
	units := client.For(s.client(), jobs)
	_, err := units.Create(s.ctx, newUnit("default", "job-new", unitSpec{}))
	s.must("create a unit", err)
	s.pauseClients(15 * time.Second)
	s.wait(35*time.Second + s.span()) // longer than a request waits for a unit
	if u, err := units.Get(s.ctx, "default", "job-new"); s.must("get the unit", err) && u.Status.Agent != "" {
		s.verdict.reportf(cordonCheck, s.apps[0], "a new unit is %s", summarize(u))
	}
	s.setCordons("false", agentNames...)
}

// rollOutPastCordon replaces the units of a cordoned machine.
func (s *service) rollOutPastCordon() {
	s.setCordons("true", s.busyMachine().name)
	s.rollOutGood()
}

func (s *service) setCordons(value string, names ...string) {
	s.verdict.tellf(nil, "cordon %v: %s", names, value)
	for _, name := range names {
		_, err := client.For(s.client(), workers).Mutate(s.ctx, "", name, func(w *worker) error {
			metav1.SetMetaDataLabel(&w.ObjectMeta, agentapi.CordonLabel, value)
			return nil
		})
		s.must("cordon "+name, err)
	}
	s.sleep(time.Second) // for the scheduler's cache
}

// restartUnits restarts a unit of each app, and those that are claimed.
func (s *service) restartUnits() {
	for _, a := range s.apps {
		for i, in := range s.record.serving(a) {
			u := s.record.latest(in.unit.UID)
			if (i > 0 && !isClaimed(u)) || in.stopped.Load() != nil {
				continue
			}
			s.verdict.tellf(a, "restart %s", u.Name)
			plan, err := restart.NewUnit(s.client(), daemons.Kind(), u)
			if s.must("restart "+u.Name, err) {
				s.awaitRestart(a, plan.Step, in)
			}
			if now := s.record.latest(u.UID); now.Status.Fence != u.Status.Fence && !a.has("sleep") {
				s.verdict.reportf(undisturbedCheck, a, "%s has lost its binding, and is %s", u.Name, summarize(now))
			}
		}
	}
}

func (s *service) restartSets() {
	declared := agent.Units[*unit]{Kind: daemons, Sets: unitSets.Kind()}.Untyped()
	for _, a := range s.apps {
		s.verdict.tellf(a, "restart the set")
		plan, err := restart.NewSet(s.ctx, s.client(), declared, controller.Key{Namespace: "default", Name: a.name})
		if !s.must("restart "+a.name, err) {
			return
		}
		least := a.budget()
		if plan.InPlace() {
			least = sizeOf(&a.spec) - 1
		}
		s.keep(a, least, 30*time.Millisecond) // a unit without probes is ready one response before its program starts
		idle := slices.DeleteFunc(s.record.serving(a), func(in *instance) bool { return isClaimed(s.record.latest(in.unit.UID)) })
		s.awaitRestart(a, plan.Step, idle...)
	}
}

// awaitRestart takes the steps of a restart, which has to end some runs.
func (s *service) awaitRestart(a *app, step func(context.Context) (string, error), runs ...*instance) {
	s.await(progressCheck, a, settleBound, func(ctx context.Context) error {
		if pending, err := step(ctx); pending != "" || err != nil {
			return cmp.Or(err, errors.New("it waits for "+pending))
		}
		if at := slices.IndexFunc(runs, func(in *instance) bool { return in.stopped.Load() == nil }); at >= 0 {
			return fmt.Errorf("%s still runs", runs[at])
		}
		return nil
	})
}
