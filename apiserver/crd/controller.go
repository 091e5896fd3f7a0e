package crd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	cleanupEvery = 500 * time.Millisecond // while objects of a deleted definition are still there

	manager = "kube-apiserver" // who the managed fields say has written a definition's status
)

// Controller puts definitions into force: it accepts their names, establishes them, and empties those that are deleted. Several may run
// at once, one beside each server: each decides the same.
type Controller struct {
	client  client.Client
	kinds   *Kinds
	logger  *zap.Logger
	running atomic.Bool
}

// NewController makes a controller over a client that may read and write definitions and delete their objects. If its user is
// authn.System("apiserver"), those deletions skip admission, as in Kubernetes. A nil logger means none.
func NewController(c client.Client, kinds *Kinds, logger *zap.Logger) (*Controller, error) {
	if c == nil || kinds == nil {
		return nil, errors.New("crd: NewController: a client and the kinds are required")
	}
	if logger == nil {
		logger = zap.NewNop()
	}
	return &Controller{client: c, kinds: kinds, logger: logger}, nil
}

// Run follows the definitions until ctx ends, and returns nil then. A controller runs once.
func (c *Controller) Run(ctx context.Context) error {
	if !c.running.CompareAndSwap(false, true) {
		return errors.New("crd: Run was called before")
	}
	client.Follow(ctx, c.follow, func(err error) { c.logger.Debug("definitions are read again", zap.Error(err)) })
	return nil
}

// follow reads all definitions and acts on each change of one.
func (c *Controller) follow(ctx context.Context) error {
	view, err := client.Open(ctx, c.client, &client.Request{Verb: client.List, Kind: Type().Kind()})
	if err != nil {
		return err
	}
	defer func() { _ = view.Watcher.Close() }()
	all := roster{}
	due := map[string]*CustomResourceDefinition{}
	for _, obj := range view.Items {
		if d := definitionOf(obj); d != nil {
			all.put(d)
			due[d.Name] = d
		}
	}
	for {
		if due, err = c.next(ctx, view.Watcher, all, c.act(ctx, all, due)); err != nil {
			return err
		}
	}
}

// roster are the definitions by group, and in it by name.
type roster map[string]map[string]*CustomResourceDefinition

func (r roster) put(d *CustomResourceDefinition) {
	if r[d.Spec.Group] == nil {
		r[d.Spec.Group] = map[string]*CustomResourceDefinition{}
	}
	r[d.Spec.Group][d.Name] = d
}

// next waits for a change and returns whom it concerns: the definition itself, and those that want a name in its group. When
// definitions are leaving, it is soon time to look at them again.
func (c *Controller) next(ctx context.Context, w client.Watcher, all roster, leaving map[string]*CustomResourceDefinition) (map[string]*CustomResourceDefinition, error) {
	wait, cancel := ctx, context.CancelFunc(func() {})
	if len(leaving) > 0 {
		wait, cancel = context.WithTimeout(ctx, cleanupEvery)
	}
	defer cancel()
	e, err := w.Next(wait)
	d := definitionOf(e.Object)
	switch {
	case err != nil && wait.Err() != nil && ctx.Err() == nil:
		return leaving, nil
	case err != nil:
		return nil, err
	case d == nil: // a bookmark
		return leaving, nil
	case e.Type == client.Deleted:
		if delete(all[d.Spec.Group], d.Name); len(all[d.Spec.Group]) == 0 {
			delete(all, d.Spec.Group)
		}
		delete(leaving, d.Name)
	default:
		all.put(d)
		leaving[d.Name] = d
	}
	for name, other := range all[d.Spec.Group] {
		if !isTrue(other, NamesAccepted) {
			leaving[name] = other
		}
	}
	return leaving, nil
}

// act advances each definition that is due, the oldest first. It returns those to look at again: the ones that wait for
// their objects to be deleted, and the ones whose write failed, which must not hold up the others.
func (c *Controller) act(ctx context.Context, all roster, due map[string]*CustomResourceDefinition) map[string]*CustomResourceDefinition {
	t := Type()
	leaving := map[string]*CustomResourceDefinition{}
	inTurn := slices.SortedFunc(maps.Values(due), func(a, b *CustomResourceDefinition) int {
		return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	})
	for _, d := range inTurn {
		if d.DeletionTimestamp != nil {
			left, err := c.empty(ctx, d)
			if err != nil {
				c.logger.Debug("cannot finish deleting a CRD", zap.String("name", d.Name), zap.Error(err))
			}
			if left || err != nil {
				leaving[d.Name] = d
			}
			continue
		}
		changed := &CustomResourceDefinition{}
		*changed = *d // of which only the status changes
		changed.Status.Conditions = slices.Clone(d.Status.Conditions)
		if own := c.kinds.own(d); own != nil {
			refuse(changed, own, metav1.Now())
		} else {
			settle(changed, all[d.Spec.Group], metav1.Now())
		}
		if equality.Semantic.DeepEqual(changed.Status, d.Status) {
			continue
		}
		stored, err := client.For(c.client, t).UpdateStatus(ctx, changed, client.ManagedBy(manager))
		switch {
		case apierrors.IsConflict(err), apierrors.IsNotFound(err): // its change is on the way here
		case err != nil:
			c.logger.Debug("cannot update the status of a CRD", zap.String("name", d.Name), zap.Error(err))
			leaving[d.Name] = d
		default:
			all.put(stored)
		}
	}
	return leaving
}

// empty deletes the objects of a deleted definition and lets it go when there are none. Left means that there still are some.
func (c *Controller) empty(ctx context.Context, d *CustomResourceDefinition) (left bool, err error) {
	if !slices.Contains(d.Finalizers, CleanupFinalizer) {
		return false, nil
	}
	kinds, err := c.kinds.Of(d)
	if err != nil {
		return false, err
	}
	done := Condition{Type: Terminating, Status: metav1.ConditionFalse, Reason: "InstanceDeletionCompleted", Message: "removed all instances"}
	if len(kinds) == 0 {
		done.Reason, done.Message = "NeverEstablished", "resource was never established"
		return false, c.release(ctx, d, done)
	}
	// The storage version needs no conversion webhook, which may have been uninstalled already.
	stored := max(slices.Index(kinds, kinds[0].Stored()), 0)
	n, err := c.deleteAll(ctx, kinds[stored])
	if apierrors.IsNotFound(err) { // the server behind this client does not know it yet
		return true, nil
	}
	if err != nil {
		return true, c.report(ctx, d, Condition{
			Type: Terminating, Status: metav1.ConditionTrue, Reason: "InstanceDeletionFailed", Message: fmt.Sprintf("could not issue all deletes: %v", err),
		})
	}
	if n > 0 {
		return true, c.report(ctx, d, Condition{
			Type: Terminating, Status: metav1.ConditionTrue, Reason: "InstanceDeletionInProgress", Message: "CustomResource deletion is in progress",
		})
	}
	return false, c.release(ctx, d, done)
}

// deleteAll deletes a kind's objects everywhere, and answers how many are still there.
func (c *Controller) deleteAll(ctx context.Context, k *kind.Kind) (int, error) {
	objects := client.For(c.client, kind.Untyped(k))
	if err := objects.DeleteAll(ctx); err != nil {
		return 0, err
	}
	page, err := objects.List(ctx, client.Limit(1))
	return len(page.Items), err
}

func (c *Controller) report(ctx context.Context, d *CustomResourceDefinition, cond Condition) error {
	t := Type()
	changed := t.Copy(d)
	setCondition(changed, cond, metav1.Now())
	if equality.Semantic.DeepEqual(changed.Status, d.Status) {
		return nil
	}
	_, err := client.For(c.client, t).UpdateStatus(ctx, changed, client.ManagedBy(manager))
	return ignoreGone(err)
}

// release takes the finalizer away.
func (c *Controller) release(ctx context.Context, d *CustomResourceDefinition, cond Condition) error {
	if err := c.report(ctx, d, cond); err != nil {
		return err
	}
	_, err := client.For(c.client, Type()).Mutate(ctx, "", d.Name, func(now *CustomResourceDefinition) error {
		if now.UID == d.UID {
			now.Finalizers = slices.DeleteFunc(slices.Clone(now.Finalizers), func(f string) bool { return f == CleanupFinalizer })
		}
		return nil
	})
	return ignoreGone(err)
}

func ignoreGone(err error) error {
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	}
	return err
}
