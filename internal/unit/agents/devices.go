package agents

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/matching"
	"github.com/keelson-dev/keelson/internal/unit/unitneeds"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/scheduler"
)

// These bound the size of a unit's status, and the scheduler's work for one agent.
const (
	maxDevices       = 1024
	maxDeviceIDBytes = 128
)

// errNoDevices means that an agent cannot give a unit its devices now.
var errNoDevices = errors.New("the unit cannot get its devices")

// grantDevices sends the event after which a unit may start on an agent, together with the IDs of the devices that it requests.
// It is the only way in which a unit gets devices, and only the leader may call it.
func (d *declared) grantDevices(ctx context.Context, c client.Client, unit kind.Instance, agentName string, event unitstatus.Event) error {
	needs, err := d.needs(unit)
	if err != nil {
		return err
	}
	if offer, err := d.readOffer(ctx, agentName, &needs, client.Cached()); err != nil {
		return err
	} else if !matching.NeedsDevices(&offer, &needs) {
		return d.view.Send(ctx, c, unit, event)
	}
	grants, unlock, err := d.devices.lock(ctx, agentName)
	if err != nil {
		return err
	}
	defer unlock()
	unconfirmed := grants.settle(ctx, c, unit) // first, so that the next read shows the outcome of all settled grants
	others, err := d.readHoldings(ctx, agentName, unit)
	if err != nil {
		return err
	}
	offer, err := d.readOffer(ctx, agentName, &needs)
	if err != nil {
		return err
	}
	devices, err := pickDevices(&offer, needs.Resources, append(others, unconfirmed...))
	if err != nil {
		return err
	}
	err = d.view.Send(ctx, c, unit, event, unitstatus.GrantDevices{IDs: devices})
	grants.record(grant{kind: d, unit: unit, devices: devices}, err)
	return err
}

// readOffer returns an agent's offer. It fails if the offer no longer has a resource of a unit, which would otherwise start without its
// devices.
func (p *pool) readOffer(ctx context.Context, agentName string, needs *agent.Needs, options ...client.Option) (agent.Offer, error) {
	obj, err := client.For(p.pools.Client, kind.Untyped(p.Kind)).Get(ctx, "", agentName, options...)
	if err != nil { // not wrapped, because a caller would take NotFound to refer to the unit
		return agent.Offer{}, fmt.Errorf("cannot read %s %s: %s", p.Kind.Name, agentName, err.Error())
	}
	offer, err := p.validOffer(obj)
	if err != nil {
		return offer, err
	}
	capacity := matching.Capacity(&offer)
	for name, amount := range needs.Resources {
		if amount > 0 && capacity[name] == 0 && !p.pluginAnswersFor(name) {
			return offer, fmt.Errorf("%w: %s %s no longer offers %q", errNoDevices, p.Kind.Name, agentName, name)
		}
	}
	return offer, nil
}

// pluginAnswersFor reports whether a plugin of the application knows the capacity of a resource, so that no agent has to offer it.
func (p *pool) pluginAnswersFor(name string) bool {
	return slices.ContainsFunc(p.Stages, func(plugin scheduler.Plugin) bool {
		answerer, ok := plugin.(scheduler.Answerer)
		return ok && slices.Contains(answerer.Answers(), corev1.ResourceName(name))
	})
}

// readHoldings returns the resources that units of all kinds, except one unit, hold on an agent. It reads consistently.
func (p *pool) readHoldings(ctx context.Context, agentName string, except kind.Instance) ([]matching.Holding, error) {
	var all []matching.Holding
	for _, k := range p.kinds {
		units, err := k.declared.view.Holders(ctx, "", agentName)
		if err != nil {
			return nil, err
		}
		for _, unit := range units {
			if unit.GetUID() != except.GetUID() && !unitstatus.HasPredecessor(k.declared.status(unit)) {
				all = append(all, k.declared.holding(unit))
			}
		}
	}
	return all, nil
}

func (d *declared) holding(unit kind.Instance) matching.Holding {
	needs, _ := d.needs(unit) // the scheduler reports a panic
	return matching.Holding{Resources: needs.Resources, Devices: devicesOf(d.status(unit))}
}

// pickDevices returns the first free IDs of each requested resource, in the order of the offer.
func pickDevices(offer *agent.Offer, request agent.Resources, others []matching.Holding) (map[string][]string, error) {
	picked := map[string][]string{}
	for name, offered := range offer.Devices {
		amount := request[name]
		if amount <= 0 {
			continue
		}
		if !matching.Fits(offer, agent.Resources{name: amount}, others) { // this also counts the units that hold no IDs
			return nil, fmt.Errorf("%w: fewer than %d of %q are free", errNoDevices, amount, name)
		}
		free := slices.DeleteFunc(slices.Clone(offered), func(id string) bool {
			return slices.ContainsFunc(others, func(other matching.Holding) bool { return slices.Contains(other.Devices[name], id) })
		})
		picked[name] = free[:amount]
	}
	return picked, nil
}

// devicesOf returns the devices in a status, by resource.
func devicesOf(s *agent.UnitStatus) map[string][]string { return unitstatus.Extended(s).Devices }

// validOffer returns an agent's offer, or the reason why it cannot be used to place units.
func (p *pool) validOffer(obj kind.Instance) (agent.Offer, error) {
	offer, err := p.offer(obj)
	if err != nil {
		return offer, err
	}
	return offer, validateOffer(&offer)
}

func validateOffer(offer *agent.Offer) error {
	total := 0
	for _, name := range slices.Sorted(maps.Keys(offer.Devices)) {
		ids := offer.Devices[name]
		total += len(ids)
		switch {
		case name == "" || name == "pods":
			return fmt.Errorf(`it offers devices of %q, want a resource that has a name other than "pods"`, name)
		case offer.Resources[name] > 0:
			return fmt.Errorf("it offers %q both in Resources and in Devices, want only one: the capacity is the number of IDs", name)
		case total > maxDevices:
			return fmt.Errorf("it offers more than %d devices in all, which is the limit", maxDevices)
		}
		if err := validateDeviceIDs(name, ids); err != nil {
			return err
		}
	}
	return unitneeds.ValidateResources("offers", offer.Resources)
}

// validateDeviceIDs checks that IDs are suitable for a list in an environment variable, such as CUDA_VISIBLE_DEVICES.
func validateDeviceIDs(name string, ids []string) error {
	unfit := func(r rune) bool { return r == ',' || r == utf8.RuneError || !unicode.IsPrint(r) }
	seen := make(map[string]bool, len(ids))
	for i, id := range ids {
		switch {
		case id == "" || len(id) > maxDeviceIDBytes:
			return fmt.Errorf("the ID at index %d of its devices %q has %d bytes, want 1 to %d", i, name, len(id), maxDeviceIDBytes)
		case strings.ContainsFunc(id, unfit):
			return fmt.Errorf("it offers the device %q of %q, want an ID of printable characters without a comma", id, name)
		case seen[id]:
			return fmt.Errorf("it offers the device %q of %q twice, want each ID once", id, name)
		}
		seen[id] = true
	}
	return nil
}
