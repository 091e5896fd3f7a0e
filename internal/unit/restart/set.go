package restart

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// restartedAtAnnotation changes a template as "kubectl rollout restart" does.
const restartedAtAnnotation = "kubectl.kubernetes.io/restartedAt"

type anySet = agent.Set[json.RawMessage]

// Set restarts the units of a set that are not busy. That is a rollout, unless one would delete lasting data. The units then restart in
// place, one at a time, for as long as the caller takes steps.
type Set struct {
	client   client.Client
	declared agent.Units[kind.Instance]
	status   func(unit any) *agent.UnitStatus
	key      controller.Key
	began    time.Time
	previous string // the template's restartedAtAnnotation
	inPlace  bool
	left     []*Unit
}

// NewSet plans the restart of a set, and changes nothing.
func NewSet(ctx context.Context, c client.Client, declared agent.Units[kind.Instance], key controller.Key) (_ *Set, err error) {
	s := &Set{client: c, declared: declared, key: key, began: time.Now()}
	if s.status, err = agentapi.LocateStatus[agent.UnitStatus](declared.Kind.Kind().GoType()); err != nil {
		return nil, err
	}
	set, units, err := s.read(ctx)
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
	s.previous = set.Spec.Template.Metadata.Annotations[restartedAtAnnotation]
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
		at := len(s.left)
		if !status.Available() { // the others would wait for it
			at = 0
		}
		s.left = slices.Insert(s.left, at, &Unit{client: c, kind: declared.Kind.Kind(), status: s.status, before: unit, sparesBusy: s.busy})
	}
	return s, nil
}

// InPlace reports whether the restart is no rollout.
func (s *Set) InPlace() bool { return s.inPlace }

// Step returns what the restart waits for, or "" once the rollout has begun or the units have restarted in place.
func (s *Set) Step(ctx context.Context) (pending string, err error) {
	if !s.inPlace {
		patch := fmt.Appendf(nil, `{"spec":{"template":{"metadata":{"annotations":{%q:%q}}}}}`,
			restartedAtAnnotation, s.began.UTC().Format(time.RFC3339Nano))
		_, err = client.For(s.client, kind.Untyped(s.declared.Sets)).Patch(ctx, s.key.Namespace, s.key.Name, types.MergePatchType, patch)
		return "", err
	}
	for ; len(s.left) > 0; s.left = s.left[1:] {
		next := s.left[0]
		if !next.requested {
			if pending, err = s.awaitedBudget(ctx, next.before); pending != "" || err != nil {
				return pending, err
			}
		}
		if pending, err = next.Step(ctx); err != nil && !errors.Is(err, errDeleted) {
			return "", fmt.Errorf("%s: %w", next.before.GetName(), err)
		} else if pending != "" {
			return pending, nil
		}
	}
	return "", nil
}

// CheckRollout takes the annotations of the set's template after the last step, and fails if the restart was undone. The set then
// reports a complete rollout, although it has kept its units.
func (s *Set) CheckRollout(annotations map[string]string) error {
	if now := annotations[restartedAtAnnotation]; now != "" && now != s.previous {
		return nil
	}
	return errors.New("another client has undone the restart, such as a controller that owns the set: " +
		"let that keep the template's annotations, or restart the units by name")
}

// awaitedBudget returns "" if the set can spare a unit now. As in a drain without successors, a maxUnavailable of 0 applies only if it is
// set.
func (s *Set) awaitedBudget(ctx context.Context, next kind.Instance) (string, error) {
	set, units, err := s.read(ctx)
	if err != nil {
		return "", err
	}
	others, serves := 0, false
	for _, unit := range units {
		switch status := s.status(unit); {
		case unit.GetUID() == next.GetUID():
			serves = status.Available()
		case unitstatus.Sleeps(status), isAvailable(set, status) && !unitstatus.AwaitsRestart(unit, status):
			others++
		}
	}
	desired := int(set.Status.DesiredReplicas)
	unavailable := int(rollout.Resolve(set.Status.DesiredReplicas, set.Spec.MaxSurge, set.Spec.MaxUnavailable).Unavailable)
	if set.Spec.MaxUnavailable == nil {
		unavailable = max(1, unavailable)
	}
	switch least := max(desired-unavailable, rollout.Share(set.Spec.MinAvailable, desired)); {
	case !serves || others >= least:
		return "", nil
	case least >= desired:
		return "", errors.New("a rollout would delete its units' data, and its maxUnavailable or minAvailable lets none restart in place: " +
			"change those, or restart the units by name")
	default:
		return fmt.Sprintf("%d units other than %s to be available, not %d", least, next.GetName(), others), nil
	}
}

func isAvailable(set *anySet, s *agent.UnitStatus) bool {
	if unitstatus.ReadyAfterSleep(s) {
		return s.Available()
	}
	wait := time.Duration(set.Spec.MinReadySeconds) * time.Second
	return s.Available() && (wait == 0 || s.AvailableAt != nil && time.Since(s.AvailableAt.Time) > wait+time.Second) // it is rounded down
}

// read returns the set, and its units that have not ended.
func (s *Set) read(ctx context.Context) (*anySet, []kind.Instance, error) {
	obj, err := client.For(s.client, kind.Untyped(s.declared.Sets)).Get(ctx, s.key.Namespace, s.key.Name)
	if err != nil {
		return nil, nil, err
	}
	set := &anySet{}
	data, err := json.Marshal(obj)
	if err = cmp.Or(err, json.Unmarshal(data, set)); err != nil {
		return nil, nil, err
	}
	selector := labels.SelectorFromSet(labels.Set{agent.SetLabel: s.key.Name})
	page, err := client.For(s.client, s.declared.Kind).List(ctx, client.InNamespace(s.key.Namespace), client.Labels(selector))
	return set, slices.DeleteFunc(page.Items, func(unit kind.Instance) bool {
		return !controller.OwnedBy(unit, obj) || unit.GetDeletionTimestamp() != nil || s.status(unit).Ended()
	}), err
}

// ownsData reports whether a rollout would replace a unit, and its successor would start empty.
func (s *Set) ownsData(unit kind.Instance) bool {
	data := s.status(unit).Data()
	return data != nil && data.Agent != "" && data.Set == "" && unit.GetLabels()[agent.ClaimLabel] == ""
}

func (s *Set) busy(unit kind.Instance) (busy bool) {
	defer func() { busy = recover() != nil || busy }() // as for the set's controller
	return unit.GetLabels()[agent.ClaimLabel] != "" || s.declared.Needs != nil && s.declared.Needs(unit).Busy
}
