package controller

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// The conditions that Definition.WithReadyCondition keeps, as kstatus reads them, and its own reasons.
const (
	conditionReady   = "Ready"
	conditionStalled = "Stalled"

	reasonReconciled  = "Reconciled"
	reasonFailed      = "ReconcileFailed"
	reasonProgressing = "Progressing"
	reasonDeleting    = "Deleting"
)

// readiness sets the conditions of a Definition's objects from the outcome of a reconcile and from the objects that they own.
type readiness struct {
	client  client.Client
	owned   []*informer // of the owned kinds that count
	sources []Source    // report changes that the controller's own predicates might hide
}

// verdict is why an object is not ready. The zero value means that it is.
type verdict struct {
	reason, message string
	stalled         bool // it stays so until something is changed
}

func newReadiness(m *Manager, k *kind.Kind, sources []Source) (*readiness, error) {
	if conditionsOf(k.New()) == nil {
		return nil, fmt.Errorf("WithReadyCondition: the status of %s needs the field Conditions []metav1.Condition", k.Name)
	}
	if !m.reserveReady(k) { // two controllers would overwrite and wake each other endlessly
		return nil, fmt.Errorf("WithReadyCondition: another controller keeps the condition Ready of %s: leave it to one", k.Name)
	}
	r := &readiness{client: m.Client()}
	for _, s := range sources {
		// Built-in kinds with such conditions, such as Service, never have Ready.
		if s.owned == nil || builtIn(s.owned.kind) || conditionsOf(s.owned.kind.New()) == nil {
			continue
		}
		i := s.owned.informer(m)
		if err := i.addIndex(ownerIndex, ownerKeys); err != nil {
			return nil, err
		}
		r.owned = append(r.owned, i)
		if s.owned.where != nil {
			r.sources = append(r.sources, s.owned.where(verdictChanged))
		}
	}
	return r, nil
}

func (m *Manager) reserveReady(k *kind.Kind) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	taken := slices.ContainsFunc(m.readyKinds, k.Is)
	m.readyKinds = append(m.readyKinds, k)
	return !taken
}

func verdictChanged(old, now kind.Instance) bool {
	return old == nil || now == nil || judge(old) != judge(now) || !reflect.DeepEqual(OwnerOf(old), OwnerOf(now))
}

// reporting returns a function that calls reconcile, and then sets the conditions.
func (r *readiness) reporting(reconcile objectFunc) objectFunc {
	return func(ctx context.Context, obj kind.Instance) (Result, error) {
		conditions, before := slices.Clone(*conditionsOf(obj)), r.cachedVerdict(obj)
		result, err := reconcile(ctx, obj)
		restoreConditions(obj, conditions)
		if err != nil {
			setFailure(ctx, obj, err)
			return result, err
		}
		v, err := r.currentVerdict(ctx, obj)
		if err != nil {
			return Result{}, err
		}
		switch {
		case result.Message != "" && !v.stalled:
			v = verdict{reason: reasonProgressing, message: result.Message}
		case v == verdict{}: // reconcile may not have seen that an object has become ready, which causes another call
			v = verdict{reason: before.reason, message: before.message}
		}
		v.setOn(obj)
		result.Message = v.message
		return result, nil
	}
}

// reportingFailure returns a function that calls cleanup, and sets the conditions only if that fails or is in progress.
func reportingFailure(cleanup objectFunc) objectFunc {
	return func(ctx context.Context, obj kind.Instance) (Result, error) {
		result, err := cleanup(ctx, obj)
		if err != nil {
			setFailure(ctx, obj, err)
		}
		return result, err
	}
}

func setFailure(ctx context.Context, obj kind.Instance, err error) {
	if apierrors.IsConflict(err) || errors.Is(ctx.Err(), context.Canceled) { // the next call decides
		return
	}
	v := verdict{reason: reasonFailed, message: err.Error(), stalled: IsTerminal(err)}
	if obj.GetDeletionTimestamp() != nil {
		v.reason = reasonDeleting
	}
	v.setOn(obj)
}

// restoreConditions undoes reconcile's changes to Ready and Stalled, such as from assigning a new status. Otherwise each call would give
// them a new transition time.
func restoreConditions(obj kind.Instance, before []metav1.Condition) {
	conditions := conditionsOf(obj)
	for _, c := range before {
		if c.Type != conditionReady && c.Type != conditionStalled {
			continue
		}
		if now := meta.FindStatusCondition(*conditions, c.Type); now != nil {
			*now = c
		} else {
			*conditions = append(*conditions, c)
		}
	}
}

// cachedVerdict returns the verdict on an owned object that has stalled, or else on one that is not ready.
func (r *readiness) cachedVerdict(owner kind.Instance) (worst verdict) {
	for _, i := range r.owned {
		objects, _ := i.cache.byIndex(ownerIndex, string(owner.GetUID()))
		worst = worst.orWorse(judgeAll(i.kind, objects))
	}
	return worst
}

// currentVerdict is cachedVerdict, but asks the server before it declares an owner ready or stalled. A view over the network may lack what
// the reconcile has just written.
func (r *readiness) currentVerdict(ctx context.Context, owner kind.Instance) (verdict, error) {
	cached, stored := r.cachedVerdict(owner), judge(owner)
	becomesReady := cached == verdict{} && stored != verdict{}
	becomesStalled := cached.stalled && !stored.stalled
	mayBeStale := slices.ContainsFunc(r.owned, func(i *informer) bool { return !i.cache.isLive() })
	if !mayBeStale || (!becomesReady && !becomesStalled) {
		return cached, nil
	}
	var worst verdict
	for _, i := range r.owned {
		page, err := client.For(r.client, kind.Untyped(i.kind)).List(ctx, client.InNamespace(owner.GetNamespace()))
		if err != nil {
			return verdict{}, fmt.Errorf("list the %s for the condition Ready: %w", i.kind.Plural, err)
		}
		owned := slices.DeleteFunc(slices.Clone(page.Items), func(obj kind.Instance) bool { return !metav1.IsControlledBy(obj, owner) })
		worst = worst.orWorse(judgeAll(i.kind, owned))
	}
	return worst, nil
}

func judgeAll(k *kind.Kind, objects []kind.Instance) (worst verdict) {
	for _, obj := range objects {
		if v := judge(obj); v != (verdict{}) {
			v.message = fmt.Sprintf("%s %s: %s", k.Name, obj.GetName(), v.message)
			worst = worst.orWorse(v)
		}
	}
	return worst
}

// judge reads the conditions of an object that has them.
func judge(obj kind.Instance) verdict {
	conditions := *conditionsOf(obj)
	ready := meta.FindStatusCondition(conditions, conditionReady)
	switch {
	case obj.GetDeletionTimestamp() != nil:
		return verdict{reason: reasonProgressing, message: "it is being deleted"}
	case ready == nil:
		return verdict{reason: reasonProgressing, message: "it has no condition Ready yet"}
	case ready.ObservedGeneration != 0 && ready.ObservedGeneration != obj.GetGeneration():
		return verdict{reason: reasonProgressing, message: "its controller has not seen the latest change yet"}
	case ready.Status == metav1.ConditionTrue:
		return verdict{}
	}
	v := verdict{reason: ready.Reason, message: ready.Message, stalled: meta.IsStatusConditionTrue(conditions, conditionStalled)}
	if v.reason == "" {
		v.reason = reasonProgressing
	}
	return v
}

// orWorse keeps the first of two equally bad verdicts, so that the condition does not alternate between them.
func (v verdict) orWorse(other verdict) verdict {
	if v == (verdict{}) || (other.stalled && !v.stalled) {
		return other
	}
	return v
}

func (v verdict) setOn(obj kind.Instance) {
	conditions := conditionsOf(obj)
	ready := metav1.Condition{Type: conditionReady, Status: metav1.ConditionFalse, Reason: v.reason, Message: v.message}
	if v == (verdict{}) {
		ready.Status, ready.Reason = metav1.ConditionTrue, reasonReconciled
	}
	SetCondition(conditions, obj, ready)
	if v.stalled {
		stalled := metav1.Condition{Type: conditionStalled, Status: metav1.ConditionTrue, Reason: v.reason, Message: v.message}
		SetCondition(conditions, obj, stalled)
	} else {
		meta.RemoveStatusCondition(conditions, conditionStalled)
	}
}

// conditionsOf returns the field Status.Conditions of an object, or nil if its Go type has no such []metav1.Condition.
func conditionsOf(obj kind.Instance) *[]metav1.Condition {
	v := reflect.ValueOf(obj).Elem()
	for _, name := range []string{"Status", "Conditions"} {
		if v.Kind() != reflect.Struct {
			return nil
		}
		field, ok := v.Type().FieldByName(name)
		if !ok {
			return nil
		}
		var err error
		if v, err = v.FieldByIndexErr(field.Index); err != nil { // it is in an embedded pointer
			return nil
		}
	}
	conditions, _ := reflect.TypeAssert[*[]metav1.Condition](v.Addr())
	return conditions
}
