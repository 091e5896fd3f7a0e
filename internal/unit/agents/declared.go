package agents

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/claims"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/agents/lastingdata"
	"github.com/keelson-dev/keelson/internal/unit/unitneeds"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// declared is a kind of Config.Runs, whose whole life cycle the control plane manages.
type declared struct {
	*unitKind
	declaration agent.Units[kind.Instance]
	status      func(unit any) *agent.UnitStatus
	view        *fleet.Declared
	data        *lastingdata.Keeper
	claims      *claims.Server // nil without sets
	wakers      wakers
	expiry      atomic.Pointer[expiry] // the latest one; its caches are filled on every member

	behindGateway bool // see Pools.SetGateway
}

// addRuns adds the kinds of Config.Runs.
func (p *pool) addRuns(kinds []*kind.Kind) error {
	targets := p.pools.workload.Targets
	switch _, err := p.offer(p.Kind.New()); {
	case p.Config.Units != nil || p.Config.Field != "":
		return errors.New("Runs: Units or Field is also set: declare every kind of units in Runs, or none")
	case targets != nil && targets.Is(p.Kind):
		return fmt.Errorf("Runs: Config.Scheduler also places units on %s, so their resources would be used twice: remove its Workload", p.Kind)
	case errors.As(err, new(*runtime.TypeAssertionError)):
		return fmt.Errorf("Offer: want a function of %s: %w", p.Kind.GoType(), err)
	}
	for i, units := range p.Runs {
		if units == nil {
			return fmt.Errorf("Runs[%d] is nil", i)
		}
		if err := p.declare(units.Untyped(), kinds); err != nil {
			return fmt.Errorf("Runs[%d]: %w", i, err)
		}
	}
	return p.schedulerConfig().Validate(p.plugins(p.newDataPlaces()))
}

func (p *pool) declare(units agent.Units[kind.Instance], kinds []*kind.Kind) error {
	at, err := p.findUnits(kinds, units.Kind.Kind())
	if err != nil {
		return fmt.Errorf("Kind: %w", err)
	}
	k := kinds[at]
	ownGrace := func(version *kind.Kind) bool { return version != nil && version.Is(k) && version.GracePeriod != nil }
	expires := units.ExpireAfter != 0 || units.Archive != nil || units.ArchiveAttempt != nil
	switch {
	case p.pools.declaredAs(k) != nil || p.pools.workloadOf(k) != nil:
		return fmt.Errorf("Kind: %s is placed elsewhere already: list each kind once, and not in Config.Scheduler", k)
	case !k.Status:
		return fmt.Errorf("Kind: %s needs a status subresource: set kind.Strategy.Status", k)
	case slices.ContainsFunc(kinds, ownGrace):
		return fmt.Errorf("Kind: %s has a kind.Strategy.GracePeriod: use agent.Policy.GraceSeconds instead", k)
	case units.ExpireAfter < time.Second && expires:
		return fmt.Errorf("ExpireAfter: %s, want at least a second, or 0 and no Archive or ArchiveAttempt to keep ended units", units.ExpireAfter)
	}
	d := &declared{declaration: units}
	if d.status, err = agentapi.LocateStatus[agent.UnitStatus](k.GoType()); err != nil {
		return fmt.Errorf("Kind: %s: %w", k, err)
	}
	d.unitKind = &unitKind{pool: p, Units: units.Kind.Kind(), Field: agentapi.UnitField, declared: d}
	d.view = &fleet.Declared{Pool: p.view, Units: d.Units, Status: d.status, Needs: d.needs}
	d.data = lastingdata.NewKeeper(p.records, d.view, d.needsWithoutData)
	p.restores.Add(d.data, kinds)
	d.binding = func(unit kind.Instance) *string { return &d.status(unit).Agent }
	for i, version := range kinds {
		if version == nil || !version.Is(k) || version.Hub == nil {
			continue
		}
		if d.losesStatus(version) {
			return fmt.Errorf("Kind: the conversions of %s %s lose fields of agent.UnitStatus: keep it whole in every version", k, version.Version)
		}
		kinds[i] = d.extendInVersion(version)
	}
	kinds[at] = k.With(d.strategy(k))
	addColumns(kinds, at, d.columns())
	if err := d.addSets(kinds); err != nil {
		return fmt.Errorf("Sets: %w", err)
	}
	p.pools.declared = append(p.pools.declared, d)
	return d.register(kinds, at, map[string]kind.Handler{
		"log":                        {Get: d.serveLog},
		"exec":                       d.execHandler(),
		duplex.DialSubresource:       {Post: d.acceptDial, Upgrade: d.acceptDial},
		agentapi.SavedLogSubresource: {Post: d.saveLog},
		agentapi.TokensSubresource:   {Post: d.serveTokens},
	})
}

// losesStatus reports whether a write through another version would change a unit's UnitStatus. guard catches what this misses.
func (d *declared) losesStatus(version *kind.Kind) bool {
	at := new(metav1.Unix(1, 0))
	want := agent.UnitStatus{
		Phase: agent.Running, Agent: "a", Fence: 1, Ready: true, Starts: 1, StartedAt: at, EndedAt: at, Session: "s",
		Policy: agent.Policy{OnLost: agent.Exclusive, MaxStarts: 1},
	}
	unit := d.Units.New()
	*d.status(unit) = want
	converted, err := version.FromStored(context.Background(), []kind.Instance{unit})
	if err == nil {
		unit, err = version.ToStored(context.Background(), converted[0])
	}
	return err == nil && !equality.Semantic.DeepEqual(*d.status(unit), want)
}

func (p *Pools) declaredAs(k *kind.Kind) *declared {
	for _, d := range p.declared {
		if d.Units.Is(k) {
			return d
		}
	}
	return nil
}

// strategy returns the additions to the strategy of the kind k. Where another version replaces a Prepare function, the unit controller
// compensates.
func (d *declared) strategy(k *kind.Kind) kind.Strategy {
	then := func(own func(unit, old kind.Instance)) func(unit, old kind.Instance) {
		return func(unit, old kind.Instance) {
			if own != nil {
				own(unit, old)
			}
			if old == nil {
				d.beginAsleep(unit)
				unitstatus.Complete(nil, d.status(unit), d.write(unit, nil))
				return
			}
			unitstatus.Complete(d.status(old), d.status(unit), d.write(unit, old))
			unitstatus.ShortenMessages(d.status(old), d.status(unit), d.pools.fits)
		}
	}
	return kind.Strategy{Prepare: then(k.Prepare), PrepareStatus: then(k.PrepareStatus), GracePeriod: d.gracePeriod, Prepaid: d.prepaid}
}

// write describes a write of a unit. old may be nil.
func (d *declared) write(unit, old kind.Instance) unitstatus.Write {
	return unitstatus.Write{
		Time: time.Now(), TurnsToStay: d.turnsToStay(unit, old),
		Needs: func() (agent.Needs, error) { return d.needs(unit) },
	}
}

func (d *declared) columns() []kind.Column {
	return []kind.Column{
		{Name: "Phase", Cell: func(unit kind.Instance, _ time.Time) any { return string(d.status(unit).Phase) }},
		{Name: "Ready", Type: "boolean", Cell: func(unit kind.Instance, _ time.Time) any { return d.status(unit).Available() }},
		{Name: d.Kind.Name, Cell: func(unit kind.Instance, _ time.Time) any {
			if data := d.status(unit).Data(); data != nil && data.Pinned && d.status(unit).Phase == agent.Waiting {
				return data.Agent // where it will run, as when it wakes
			}
			return d.agentOf(unit)
		}},
		{Name: "Starts", Type: "integer", Cell: func(unit kind.Instance, _ time.Time) any { return int64(d.status(unit).Starts) }},
		{Name: "Reason", Cell: func(unit kind.Instance, _ time.Time) any {
			if d.status(unit).AgentLost {
				return unitstate.ReasonLost
			}
			if queued(d.status(unit)) {
				return cmp.Or(d.status(unit).Reason, "Queued")
			}
			return d.status(unit).Reason
		}},
	}
}

func (p *pool) agentColumns() []kind.Column {
	return []kind.Column{
		{Name: "Ready", Type: "boolean", Cell: func(obj kind.Instance, _ time.Time) any { return agent.Ready(obj) }},
		{Name: "Draining", Type: "boolean", Cell: func(obj kind.Instance, _ time.Time) any {
			offer, _ := p.offer(obj)
			return agentapi.ShowsDraining(obj) || offer.Unschedulable || offer.Evacuate
		}},
		{Name: "Closed", Cell: func(obj kind.Instance, _ time.Time) any { // other reasons for which the agent gets no new units
			var why []string
			if agentapi.Cordoned(obj) {
				why = append(why, "Cordoned")
			}
			if obj.GetAnnotations()[agentapi.ProblemAnnotation] != "" {
				why = append(why, string(agentapi.Unhealthy))
			}
			return cmp.Or(strings.Join(why, ","), "-")
		}},
		{Name: "Release", Cell: func(obj kind.Instance, _ time.Time) any {
			return cmp.Or(obj.GetAnnotations()[agentapi.ReleaseAnnotation], "<unknown>")
		}},
	}
}

func ageColumn() kind.Column {
	return kind.Column{Name: "Age", Cell: func(obj kind.Instance, now time.Time) any {
		return duration.HumanDuration(now.Sub(obj.GetCreationTimestamp().Time))
	}}
}

// gracePeriod keeps a deleted unit until it has stopped. A client can skip that, but not for an Exclusive unit that may be running.
func (d *declared) gracePeriod(unit kind.Instance, requested *int64) int64 {
	s := d.status(unit)
	mustStop := unitstatus.Holds(s) || d.awaitedByGang(unit)
	forced := requested != nil && *requested == 0
	if !mustStop || (forced && s.Session == "") {
		return 0
	}
	return int64(s.Policy.GracePeriod() / time.Second)
}

// needs calls the application's function.
func (d *declared) needs(unit kind.Instance) (agent.Needs, error) {
	needs, err := d.needsWithoutData(unit)
	if err == nil {
		d.data.Pin(unit, &needs)
	}
	return needs, err
}

func (d *declared) needsWithoutData(unit kind.Instance) (needs agent.Needs, err error) {
	defer fleet.Catch("Needs", &err)
	if d.declaration.Needs != nil {
		needs = d.declaration.Needs(unit)
		needs.Ports = unitneeds.ResolvePorts(&needs, d.behindGateway)
	}
	if d.view.Sets != nil { // any user who can write the unit can set the annotation, so the application's choice comes first
		needs.Agent = cmp.Or(needs.Agent, unit.GetAnnotations()[agentapi.AgentAnnotation])
		needs.Busy = needs.Busy || claims.Label(unit) != ""
		d.pinToPredecessor(unit, &needs)
		unitset.FollowArray(unit, &needs)
		d.stayAwakeForProof(unit, &needs)
		d.stayAwakeForSet(unit, &needs)
	}
	return needs, nil
}

// offer calls the application's function.
func (p *pool) offer(obj kind.Instance) (offer agent.Offer, err error) {
	defer fleet.Catch("Offer", &err)
	if p.Offer != nil {
		offer = withoutReserved(p.Offer(obj))
	}
	return offer, nil
}
