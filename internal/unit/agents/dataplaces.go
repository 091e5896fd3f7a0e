package agents

import (
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/lastingdata"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/scheduler"
)

// placeGrace is how long a member keeps its place without a unit. Its set needs that time to create the next one.
const placeGrace = 15 * time.Second

// dataPlaces is the scheduler plugin that keeps the place of a unit with data while it is briefly away from its agent, as during a rollout
// or after an outage of that agent. The unit can run nowhere else, so any unit that took the place could keep it out forever.
//
// The plugin's informers may lag behind the scheduler's. So a member has its place from its binding on, and the place counts only while the
// target lacks that member. Other units with data are many, and get a place only when their agent is unavailable.
type dataPlaces struct {
	pool    *pool
	changed []func() // of the plugins that read the places

	mu      sync.RWMutex
	byOwner map[placeOwner]*dataPlace
	byAgent map[string]map[placeOwner]*dataPlace
	expiry  map[placeOwner]*time.Timer
	version int64 // counts the changes of places, since the scheduler caches its results for a target
}

// placeOwner identifies a unit, and those that replace it under its name.
type placeOwner struct {
	kind *kind.Kind
	key  controller.Key

	// moving distinguishes the unit's place on the target of a move from its place on the source, which it also keeps.
	moving bool
}

func placeOwnerOf(u *scheduler.Unit) placeOwner { return placeOwner{kind: u.Kind(), key: u.Key()} }

// dataPlace is immutable.
type dataPlace struct {
	agent     string
	resources map[string]int64
	priority  int32
	group     string // see placement.Kin.Group
}

func (p *pool) newDataPlaces() *dataPlaces {
	return &dataPlaces{
		pool: p, byOwner: map[placeOwner]*dataPlace{}, byAgent: map[string]map[placeOwner]*dataPlace{}, expiry: map[placeOwner]*time.Timer{},
	}
}

// Name implements scheduler.Plugin.
func (*dataPlaces) Name() string { return "AgentDataPlaces" }

// Inform implements scheduler.Informed.
func (p *dataPlaces) Inform(m *controller.Manager, changed func()) {
	p.changed = append(p.changed, changed)
	for _, u := range p.pool.kinds {
		d := u.declared
		units := controller.SelectedInformer(m, kind.Untyped(d.Units), controller.InformerConfig{FieldSelector: agentapi.PinnedField + "=true"})
		units.OnChange(func(old, now kind.Instance) {
			if now != nil {
				p.follow(d, now)
			} else {
				p.release(placeOwner{kind: d.Units, key: controller.KeyOf(old)}, lastingdata.InOrderedSet(old, d.status(old)))
			}
		})
	}
}

func pinned(s *agent.UnitStatus) bool { return s.Data() != nil && s.Data().Pinned }

// follow updates the place of a pinned unit.
func (p *dataPlaces) follow(d *declared, unit kind.Instance) {
	s, owner := d.status(unit), placeOwner{kind: d.Units, key: controller.KeyOf(unit)}
	needs, _ := d.needs(unit) // the scheduler reports a panic
	member := lastingdata.InOrderedSet(unit, s) && d.view.InSet(unit)
	place := &dataPlace{agent: s.Data().Agent, resources: needs.Resources, priority: needs.Priority}
	place.group, _ = d.spreadOf(unit, &needs)
	p.update(owner, func(had *dataPlace) *dataPlace {
		if timer := p.expiry[owner]; timer != nil {
			timer.Stop()
			delete(p.expiry, owner)
		}
		switch {
		case needs.Suspended || s.Asleep():
			return nil
		case !member && !awaitsPlace(s, had):
			return nil
		case had != nil && had.agent == place.agent && !unitstatus.Holds(s): // a new template gets no more than the unit has left
			place.resources = had.resources
		}
		return place
	})
}

// awaitsPlace reports whether an unbound unit that has not ended has a place to keep, or waits for its data.
func awaitsPlace(s *agent.UnitStatus, had *dataPlace) bool {
	return s.Agent == "" && !s.Ended() && (had != nil || unitstatus.DataObstacle(s) != "")
}

// release frees the place of a unit that is gone or no longer pinned, or that of a member after placeGrace.
func (p *dataPlaces) release(owner placeOwner, member bool) {
	p.update(owner, func(had *dataPlace) *dataPlace {
		if had == nil || !member {
			return nil
		}
		var timer *time.Timer
		timer = time.AfterFunc(placeGrace, func() {
			p.update(owner, func(had *dataPlace) *dataPlace {
				if p.expiry[owner] != timer {
					return had
				}
				delete(p.expiry, owner)
				return nil
			})
		})
		p.expiry[owner] = timer
		return had
	})
}

// update replaces an owner's place. Nil stands for none. next is called with the lock held.
func (p *dataPlaces) update(owner placeOwner, next func(had *dataPlace) *dataPlace) {
	p.mu.Lock()
	had := p.byOwner[owner]
	place := next(had)
	if place.equal(had) {
		p.mu.Unlock()
		return
	}
	p.version++
	if had != nil {
		delete(p.byOwner, owner)
		if delete(p.byAgent[had.agent], owner); len(p.byAgent[had.agent]) == 0 {
			delete(p.byAgent, had.agent)
		}
	}
	if place != nil {
		if p.byAgent[place.agent] == nil {
			p.byAgent[place.agent] = map[placeOwner]*dataPlace{}
		}
		p.byOwner[owner], p.byAgent[place.agent][owner] = place, place
	}
	p.mu.Unlock()
	for _, changed := range p.changed {
		changed()
	}
}

func (a *dataPlace) equal(b *dataPlace) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.agent == b.agent && a.priority == b.priority && a.group == b.group && maps.Equal(a.resources, b.resources)
}

// returning reports whether a unit is on its way back to its place. It yields to no other place, or two units could wait for each other.
// The caller holds the lock.
func (p *dataPlaces) returning(u *scheduler.Unit) bool {
	return p.byOwner[placeOwnerOf(u)] != nil && pinned(p.pool.declaredOf(u).status(u.Object))
}

// vacant returns the places on a target that concern a unit and whose owners are absent.
func (p *dataPlaces) vacant(t *scheduler.Target, u *scheduler.Unit) (places []*dataPlace) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if len(p.byAgent[t.Name]) == 0 || p.returning(u) {
		return nil
	}
	for owner, place := range p.byAgent[t.Name] {
		owns := func(other *scheduler.Unit) bool { return other.Kind() == owner.kind && other.Key() == owner.key }
		if !owns(u) && !slices.ContainsFunc(t.Units, owns) {
			places = append(places, place)
		}
	}
	return places
}

// view returns the same value for units for which vacant returns the same places.
func (p *dataPlaces) view(u *scheduler.Unit) string {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if len(p.byOwner) == 0 || p.returning(u) {
		return ""
	}
	view := strconv.FormatInt(p.version, 10)
	owner, moving := placeOwnerOf(u), placeOwner{kind: u.Kind(), key: u.Key(), moving: true}
	if p.byOwner[owner] != nil || p.byOwner[moving] != nil { // the unit has given up its data, or the data has moved
		view += "/" + owner.key.String()
	}
	return view
}

// Filter implements scheduler.Filter. A unit of higher priority may take a place.
func (p *dataPlaces) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	taken := t
	for _, place := range p.vacant(t, c.Unit) {
		if place.priority >= c.Unit.Priority() {
			taken = taken.With(&scheduler.Unit{Requests: scheduler.ResourcesOf(resourceList(place.resources))})
		}
	}
	if taken != t && (resourceFit{pool: p.pool}).Filter(c, taken) != nil {
		return scheduler.Reject("node(s) kept their capacity for a unit that has its data there")
	}
	return nil
}

// Group implements scheduler.Grouper. The requests also matter, and are in the grouping of resourceFit.
func (p *dataPlaces) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	view := p.view(u)
	if view != "" {
		view += "/" + strconv.Itoa(int(u.Priority()))
	}
	return scheduler.Grouping{Unit: view}, true
}

// Requeue implements scheduler.Requeuer.
func (p *dataPlaces) Requeue(u *scheduler.Unit, e scheduler.Event) bool {
	return e.Kind == scheduler.OtherChanged || resourceFit{pool: p.pool}.Requeue(u, e)
}
