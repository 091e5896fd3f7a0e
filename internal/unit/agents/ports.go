package agents

import (
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitneeds"
)

// SetGateway names the kind of units that the application's gateway serves, whose ports are then private by default.
// Call it before Connect.
func (p *Pools) SetGateway(units *kind.Kind) {
	if d := p.declaredAs(units); d != nil {
		d.behindGateway = true
	}
}

// checkPorts rejects a new unit or template behind a gateway that leaves open which of its ports are published.
func (d *declared) checkPorts(unit kind.Instance) (err error) {
	defer fleet.Catch("Needs", &err)
	if !d.behindGateway || d.declaration.Needs == nil {
		return nil
	}
	return unitneeds.CheckPortsBehindGateway(new(d.declaration.Needs(unit)))
}

// checkUnitPorts is checkPorts for a write of a unit. It spares what is stored: a unit that already failed the check, and those of a set,
// whose template was checked when it was written. old may be nil.
func (d *declared) checkUnitPorts(unit, old kind.Instance) error {
	err := d.checkPorts(unit)
	if err == nil || d.view.InSet(unit) {
		return nil
	}
	if old != nil && d.checkPorts(old) != nil {
		return nil
	}
	return err
}
