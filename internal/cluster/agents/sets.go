package agents

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/unitset"
	"github.com/keelson-dev/keelson/internal/cluster/unitstate"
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
	d.sets, err = unitset.New(unitset.Config{
		Kind: k, Units: kinds[units], Agents: d.Kind, Needs: d.needs, Offer: d.offer, ValidateNeeds: d.validate,
	})
	if err != nil {
		return err
	}
	strategy := d.withTemplateFeatures(d.withTemplateGrace(d.sets.Strategy()))
	strategy.Required = requiredInTemplate(k, kinds[units])
	kinds[at] = k.With(strategy)
	addColumns(kinds, at, unitset.Columns())
	return d.addClaims(kinds, at, units)
}

func (p *Pools) hasSets(k *kind.Kind) bool {
	return slices.ContainsFunc(p.declared, func(d *declared) bool { return d.sets != nil && d.sets.Kind().Is(k) })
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
	if d.sets == nil {
		return nil
	}
	pool := unitset.Pool{CheckMembers: d.pools.checkMembers}
	pool.Evict = func(ctx context.Context, unit kind.Instance) error {
		return d.send(ctx, m.Client(), unit, unitstate.Evacuate{})
	}
	if d.declaration.ExpireAfter > 0 {
		pool.Expire = e.expireEarly
	}
	for _, u := range d.kinds {
		units := controller.InformerFor(m, kind.Untyped(u.Units))
		pool.Occupants = append(pool.Occupants, unitset.Occupants{Units: units, Agent: u.declared.occupiedAgent})
	}
	return errors.Join(d.sets.AddController(m, pool), d.addHandovers(m))
}

// occupiedAgent returns the agent whose resources a unit holds, unless the unit is one of those that leave it last.
func (d *declared) occupiedAgent(unit kind.Instance) string {
	if !unitstate.Holds(d.status(unit)) {
		return ""
	}
	if d.perAgent(unit) {
		if needs, _ := d.needs(unit); !needs.Busy {
			return ""
		}
	}
	return d.agentOf(unit)
}

// perAgent reports whether a unit belongs to a set that has one on each agent.
func (d *declared) perAgent(unit kind.Instance) bool {
	return d.inSet(unit) && unit.GetAnnotations()[agentapi.AgentAnnotation] != ""
}

// replacedBySet reports whether a set moves a unit by replacing it. The unit of an array returns to the queue instead.
func (d *declared) replacedBySet(unit kind.Instance) bool {
	return d.inSet(unit) && !agentapi.InArray(unit.GetAnnotations())
}

// inSet reports whether a set controls a unit.
func (d *declared) inSet(unit kind.Instance) bool { return d.sets != nil && d.sets.Controls(unit) }
