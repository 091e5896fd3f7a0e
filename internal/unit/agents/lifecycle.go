package agents

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/telemetry/lasthour"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/agents/liveness"
)

// lifecycle has the controllers of one pool.
type lifecycle struct {
	*pool
	fleet.Env
	monitor *liveness.Monitor
	history lasthour.Recorder // for Charts

	units           *controller.Informer[kind.Instance] // of Config.Units, or nil
	unitControllers []*unitController                   // of Config.Runs
}

// AddControllers registers the controllers of each pool.
func (p *Pools) AddControllers(m *controller.Manager) error {
	var errs []error
	for _, pool := range p.all {
		errs = append(errs, m.Independently(func() error { return pool.addLifecycle(m) }))
	}
	if len(p.declared) > 0 {
		m.Add(logEviction{Pools: p, log: m.Logger()})
	}
	return errors.Join(errs...)
}

// informers requests the informers of the pool's agents and of their Leases.
func (p *pool) informers(m *controller.Manager) (*controller.Informer[kind.Instance], *controller.Informer[*coordinationv1.Lease]) {
	return controller.InformerFor(m, kind.Untyped(p.Kind)),
		controller.SelectedInformer(m, kind.Lease, controller.InformerConfig{Namespace: agentapi.LeaseNamespace})
}

func (p *pool) addLifecycle(m *controller.Manager) (err error) {
	r := &lifecycle{pool: p, Env: fleet.Env{Client: m.Client(), Log: m.Logger(), Recorder: m.Recorder("agent-controller")}}
	r.Agents, r.Leases = p.informers(m)
	r.monitor = liveness.NewMonitor(p.sessions, r.Env, r)
	r.Leases.OnChange(r.countLoss)
	var sources []controller.Source
	for _, u := range p.kinds {
		if u.declared != nil {
			c, err := u.declared.addControllers(m, r)
			if err != nil {
				return err
			}
			r.unitControllers = append(r.unitControllers, c)
			continue
		}
		if r.units, err = u.informer(m); err != nil {
			return err
		}
		sources = append(sources, controller.From(r.units, func(unit kind.Instance) []controller.Key {
			if name := u.agentOf(unit); name != "" {
				return []controller.Key{{Name: name}}
			}
			return nil
		}, func(old, now kind.Instance) bool {
			return old == nil || now == nil || u.agentOf(old) != u.agentOf(now) || (u.ended(old) && !u.ended(now))
		}))
	}
	m.Add(r)
	return errors.Join(r.trackFailures(m), p.records.Index(r.Leases), r.monitor.AddTo(m, sources...), r.addGangController(m))
}

// Run performs the steps that follow a restore, and provides the metrics and charts, while this member leads.
func (r *lifecycle) Run(ctx context.Context) error {
	r.history.Start(time.Now())
	r.running.Store(r)
	defer r.running.Store(nil)
	var loops sync.WaitGroup
	defer loops.Wait()
	if len(r.unitControllers) > 0 {
		loops.Go(func() { r.openEpoch(ctx) })
		loops.Go(func() { r.records.Settle(ctx, r.Env, r.monitor) })
	}
	<-ctx.Done()
	return nil
}

// SessionExpired implements liveness.Units.
func (r *lifecycle) SessionExpired(agentName string) {
	for _, c := range r.unitControllers {
		units := c.units.ByIndex(r.byAgent(), agentName)
		if agentName == "" {
			units = c.units.List()
		}
		for _, unit := range units {
			if agentName != "" || c.status(unit).Session != "" {
				c.queue.Enqueue(controller.KeyOf(unit))
			}
		}
	}
}

// Unfinished returns an agent's Config.Units that have not ended. Ended units keep their binding, as the record of where they ran.
func (r *lifecycle) Unfinished(name string) []kind.Instance {
	if r.units == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.units.ByIndex(r.byAgent(), name)), r.kinds[0].ended)
}

// Unbind clears the binding of an agent's unfinished units, so that the scheduler places them again.
func (r *lifecycle) Unbind(ctx context.Context, name, why string) error {
	var errs []error
	for _, unit := range r.Unfinished(name) {
		unbound := r.Units.Copy(unit)
		*r.kinds[0].binding(unbound) = ""
		_, err := client.For(r.Client, kind.Untyped(r.Units)).Update(ctx, unbound)
		if err == nil {
			r.Recorder.Event(unit, corev1.EventTypeWarning, "Unbound", "%s %s %s", r.Kind.Name, name, why)
		}
		errs = append(errs, client.IgnoreNotFound(err))
	}
	return errors.Join(errs...)
}
