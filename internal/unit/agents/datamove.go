package agents

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/matching"
	"github.com/keelson-dev/keelson/scheduler"
)

// moveTargets implements lastingdata.MoveTargets with a pool's scheduler.
type moveTargets struct {
	pool      *pool
	scheduler *scheduler.Scheduler
	places    *dataPlaces
}

// Choose implements lastingdata.MoveTargets. It asks the scheduler about the unit as if it had no data yet.
func (m *moveTargets) Choose(ctx context.Context, units *kind.Kind, unit kind.Instance, from string, move *agentapi.DataMove,
) (string, string, error) {
	named := move.Agent
	if unit == nil {
		obstacle, err := m.checkWithoutUnit(ctx, named)
		return named, obstacle, err
	}
	if err := m.scheduler.Ready(ctx); err != nil {
		return "", "", err
	}
	d := m.pool.pools.declaredAs(units)
	s, unplaced := d.status(unit), kind.Shallow(unit)
	data := &agent.DataStatus{}
	if s.Data() != nil {
		data.Set = s.Data().Set
	}
	*d.status(unplaced) = agent.UnitStatus{Phase: agent.Waiting, Keelson: &agent.ExtendedStatus{Data: data}}
	e, err := m.scheduler.Explain(unplaced)
	if err != nil {
		return "", err.Error(), nil //nolint:nilerr // a plugin of the application has failed
	}
	needs, _ := d.needs(unplaced) // the scheduler has reported a panic
	snapshot, rejections := m.scheduler.Snapshot(), map[string]int{}
	source, exists := snapshot.Target(from)
	mayBeEphemeral := named != "" || (exists && fleet.Ephemeral(source.Object))
	var best string
	var bestRank []int64
	for _, verdict := range e.Targets {
		t, exists := snapshot.Target(verdict.Target)
		excluded := !exists || t.Name == from || (named != "" && t.Name != named)
		if excluded {
			continue
		}
		why := m.whyNot(t, verdict.Reasons, &needs, dormant(s, &needs))
		if slices.Contains(move.Rejected, t.Name) {
			why = "node(s) could not receive the data"
		} else if why == "" && fleet.Ephemeral(t.Object) && !mayBeEphemeral {
			why = "node(s) were ephemeral, and get data only if they are named"
		}
		if why != "" {
			rejections[why]++
			continue
		}
		rank := []int64{-1}
		if verdict.Fits {
			rank[0] = verdict.Score
		}
		if rank = append(rank, pinnedScores(t, needs.Resources)...); slices.Compare(rank, bestRank) > 0 {
			best, bestRank = t.Name, rank
		}
	}
	if best != "" {
		return best, "", nil
	}
	return "", m.describe(rejections, named), nil
}

// dormant reports whether a unit needs no resources for now.
func dormant(s *agent.UnitStatus, needs *agent.Needs) bool {
	return s.Ended() || s.Asleep() || needs.Suspended
}

// whyNot returns why a target cannot take a unit with its data, or "". A dormant unit only has to fit once other units have left.
func (m *moveTargets) whyNot(t *scheduler.Target, verdicts []scheduler.Verdict, needs *agent.Needs, dormant bool) string {
	offer, _ := m.pool.offer(t.Object) // the scheduler reports a panic
	mayWait := dormant && matching.Fits(&offer, needs.Resources, nil)
	for _, v := range verdicts {
		lacksRoom := v.Plugin == resourceFit{}.Name() || v.Plugin == m.places.Name()
		if !lacksRoom || !mayWait {
			return v.Reason
		}
	}
	return ""
}

func (m *moveTargets) describe(rejections map[string]int, named string) string {
	var reasons []string
	for _, why := range slices.Sorted(maps.Keys(rejections)) {
		reasons = append(reasons, fmt.Sprint(rejections[why], " ", strings.ReplaceAll(why, "node(s)", m.pool.Kind.Singular+"(s)")))
	}
	switch {
	case named != "" && reasons == nil:
		return fmt.Sprintf("%s %s does not exist", m.pool.Kind.Name, named)
	case named != "":
		return fmt.Sprintf("the unit cannot run on %s: %s", named, strings.TrimPrefix(reasons[0], "1 "))
	case reasons == nil:
		return "there is no other " + m.pool.Kind.Name
	}
	return fmt.Sprintf("no other %s can take the unit: %s", m.pool.Kind.Name, strings.Join(reasons, ", "))
}

// checkWithoutUnit returns why an agent cannot keep data whose owner has no unit, or "".
func (m *moveTargets) checkWithoutUnit(ctx context.Context, named string) (string, error) {
	if named == "" {
		return "the data has no unit that the scheduler could place: name the target", nil
	}
	obj, err := client.For(m.pool.pools.Client, kind.Untyped(m.pool.Kind)).Get(ctx, "", named)
	switch {
	case err != nil:
		return m.describe(nil, named), client.IgnoreNotFound(err)
	case !fleet.Open(obj):
		return named + " takes no new units", nil
	case fleet.Ephemeral(obj):
		return named + " is ephemeral", nil
	}
	return "", nil
}

// Reserve implements lastingdata.MoveTargets.
func (m *moveTargets) Reserve(units *kind.Kind, key controller.Key, unit kind.Instance, target string) {
	var place *dataPlace
	if unit != nil {
		d := m.pool.pools.declaredAs(units)
		needs, _ := d.needs(unit) // the scheduler reports a panic
		place = &dataPlace{agent: target, priority: needs.Priority}
		if place.group, _ = d.spreadOf(unit, &needs); !dormant(d.status(unit), &needs) {
			place.resources = needs.Resources
		}
	}
	m.places.update(placeOwner{kind: units, key: key, moving: true}, func(*dataPlace) *dataPlace { return place })
}
