package agents

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/claims"
	"github.com/keelson-dev/keelson/internal/unit/agents/liveness"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// addSets gives a declared kind the set kind of its declaration, if it has one.
func (d *declared) addSets(kinds []*kind.Kind) error {
	if d.declaration.Sets == nil {
		return nil
	}
	at, err := find(kinds, d.declaration.Sets)
	if err != nil {
		return err
	}
	k := kinds[at]
	if d.pools.hasSets(k) {
		return fmt.Errorf("%s belongs to another kind of units: call agent.DefineSet for each", k)
	}
	units, _ := find(kinds, d.Units) // declare has found it
	d.view.Sets, err = unitset.New(unitset.Config{
		Kind: k, Units: kinds[units], Agents: d.Kind, Needs: d.needs, Offer: d.offer, ValidateNeeds: d.validate, CheckPorts: d.checkPorts,
	})
	if err != nil {
		return err
	}
	strategy := d.withTemplateGrace(d.view.Sets.Strategy())
	strategy.Required = requiredInTemplate(k, kinds[units])
	kinds[at] = k.With(strategy)
	addColumns(kinds, at, unitset.Columns())
	d.claims = claims.NewServer(d.view, claims.Config{
		ClientFor: func(user authn.User) client.Client { return d.pools.clientFor(user) },
		UntilLate: d.sessions.UntilLate, PrecedesRestore: d.data.PrecedesRestore,
	})
	kinds[units] = d.claims.WithClaimNames(kinds[units])
	return addHandlers(kinds, at, map[string]kind.Handler{
		agentapi.ClaimSubresource:     {Post: d.claims.Serve, ContentType: "application/json"},
		agentapi.FailedLogSubresource: {Get: d.serveSetLog, ContentType: "application/json"},
	})
}

func (p *Pools) hasSets(k *kind.Kind) bool {
	return slices.ContainsFunc(p.declared, func(d *declared) bool { return d.view.Sets != nil && d.view.Sets.Kind().Is(k) })
}

// checkSets rejects a set kind that no controller would serve.
func (p *Pools) checkSets(kinds []*kind.Kind) error {
	for i, k := range kinds {
		if k != nil && unitset.IsSet(k) && !p.hasSets(k) {
			return fmt.Errorf("Kinds[%d]: %s is a kind of sets: name it in the field Sets of its agent.Units", i, k)
		}
	}
	return nil
}

// addSetController registers the controllers of the kind's sets, if it has any.
func (d *declared) addSetController(m *controller.Manager, e *expiry) error {
	if d.view.Sets == nil {
		return nil
	}
	pool := unitset.Pool{Evidence: &d.pools.Evidence, Hold: d.hold}
	pool.Connections = d.countConnections
	prober := liveness.NewProber(d.sessions)
	m.Add(prober)
	pool.Silent = prober.Silent
	pool.Probe = func(ctx context.Context, units map[string]kind.Instance, changed func(agent string)) {
		pings := map[string]liveness.Ping{}
		for name, unit := range units {
			pings[name] = func(ctx context.Context) bool { return d.countConnections(ctx, unit) != nil }
		}
		prober.Probe(ctx, pings, changed)
	}
	pool.Evict = func(ctx context.Context, unit kind.Instance) error {
		return d.view.Send(ctx, m.Client(), unit, unitstatus.Evacuate{})
	}
	if d.declaration.ExpireAfter > 0 {
		pool.Expire = e.expireEarly
	}
	if d.declaration.Archive != nil {
		pool.Archive = e.archiveEarly
	}
	pool.Fits = d.pools.fits
	for _, u := range d.kinds {
		units := controller.InformerFor(m, kind.Untyped(u.Units))
		pool.Occupants = append(pool.Occupants, unitset.Occupants{Units: units, Agent: u.declared.occupiedAgent})
	}
	return errors.Join(d.view.Sets.AddController(m, pool), d.addHandovers(m), d.addSetLogExpiry(m))
}

// occupiedAgent returns the agent whose resources a unit holds, unless the unit is among the last to leave that agent.
func (d *declared) occupiedAgent(unit kind.Instance) string {
	if !unitstatus.Holds(d.status(unit)) {
		return ""
	}
	if d.view.PerAgent(unit) {
		if needs, _ := d.needs(unit); !needs.Busy {
			return ""
		}
	}
	return d.agentOf(unit)
}

func (d *declared) turnsToStay(unit, old kind.Instance) bool {
	return d.claims != nil && d.claims.TurnsToStay(unit, old)
}

// reviewSet adds the warnings about a write of a set.
func (d *declared) reviewSet(ctx context.Context, r *admission.Request) {
	sets := d.view.Sets
	obj, _ := storedAs(ctx, sets.Kind(), r.Kind, r.Object) // the write reports a failed conversion
	old, _ := storedAs(ctx, sets.Kind(), r.Kind, r.Old)
	if obj != nil {
		r.Warnings = append(r.Warnings, sets.Review(ctx, d.pools.Client, obj, old)...)
	}
	if old != nil && r.Verb == client.Delete {
		r.Warnings = append(r.Warnings, d.data.DeletionWarnings(old, r.Delete)...)
	}
}
