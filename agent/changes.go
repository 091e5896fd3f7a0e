package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/agent/internal/inputs"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

// Changes yields a copy of the latest unit at once, and again after a change of its spec, labels or annotations, or of an object that the
// unit has read with [Task.Secret] or [Task.Agent] since it was bound. That includes the object's creation and deletion, but no status,
// and no annotation that the control plane maintains on the agent's object. After [Task.Peers], any change of a peer counts too.
//
// Changes that happen while the loop's body runs cause one more iteration. No unit is older than Task.Unit. The loop ends when ctx is
// canceled, and several may run at once. A version that the Go type cannot hold is skipped.
func (t *Task[U]) Changes(ctx context.Context) iter.Seq[U] {
	a, b := t.attempt, t.attempt.binding
	return func(yield func(U) bool) {
		if !a.readsChanges.Swap(true) {
			b.announceChange() // see generationReporter
		}
		for ctx.Err() == nil && !b.finished.isSet() {
			changed := a.inputs.Follow() // before the body reads anything
			unit, _ := a.newestUnit()
			if !yield(b.kind.Copy(unit).(U)) {
				return
			}
			a.awaitChange(ctx, unit, changed)
		}
	}
}

// newestUnit is binding.watchUnit, except that the watch may not have reached the version with which the attempt started, and
// that it skips placeholders.
func (a *attempt) newestUnit() (kind.Instance, <-chan struct{}) {
	unit, updated := a.binding.watchUnit()
	restored := a.before != nil && revisionOf(unit) < revisionOf(a.before) // only a restore moves the watch itself backward
	if revisionOf(unit) < revisionOf(a.unit) && !restored {
		unit = a.unit
	}
	if undecodable.Is(unit) {
		unit = a.unit
		if decoded := a.binding.decodedUnit(); decoded != nil && revisionOf(decoded) >= revisionOf(unit) {
			unit = decoded
		}
	}
	return unit, updated
}

// awaitChange waits until the unit differs from seen, inputChanged is closed, ctx is canceled or the worker has finished.
func (a *attempt) awaitChange(ctx context.Context, seen kind.Instance, inputChanged <-chan struct{}) {
	for {
		unit, updated := a.newestUnit()
		if !inputs.SameSpecAndLabels(a.binding.kind, seen, unit) || !tracing.SameAnnotations(seen.GetAnnotations(), unit.GetAnnotations()) {
			return
		}
		select {
		case <-updated:
			continue
		case <-inputChanged:
		case <-ctx.Done():
		case <-a.binding.finished.done:
		}
		return
	}
}

// Secret returns a copy of a Secret of the unit's Needs, and masks its values of at least 4 bytes as [Task.Mask] does. The error is
// NotFound if the Secret does not exist, and Forbidden unless this unit, or another of its namespace on this agent, needs it. After values
// are replaced, the first ones that the run has read stay masked, as do the latest 1,000 within 1 MiB.
//
// If the control plane does not respond within two seconds, or ctx is canceled, Secret returns the last result that the agent has for
// this unit. Without one, it retries until ctx is canceled. Results survive a restart of the agent only with Runner.OfflineSecrets.
func (t *Task[U]) Secret(ctx context.Context, name string) (*corev1.Secret, error) {
	obj, err := t.attempt.readSecret(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("agent: Secret %q: %w", name, err)
	}
	secret := obj.(*corev1.Secret).DeepCopy()
	t.attempt.maskSecret(secret)
	return secret, nil
}

func (a *attempt) maskSecret(secret *corev1.Secret) {
	var values []string
	for _, value := range secret.Data {
		values = append(values, string(value))
	}
	run := ""
	if a.binding.running.Load() == a {
		run = a.id
	}
	a.output.MaskSource(secret.Name, run, values)
}

func (a *attempt) readSecret(ctx context.Context, name string) (kind.Instance, error) {
	if problems := validation.IsDNS1123Subdomain(name); len(problems) > 0 {
		return nil, apierrors.NewBadRequest("want the name of a Secret in the unit's Needs: " + strings.Join(problems, "; "))
	}
	if a.binding.key.Namespace == "" {
		return nil, apierrors.NewForbidden(kind.Secret.Kind().GroupResource(), name, errors.New("a cluster-scoped unit has no Secrets"))
	}
	return a.inputs.Secret(ctx, name, a.binding.unit().GetGeneration())
}

// Agent returns a copy of the agent's own object, which has the type of Config.Object. During an outage it behaves like [Task.Secret].
// A Stay unit that has read the object also has it when it starts offline, although possibly with an earlier status.
// It returns an error while that type cannot hold the object.
func (t *Task[U]) Agent(ctx context.Context) (kind.Instance, error) {
	obj, err := t.attempt.inputs.Agent(ctx, t.attempt.binding.unit().GetGeneration())
	if err != nil {
		return nil, fmt.Errorf("agent: Agent: %w", err)
	}
	return t.attempt.binding.link.kind.Copy(obj), nil
}

// Peers returns copies of the members of the unit's set or gang, this unit included, ordered by [Index] and then by name. Those are the
// units of its kind that have Needs.Peers, even if they are waiting, are being deleted or have ended. After the first call, any change of
// another member causes an iteration of [Task.Changes].
//
// While the control plane is unreachable, Peers returns the last result, which a Stay unit also has after a restart of its agent.
// Without one, it waits until ctx is canceled. Another member that the Go type cannot hold has only its metadata and its UnitStatus.
func (t *Task[U]) Peers(ctx context.Context) ([]U, error) {
	own, _ := t.attempt.newestUnit()
	extended := t.attempt.binding.status(own).Keelson
	if extended == nil || extended.Group == "" {
		return nil, errors.New("agent: Peers: the unit may not read its peers: set Needs.Peers")
	}
	members, err := t.attempt.inputs.Peers(ctx, extended.Group, func(all []kind.Instance) []kind.Instance { return withOwn(all, own) })
	if err != nil {
		return nil, fmt.Errorf("agent: Peers: %w", err)
	}
	peers := make([]U, len(members))
	for i, member := range members {
		peers[i] = t.attempt.binding.kind.Copy(member).(U)
	}
	return peers, nil
}

// withOwn returns the members in their order, with the newer version of the unit itself. The two come from different watches.
func withOwn(members []kind.Instance, own kind.Instance) []kind.Instance {
	sorted := make([]kind.Instance, 0, len(members)+1)
	for _, member := range members {
		if member.GetName() != own.GetName() {
			sorted = append(sorted, member)
		} else if member.GetUID() == own.GetUID() && revisionOf(member) > revisionOf(own) && !undecodable.Is(member) {
			own = member
		}
	}
	sorted = append(sorted, own)
	slices.SortFunc(sorted, func(a, b kind.Instance) int {
		return cmp.Or(cmp.Compare(Index(a), Index(b)), cmp.Compare(a.GetName(), b.GetName()))
	})
	return sorted
}
