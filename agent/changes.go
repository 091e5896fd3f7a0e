package agent

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Changes yields a copy of the latest unit at once, and again after a change of its spec, labels or annotations, or of an object that the
// unit has read with [Task.Secret] or [Task.Agent] since it was bound. That includes the object's creation and deletion, but no status,
// and no annotation that the control plane maintains on the agent's object. After [Task.Peers], any change of a peer counts too.
//
// Changes that happen while the loop's body runs cause one more iteration. No unit is older than Task.Unit. The loop ends when ctx is
// canceled, and several may run at once.
func (t *Task[U]) Changes(ctx context.Context) iter.Seq[U] {
	a, w := t.attempt, t.attempt.worker
	return func(yield func(U) bool) {
		for ctx.Err() == nil && !w.finished.isSet() {
			changed := w.agent.inputs.follow(w) // before the body reads anything
			unit, _ := a.newestUnit()
			if !yield(w.kind.Copy(unit).(U)) {
				return
			}
			a.awaitChange(ctx, unit, changed)
		}
	}
}

// newestUnit is worker.watchUnit, except that the watch may not have reached the version with which the attempt started.
func (a *attempt) newestUnit() (kind.Instance, <-chan struct{}) {
	unit, updated := a.worker.watchUnit()
	restored := a.before != nil && revisionOf(unit) < revisionOf(a.before) // only a restore takes the watch itself back
	if revisionOf(unit) < revisionOf(a.unit) && !restored {
		unit = a.unit
	}
	return unit, updated
}

// awaitChange waits until the unit differs from seen, inputChanged is closed, ctx is canceled or the worker has finished.
func (a *attempt) awaitChange(ctx context.Context, seen kind.Instance, inputChanged <-chan struct{}) {
	for {
		unit, updated := a.newestUnit()
		if !sameSpecAndLabels(a.worker.kind, seen, unit) || !maps.Equal(seen.GetAnnotations(), unit.GetAnnotations()) {
			return
		}
		select {
		case <-updated:
			continue
		case <-inputChanged:
		case <-ctx.Done():
		case <-a.worker.finished.done:
		}
		return
	}
}

func sameSpecAndLabels(k *kind.Kind, a, b kind.Instance) bool {
	return a.GetUID() == b.GetUID() && k.SameSpec(a, b) && maps.Equal(a.GetLabels(), b.GetLabels())
}

// Secret returns a copy of a Secret of the unit's Needs, and masks its values in Log as [Task.Mask] does. The error is NotFound if the
// Secret does not exist, and Forbidden unless this unit, or another of its namespace on this agent, needs it.
//
// If the control plane does not respond within two seconds, or ctx is canceled, Secret returns the last result that the agent has for
// this unit. Without one, it retries until ctx is canceled. Results survive a restart of the agent only with Runner.OfflineSecrets.
func (t *Task[U]) Secret(ctx context.Context, name string) (*corev1.Secret, error) {
	obj, err := t.attempt.worker.readSecret(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("agent: Secret %q: %w", name, err)
	}
	secret := obj.(*corev1.Secret).DeepCopy()
	for _, value := range secret.Data {
		t.Mask(string(value))
	}
	return secret, nil
}

func (w *worker) readSecret(ctx context.Context, name string) (kind.Instance, error) {
	if problems := validation.IsDNS1123Subdomain(name); len(problems) > 0 {
		return nil, apierrors.NewBadRequest("want the name of a Secret in the unit's Needs: " + strings.Join(problems, "; "))
	}
	if w.key.Namespace == "" {
		return nil, apierrors.NewForbidden(kind.Secret.Kind().GroupResource(), name, errors.New("a cluster-scoped unit has no Secrets"))
	}
	return w.agent.inputs.read(ctx, w, w.secretKey(name))
}

// Agent returns a copy of the agent's own object, which has the type of Config.Object. It outlasts an outage as [Task.Secret] does.
// A Stay unit that has read the object also has it when it starts offline, although possibly with an earlier status.
func (t *Task[U]) Agent(ctx context.Context) (kind.Instance, error) {
	w := t.attempt.worker
	obj, err := w.agent.inputs.read(ctx, w, w.agentKey())
	if err != nil {
		return nil, fmt.Errorf("agent: Agent: %w", err)
	}
	return w.agent.cfg.Kind.Copy(obj), nil
}
