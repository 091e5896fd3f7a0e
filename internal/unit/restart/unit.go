package restart

import (
	"context"
	"errors"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// Unit restarts one run of a unit in place, so that the unit keeps its binding, files and claim.
type Unit struct {
	client     client.Client
	kind       *kind.Kind
	status     func(unit any) *agent.UnitStatus
	before     kind.Instance
	run        string                   // the agentapi.RunID of the latest request
	requested  bool                     // false again if the set has not accepted it
	sparesBusy func(kind.Instance) bool // set if its set decides, so that it gets a proposal instead of a request
	handedOver bool                     // it has its proposal, or needs none
	proposed   bool                     // it may have written a proposal that no other client had made
}

// NewUnit returns the restart of the run that a version of a unit shows.
func NewUnit(c client.Client, k *kind.Kind, unit kind.Instance) (*Unit, error) {
	status, err := agentapi.LocateStatus[agent.UnitStatus](k.GoType())
	return &Unit{client: c, kind: k, status: status, before: unit}, err
}

// Idle reports whether the unit had no run to restart, because it was asleep.
func (u *Unit) Idle() bool { return unitstatus.Sleeps(u.status(u.before)) }

// Step returns what the restart waits for, or "" once a later run is ready or has succeeded, or the unit sleeps.
func (u *Unit) Step(ctx context.Context) (pending string, _ error) {
	unit, err := client.For(u.client, kind.Untyped(u.kind)).Get(ctx, u.before.GetNamespace(), u.before.GetName())
	if client.IgnoreNotFound(err) != nil {
		return "", err
	}
	if err != nil || unit.GetUID() != u.before.GetUID() || unit.GetDeletionTimestamp() != nil {
		return "", errDeleted
	}
	s, before := u.status(unit), u.status(u.before)
	restarted := s.Starts != before.Starts || unitstatus.Extended(s).Sleeps != unitstatus.Extended(before).Sleeps // or it is waking
	accepted := u.run != "" && unit.GetAnnotations()[agentapi.RestartAnnotation] == u.run
	proposal := unit.GetAnnotations()[agentapi.ProposedRestartAnnotation]
	denied := u.sparesBusy != nil && u.run != "" && proposal != "" && proposal != u.run
	queued := u.sparesBusy != nil && u.run != "" && proposal == u.run
	underWay := u.requested || queued
	switch {
	case unitstatus.Sleeps(s), restarted && (s.Available() || s.Phase == agent.Succeeded):
		return "", nil
	case !restarted && !accepted && denied:
		return "", errors.New("the control plane may not request its restart, so restart it by name: " + proposal)
	case !restarted && !accepted && !underWay:
		return u.request(ctx, unit)
	case s.Ended():
		return "", fmt.Errorf("it has ended as %s", strings.TrimSuffix(fmt.Sprint(s.Phase, ": ", s.Message), ": "))
	case restarted:
		return strings.TrimSuffix(unit.GetName()+" to be ready: "+s.Message, ": "), nil
	}
	u.requested = accepted
	return unit.GetName() + " to restart", nil
}

var errDeleted = errors.New("it was deleted")

func (u *Unit) request(ctx context.Context, unit kind.Instance) (pending string, _ error) {
	s := u.status(unit)
	if u.sparesBusy != nil && u.sparesBusy(unit) {
		return "", nil
	}
	if why := unitstatus.RestartObstacle(unit, s); why != "" {
		return "", errors.New("it cannot restart: " + why)
	}
	u.run = agentapi.RunID(s.Fence, s.Starts)
	annotation := agentapi.RestartAnnotation
	if u.sparesBusy != nil {
		annotation = agentapi.ProposedRestartAnnotation
	}
	patch := fmt.Appendf(nil, `{"metadata":{"resourceVersion":%q,"annotations":{%q:%q}}}`, unit.GetResourceVersion(), annotation, u.run)
	_, err := client.For(u.client, kind.Untyped(u.kind)).Patch(ctx, unit.GetNamespace(), unit.GetName(), types.MergePatchType, patch)
	if u.sparesBusy != nil && !apierrors.IsConflict(err) && unit.GetAnnotations()[agentapi.ProposedRestartAnnotation] != u.run {
		u.proposed = true
	}
	if u.requested = err == nil; u.requested {
		u.handedOver = u.sparesBusy != nil
	} else if !apierrors.IsConflict(err) {
		return "", err
	}
	return unit.GetName() + " to restart", nil
}
