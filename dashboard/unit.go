package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// wireExtendedStatus is the part of agent.ExtendedStatus that the dashboard shows.
type wireExtendedStatus struct {
	Cause     string
	Asleep    bool
	GangFence int64
	RetryAt   string
	Addresses map[string]string
	Data      agent.DataStatus
	LastStop  struct{ Agent, Reason, At string }
}

// unitFailure is the last failure of a unit.
type unitFailure struct {
	*agent.Stop
	LastLines string // empty unless the viewer can read its log
}

// lastFailureOf returns nil unless an object is a unit that has had a failure.
func lastFailureOf(o *objectPage) *agent.Stop {
	var unit struct {
		Status struct{ Keelson *agent.ExtendedStatus }
	}
	_ = convert(o.object, &unit) // an object that does not fit is not a unit
	return agent.UnitStatus{Keelson: unit.Status.Keelson}.LastFailure()
}

func (v *viewer) unitFailure(ctx context.Context, p *page, o *objectPage) *unitFailure {
	stop := lastFailureOf(o)
	if stop == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var l logs
	_ = v.readLog(ctx, fmt.Sprintf("%s/log?previous=true&tailBytes=%d", p.Resource.path(o.Namespace, o.Name), maxValueBytes), &l)
	lines := slices.Collect(strings.Lines(l.Text))
	return &unitFailure{stop, strings.Join(lines[max(0, len(lines)-crashLines):], "")}
}

// obstacle returns the reason that keeps a waiting unit out of the queue, and false if there is none.
func (s *wireStatus) obstacle() (health, bool) {
	e := &s.Keelson
	known := agent.ExtendedStatus{Cause: e.Cause, Asleep: e.Asleep, GangFence: e.GangFence}
	switch state := unitstatus.Of(&agent.UnitStatus{Reason: s.Reason, Keelson: &known}); {
	case s.Phase != "Waiting":
	case state == unitstate.Suspended:
		return health{State: "Suspended"}, true
	case e.Data.Reason == unitstate.ReasonDataMoving:
		return health{State: "Moving", Message: e.Data.Unavailable}, true
	case e.Data.Unavailable != "": // even if it sleeps, since it could not wake
		return health{bad, "Data unavailable", e.Data.Unavailable}, true
	case state == unitstate.Asleep:
		return health{State: "Asleep"}, true
	case state == unitstate.AwaitingGang:
		return health{warning, "Gang restarts", cmp.Or(s.Message, "It waits until the rest of its gang has stopped.")}, true
	}
	return health{}, false
}

// unitFacts returns a unit's place in its group, its data and its addresses.
func (s *wireStatus) unitFacts(labels map[string]string) (all []fact) {
	if !s.isUnit() {
		return nil
	}
	add := func(name, value string) {
		if value != "" {
			all = append(all, fact{Name: name, Value: truncate(value, maxCellBytes)})
		}
	}
	add("Index", labels[agent.IndexLabel])
	if labels[agentapi.ClaimLabel] != "" {
		add("Claimed", "true")
	}
	if data := s.Keelson.Data; data.Pinned {
		add("Data", "pinned to "+data.Agent)
	} else if data.Created {
		add("Data", "on "+data.Agent)
	}
	for _, name := range slices.Sorted(maps.Keys(s.Keelson.Addresses)) {
		add("Port "+name, s.Keelson.Addresses[name])
	}
	return all
}
