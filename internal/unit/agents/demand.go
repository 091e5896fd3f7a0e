package agents

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/matching"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/scheduler"
)

// Demand has the fields of controlplane.Demand.
type Demand struct {
	More  int
	Unfit int
	Empty []string
}

// survey is a pool as a client has listed it.
type survey struct {
	packing  matching.Packing
	agents   map[string]*surveyedAgent
	perAgent []agent.Needs // of the templates of the sets that have a unit on each agent

	// Only for WithoutSuccessor.
	drained  string
	forced   bool
	evacuees []evacuee
}

func newSurvey() *survey {
	return &survey{agents: map[string]*surveyedAgent{}, packing: matching.Packing{Placed: map[string]int{}}}
}

type surveyedAgent struct {
	bin   *matching.Bin
	offer agent.Offer
	held  bool
}

// Demand implements controlplane.Agents.Demand. It needs no control plane in this process.
func (c Config) Demand(ctx context.Context, api client.Client, offer agent.Offer, booting int) (Demand, error) {
	switch err := validateOffer(&offer); {
	case err != nil:
		return Demand{}, fmt.Errorf("the offer is invalid: %w", err)
	case offer.Unschedulable || offer.Evacuate:
		return Demand{}, errors.New("the offer is Unschedulable or Evacuate, want that of an agent which takes units")
	case booting < 0:
		return Demand{}, fmt.Errorf("booting is %d, want a number of agents", booting)
	}
	p, err := c.detachedPool()
	if err != nil {
		return Demand{}, err
	}
	s := newSurvey()
	if err := s.read(ctx, api, p); err != nil {
		return Demand{}, err
	}
	if err := s.readData(ctx, api, p); err != nil {
		return Demand{}, err
	}
	s.packing.Future = matching.NewFutureBin(&offer, s.perAgent)
	further, unfit := s.packing.Pack()
	demand := Demand{More: max(0, further-booting), Unfit: unfit}
	for name, a := range s.agents {
		if !a.held && !a.bin.Packed() {
			demand.Empty = append(demand.Empty, name)
		}
	}
	slices.Sort(demand.Empty)
	return demand, nil
}

// detachedPool returns a pool that can only read objects.
func (c Config) detachedPool() (*pool, error) {
	if len(c.Runs) == 0 || slices.Contains(c.Runs, nil) {
		return nil, errors.New("Runs: want at least one kind of units, and no nil")
	}
	kinds := []*kind.Kind{c.Kind}
	for _, units := range c.Runs {
		declaration := units.Untyped()
		kinds = append(kinds, declaration.Kind.Kind(), declaration.Sets)
	}
	pools, _, err := New([]Config{c.WithEvacuation()}, kinds, scheduler.Workload{})
	if err != nil {
		return nil, err
	}
	return pools.all[0], nil
}

// read lists the agents last, so that it has the agent of every unit that it has seen bound.
func (s *survey) read(ctx context.Context, api client.Client, p *pool) error {
	list := func(k *kind.Kind) ([]kind.Instance, error) {
		page, err := client.For(api, kind.Untyped(k)).List(ctx)
		return page.Items, err
	}
	units := make([][]kind.Instance, len(p.kinds))
	for i, u := range p.kinds {
		var err error
		if units[i], err = list(u.Units); err != nil {
			return err
		}
		if u.declared.view.Sets == nil {
			continue
		}
		sets, err := list(u.declared.view.Sets.Kind())
		if err != nil {
			return err
		}
		for _, set := range sets {
			if unitset.IsPerAgent(set) && set.GetDeletionTimestamp() == nil {
				s.perAgent = append(s.perAgent, u.declared.view.Sets.GoalNeeds(set))
			}
		}
	}
	agents, err := list(p.Kind)
	if err != nil {
		return err
	}
	for _, obj := range agents {
		s.addAgent(p, obj)
	}
	for i, u := range p.kinds {
		for _, unit := range units[i] {
			s.addUnit(u.declared, unit)
		}
	}
	return nil
}

// readData marks the agents that have lasting data, which can outlast its unit.
func (s *survey) readData(ctx context.Context, api client.Client, p *pool) error {
	selector := client.Labels(labels.SelectorFromValidatedSet(labels.Set{agentapi.DataLabel: "true"}))
	page, err := client.For(api, kind.Lease).List(ctx, client.InNamespace(agentapi.LeaseNamespace), selector)
	for _, lease := range page.Items {
		record := agentapi.DataRecordOf(lease)
		if record == nil || p.kindOf(func(k *kind.Kind) bool { return k.String() == record.Owner.Resource }) == nil {
			continue
		}
		for _, directory := range record.Copies {
			if a := s.agents[directory.Agent]; a != nil && record.IsOnlyCopy(directory) {
				a.held = true
			}
		}
	}
	return err
}

func (s *survey) addAgent(p *pool, obj kind.Instance) {
	offer, err := p.validOffer(obj)
	open := err == nil && fleet.Open(obj) && !offer.Unschedulable && !offer.Evacuate && obj.GetName() != s.drained
	a := &surveyedAgent{bin: matching.NewBin(obj, &offer, open), offer: offer}
	s.agents[obj.GetName()], s.packing.Bins = a, append(s.packing.Bins, a.bin)
}

func (s *survey) addUnit(d *declared, unit kind.Instance) {
	status := d.status(unit)
	needs, _ := d.needs(unit) // readUnit returns the same error
	pod, placed, err := d.readUnit(unit)
	item := &matching.Item{Kind: d.Units, Needs: needs, Gang: placed.Gang, Group: private.Of(&placed).Group}
	if a := s.agents[d.occupiedAgent(unit)]; a != nil {
		a.held = true
	}
	if a := s.agents[needs.Agent]; a != nil && !status.Ended() && !d.view.PerAgent(unit) { // it can run nowhere else
		a.held = true
	}
	switch a := s.agents[status.Agent]; {
	case err != nil || pod.DeletionTimestamp != nil: // it never runs, or is about to free its resources
	case s.evicts(d, unit, status, &needs):
		s.evacuees = append(s.evacuees, evacuee{kind: d.Units, unit: unit, item: item})
		if needs.Agent == "" && (!unitstatus.Exhausted(status) || d.view.ReplacedBySet(unit)) {
			s.packing.Waiting = append(s.packing.Waiting, item)
		}
	case status.Agent != "":
		s.packing.Placed[item.Gang]++
		if a != nil && unitstatus.Holds(status) {
			a.bin.Hold(item, &a.offer, devicesOf(status))
		}
	case pod.Status.Phase != "" || len(pod.Spec.SchedulingGates) > 0 || unitstatus.Extended(status).Asleep:
	case needs.Agent != "":
		s.packing.Placed[item.Gang]++
		if a := s.agents[needs.Agent]; a != nil { // for example, a unit of a perAgent set on an agent that has just joined
			a.bin.Hold(item, &a.offer, nil)
		}
	default:
		s.packing.Waiting = append(s.packing.Waiting, item)
	}
}

// evicts reports whether the surveyed drain would evict a unit.
func (s *survey) evicts(d *declared, unit kind.Instance, status *agent.UnitStatus, needs *agent.Needs) bool {
	return unitstatus.Holds(status) && status.Agent == s.drained && !d.view.PerAgent(unit) && (s.forced || !needs.Busy)
}
