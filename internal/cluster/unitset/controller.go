package unitset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

type reconciler struct {
	*Sets
	client       client.Client
	recorder     *controller.Recorder
	sets, agents *controller.Informer[kind.Instance]
	owned        controller.Owned[kind.Instance]
	started      func() time.Time // the first reconcile, since a manager may wait long for its election
}

// AddController registers the controller of the sets.
func (s *Sets) AddController(m *controller.Manager) (err error) {
	sets, units := kind.Untyped(s.cfg.Kind), kind.Untyped(s.cfg.Units)
	r := &reconciler{
		Sets: s, client: m.Client(), recorder: m.Recorder("set-controller"), started: sync.OnceValue(time.Now),
		sets: controller.InformerFor(m, sets), agents: controller.InformerFor(m, kind.Untyped(s.cfg.Agents)),
	}
	if r.owned, err = controller.OwnedIn(controller.InformerFor(m, units)); err != nil {
		return err
	}
	_, err = controller.New(m, "unitset-"+s.cfg.Kind.String(), r, controller.Config{Workers: 4, MaxDelay: time.Minute},
		controller.For(sets), controller.Owns(units, sets), controller.From(r.agents, r.allSets, r.agentChanged))
	return err
}

func (r *reconciler) allSets(kind.Instance) (keys []controller.Key) {
	for _, set := range r.sets.List() {
		keys = append(keys, controller.KeyOf(set))
	}
	return keys
}

// agentChanged ignores what agents report all the time, such as their load.
func (r *reconciler) agentChanged(old, now kind.Instance) bool {
	if controller.LabelChanged(old, now) {
		return true
	}
	before, errBefore := r.cfg.Offer(old)
	after, errAfter := r.cfg.Offer(now)
	before.Resources, after.Resources = nil, nil
	return !reflect.DeepEqual(before, after) || (errBefore == nil) != (errAfter == nil) ||
		old.GetAnnotations()[agentapi.RunsAnnotation] != now.GetAnnotations()[agentapi.RunsAnnotation]
}

// Reconcile implements controller.Reconciler. The caches only tell whether there is anything to do.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	obj, exists := r.sets.Get(key.Namespace, key.Name)
	if !exists || obj.GetDeletionTimestamp() != nil {
		return controller.Result{}, nil
	}
	cached := r.owned.By(obj)
	p, err := r.plan(obj, cached)
	if err != nil {
		return controller.Result{}, err
	}
	if len(p.create) == 0 && len(p.remove) == 0 && !p.statusChanged() {
		return p.result(), nil
	}
	unlock, err := r.lock(ctx, key)
	if err != nil {
		return controller.Result{}, err
	}
	defer unlock()
	obj, units, err := r.read(ctx, r.client, key, cached)
	if err != nil || obj.GetDeletionTimestamp() != nil {
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	if p, err = r.plan(obj, units); err != nil {
		return controller.Result{}, err
	}
	err = errors.Join(r.createUnits(ctx, obj, p), r.removeUnits(ctx, p))
	p.noteFailure(err)
	return p.result(), errors.Join(err, r.writeStatus(ctx, obj, p))
}

func (r *reconciler) plan(obj kind.Instance, units []kind.Instance) (*plan, error) {
	snap, err := r.observe(obj, units, r.agents)
	if err != nil {
		return nil, err
	}
	snap.started = r.started()
	p := decide(snap)
	if len(p.create) == 0 && len(p.remove) == 0 {
		p.noteFailure(nil)
	}
	return p, nil
}

// read returns the current state of a set and its units, of which the caller knows some from a cache.
func (s *Sets) read(ctx context.Context, c client.Client, key controller.Key, known []kind.Instance,
) (obj kind.Instance, units []kind.Instance, err error) {
	units, err = s.listUnits(ctx, c, key, known)
	if err != nil {
		return nil, nil, err
	}
	// The set is read last: if its deletion has orphaned a unit, that deletion is then seen too.
	if obj, err = client.For(c, kind.Untyped(s.cfg.Kind)).Get(ctx, key.Namespace, key.Name); err != nil {
		return nil, nil, err
	}
	return obj, slices.DeleteFunc(units, func(unit kind.Instance) bool { return !controller.OwnedBy(unit, obj) }), nil
}

// listUnits returns the units that have a set's label, and the known ones from which a user has removed it.
func (s *Sets) listUnits(ctx context.Context, c client.Client, key controller.Key, known []kind.Instance) ([]kind.Instance, error) {
	units := client.For(c, kind.Untyped(s.cfg.Units))
	selector := labels.SelectorFromValidatedSet(labels.Set{agent.SetLabel: key.Name})
	page, err := units.List(ctx, client.InNamespace(key.Namespace), client.Labels(selector))
	if err != nil {
		return nil, err
	}
	listed := map[string]bool{}
	for _, unit := range page.Items {
		listed[unit.GetName()] = true
	}
	for _, unit := range known {
		if listed[unit.GetName()] {
			continue
		}
		if now, err := units.Get(ctx, key.Namespace, unit.GetName()); err == nil {
			page.Items = append(page.Items, now)
		} else if !apierrors.IsNotFound(err) {
			return nil, err
		}
	}
	return page.Items, nil
}

// createUnits doubles the size of its batches, so that a rejected template costs one request.
func (r *reconciler) createUnits(ctx context.Context, obj kind.Instance, p *plan) error {
	for rest, size := p.create, 1; len(rest) > 0; size *= 2 {
		batch := rest[:min(size, len(rest))]
		rest = rest[len(batch):]
		err := controller.SideBySide(len(batch), func(i int) error {
			unit, err := r.newUnit(p.set, batch[i])
			if err == nil {
				controller.SetOwner(obj, unit, r.cfg.Kind)
				_, err = client.For(r.client, kind.Untyped(r.cfg.Units)).Create(ctx, unit)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("create a %s: %w", r.cfg.Units.Name, err)
		}
	}
	return nil
}

// removeUnits skips the units that have changed since they were read. Their events cause another reconcile.
func (r *reconciler) removeUnits(ctx context.Context, p *plan) error {
	units := client.For(r.client, kind.Untyped(r.cfg.Units))
	var errs []error
	for batch := range slices.Chunk(p.remove, 64) {
		errs = append(errs, controller.SideBySide(len(batch), func(i int) error {
			unit := batch[i].unit
			err := units.Delete(ctx, unit.GetNamespace(), unit.GetName(), client.IfUID(unit.GetUID()), client.IfVersion(unit.GetResourceVersion()))
			if apierrors.IsConflict(err) {
				return nil
			}
			return client.IgnoreNotFound(err)
		}))
	}
	return cmp.Or(errs...)
}

func (r *reconciler) writeStatus(ctx context.Context, obj kind.Instance, p *plan) error {
	if !p.statusChanged() {
		return nil
	}
	changed, err := r.withStatus(obj, &p.status)
	if err != nil {
		return err
	}
	if _, err = client.For(r.client, kind.Untyped(r.cfg.Kind)).UpdateStatus(ctx, changed); apierrors.IsConflict(err) {
		return nil // the set's event causes another reconcile
	} else if err != nil {
		return client.IgnoreNotFound(err)
	}
	c := meta.FindStatusCondition(p.status.Conditions, agentapi.Progressing)
	switch {
	case p.status.Revision != p.set.Status.Revision:
		r.recorder.Event(obj, corev1.EventTypeNormal, "NewRevision", "The template has the revision %d", p.status.Revision)
	case c.Reason == agentapi.DeadlineExceeded && !p.exceeded():
		r.recorder.Event(obj, corev1.EventTypeWarning, c.Reason, "The rollout was stopped at %s", c.Message)
	}
	return nil
}

func (p *plan) statusChanged() bool { return !equality.Semantic.DeepEqual(p.status, p.set.Status) }

func (p *plan) result() controller.Result {
	result := controller.Result{RequeueAfter: p.again}
	if c := meta.FindStatusCondition(p.status.Conditions, agentapi.Progressing); c.Reason != agentapi.RolloutComplete {
		result.Message = c.Reason + ": " + c.Message
	} else if p.status.AvailableReplicas < p.status.DesiredReplicas {
		result.Message = c.Message
	}
	return result
}
