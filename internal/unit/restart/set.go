package restart

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// Set restarts the units of a set that are not busy. That is a rollout, unless one would delete lasting data. The units then restart in
// place: all of them get a proposal, and the set restarts them within its budget, whether or not the caller takes further steps.
type Set struct {
	client   client.Client
	declared agent.Units[kind.Instance]
	sets     *unitset.Sets
	status   func(unit any) *agent.UnitStatus
	key      controller.Key
	began    time.Time
	previous string // the template's unitset.RestartedAtAnnotation
	inPlace  bool
	left     []*Unit
	begun    bool // the first of them has its proposal
}

// NewSet plans the restart of a set, and changes nothing.
func NewSet(ctx context.Context, c client.Client, declared agent.Units[kind.Instance], key controller.Key) (_ *Set, err error) {
	s := &Set{client: c, declared: declared, key: key, began: time.Now()}
	if s.status, err = agentapi.LocateStatus[agent.UnitStatus](declared.Kind.Kind().GoType()); err != nil {
		return nil, err
	}
	if s.sets, err = unitset.New(unitset.Config{Kind: declared.Sets, Units: declared.Kind.Kind()}); err != nil {
		return nil, err
	}
	set, units, err := s.sets.Load(ctx, c, key)
	switch {
	case err != nil:
		return nil, err
	case set.Spec.Completions != nil:
		advice := "an array runs each index once: restart one of its units, or create it again"
		if slices.ContainsFunc(units, s.ownsData) {
			advice += "; deleting the array permanently removes the lasting data of its units"
		}
		return nil, errors.New(advice)
	case set.Spec.Paused:
		return nil, errors.New(`it is paused: run "rollout resume" first`)
	}
	s.previous = set.Spec.Template.Metadata.Annotations[unitset.RestartedAtAnnotation]
	if s.inPlace = slices.ContainsFunc(units, s.ownsData); !s.inPlace {
		return s, nil
	}
	for _, unit := range units {
		status := s.status(unit)
		if !unitstatus.Is(status, unitstate.Started) || status.AgentLost || s.busy(unit) {
			continue
		}
		if why := unitstatus.RestartObstacle(unit, status); why != "" {
			return nil, fmt.Errorf("a rollout would delete its units' data, and %s cannot restart in place: %s", unit.GetName(), why)
		}
		s.left = append(s.left, &Unit{client: c, kind: declared.Kind.Kind(), status: s.status, before: unit, sparesBusy: s.busy})
	}
	s.preferUnready(units)
	return s, nil
}

// preferUnready moves the restart of a running unit that is not ready to the front, since the others would wait for it.
func (s *Set) preferUnready(units []kind.Instance) {
	for _, unit := range units {
		if status := s.status(unit); status.Ready || status.AgentLost || !unitstatus.Is(status, unitstate.Started) {
			continue
		}
		if at := slices.IndexFunc(s.left, func(u *Unit) bool { return u.before.GetUID() == unit.GetUID() }); at > 0 {
			next := s.left[at]
			s.left = slices.Insert(slices.Delete(s.left, at, at+1), 0, next)
		}
	}
}

// InPlace reports whether the units restart in place rather than through a rollout.
func (s *Set) InPlace() bool { return s.inPlace }

// Step returns what the restart waits for, or "" once the rollout has begun or the units have restarted in place.
func (s *Set) Step(ctx context.Context) (pending string, err error) {
	if !s.inPlace {
		patch := fmt.Appendf(nil, `{"spec":{"template":{"metadata":{"annotations":{%q:%q}}}}}`,
			unitset.RestartedAtAnnotation, s.began.UTC().Format(time.RFC3339Nano))
		_, err = client.For(s.client, kind.Untyped(s.declared.Sets)).Patch(ctx, s.key.Namespace, s.key.Name, types.MergePatchType, patch)
		return "", err
	}
	if pending, err = s.stepInPlace(ctx); err == nil && s.begun {
		s.proposeAll(ctx)
	}
	return pending, err
}

// stepInPlace follows the first unit that has yet to restart.
func (s *Set) stepInPlace(ctx context.Context) (pending string, err error) {
	for ; len(s.left) > 0; s.left = s.left[1:] {
		next := s.left[0]
		if !next.requested {
			switch pending, err = s.sets.AwaitedForRestart(ctx, s.client, next.before); {
			case errors.Is(err, unitset.ErrSparesNone):
				return "", fmt.Errorf("a rollout would delete its units' data, and %w: change those, or restart the units by name", err)
			case err != nil:
				return "", err
			case pending != "":
				_, units, err := s.sets.Load(ctx, s.client, s.key)
				s.preferUnready(units)
				return pending, err
			}
		}
		pending, err = next.Step(ctx)
		s.begun = s.begun || next.handedOver
		switch {
		case errors.Is(err, errDeleted):
			if _, _, err := s.sets.Load(ctx, s.client, s.key); err != nil { // the set may be gone too
				return "", err
			}
		case err != nil:
			return "", fmt.Errorf("%s: %w", next.before.GetName(), err)
		case pending != "":
			return pending, nil
		}
	}
	return "", nil
}

// proposeAll hands the remaining units to their set. It ignores errors, which each unit reports in its turn.
func (s *Set) proposeAll(ctx context.Context) {
	for _, u := range s.left {
		if u.handedOver {
			continue
		}
		if pending, err := u.Step(ctx); pending == "" && err == nil {
			u.handedOver = true
		}
	}
}

// CheckRollout takes the annotations of the set's template after the last step, and fails if the restart was undone. The set then
// reports a complete rollout, although it has kept its units.
func (s *Set) CheckRollout(annotations map[string]string) error {
	if now := annotations[unitset.RestartedAtAnnotation]; now != "" && now != s.previous {
		return nil
	}
	return errors.New("another client has undone the restart, such as a controller that owns the set: " +
		"let that keep the template's annotations, or restart the units by name")
}

// ownsData reports whether a rollout would replace a unit, and its successor would start empty.
func (s *Set) ownsData(unit kind.Instance) bool {
	data := s.status(unit).Data()
	return data != nil && data.Agent != "" && data.Set == "" && unit.GetLabels()[agent.ClaimLabel] == ""
}

func (s *Set) busy(unit kind.Instance) (busy bool) {
	defer func() { busy = recover() != nil || busy }() // as for the set's controller
	return unit.GetLabels()[agent.ClaimLabel] != "" || (s.declared.Needs != nil && s.declared.Needs(unit).Busy)
}
