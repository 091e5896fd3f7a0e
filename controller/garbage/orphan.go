package garbage

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// A record is a ConfigMap in kube-system that stands in for an owner that was deleted with the Orphan policy while some kind could not be listed.
// Dependents of that kind still refer to the owner, and without the record they would be deleted as soon as they are readable.
const (
	recordPrefix    = "orphaned-owner-" // followed by the owner's UID
	recordNamespace = "namespace"       // key of the owner's namespace
)

// orphan removes the references to an object, and then its finalizer.
func (w *watched) orphan(ctx context.Context, obj kind.Instance) error {
	unlisted, err := w.collector.release(ctx, obj.GetUID(), obj.GetNamespace(), obj.GetResourceVersion())
	if err != nil {
		return err
	}
	if len(unlisted) > 0 {
		if err := w.record(ctx, obj, unlisted); err != nil {
			// Not wrapped: a missing kube-system must not be mistaken for a missing owner.
			return errors.New("protect the dependents that cannot be listed: " + err.Error())
		}
	}
	return w.removeFinalizer(ctx, obj, metav1.FinalizerOrphanDependents)
}

// release removes the references to an owner from its dependents, and returns the kinds that could not be searched.
func (c *collector) release(ctx context.Context, owner types.UID, namespace, resourceVersion string) ([]string, error) {
	found, err := c.search(ctx, owner, namespace, resourceVersion)
	errs := []error{err}
	for _, d := range found.dependents {
		now, err := d.kind.typed().Get(ctx, d.obj.GetNamespace(), d.obj.GetName())
		if err == nil && now.GetUID() == d.obj.GetUID() {
			if refs := without(now.GetOwnerReferences(), owner); len(refs) < len(now.GetOwnerReferences()) {
				err = d.kind.setOwners(ctx, now, refs)
			}
		}
		errs = append(errs, client.IgnoreNotFound(err))
	}
	return found.unlisted, errors.Join(errs...)
}

// record stores the record of an owner.
func (w *watched) record(ctx context.Context, owner kind.Instance, unlisted []string) error {
	c := w.collector
	if c.configMaps == nil {
		return fmt.Errorf("the server has no ConfigMaps to note the owner in; %s", strings.Join(unlisted, "; "))
	}
	_, err := client.For(c.client, kind.ConfigMap).Create(ctx, &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: recordPrefix + string(owner.GetUID())},
		Data: map[string]string{
			recordNamespace: owner.GetNamespace(), "kind": w.kind.String(), "name": owner.GetName(), "waitingFor": strings.Join(unlisted, "\n"),
		},
	})
	if apierrors.IsAlreadyExists(err) {
		return nil
	}
	return err
}

// unlessOrphaned returns the state of an owner that does not exist: while it has a record, it counts as existing. It asks the server, since
// a stale result would delete the dependent.
func (c *collector) unlessOrphaned(ctx context.Context, owner types.UID) (ownerState, error) {
	if _, ok := c.unrecorded.has(identity{uid: string(owner)}); ok || c.configMaps == nil {
		return absent, nil
	}
	name := recordPrefix + string(owner)
	if len(validation.IsDNS1123Subdomain(name)) == 0 { // a reference can hold any text
		if _, err := c.configMaps.typed().Get(ctx, metav1.NamespaceSystem, name); !apierrors.IsNotFound(err) {
			return solid, err
		}
	}
	c.unrecorded.add(identity{uid: string(owner)}, false)
	return absent, nil
}

// followRecords registers the controller that finishes the orphaning for each record.
func (c *collector) followRecords(m *controller.Manager, g *graph) error {
	if c.configMaps = g.byKind[schema.GroupKind{Kind: kind.ConfigMap.Kind().Name}]; c.configMaps == nil {
		return nil
	}
	return m.Optionally(func() error {
		_, err := controller.New(m, "garbage-orphans", controller.ReconcilerFunc(c.finishOrphaning), controller.Config{MaxDelay: time.Minute},
			controller.Watches(kind.Untyped(c.configMaps.kind), func(obj kind.Instance) []controller.Key {
				if obj.GetNamespace() != metav1.NamespaceSystem || !strings.HasPrefix(obj.GetName(), recordPrefix) {
					return nil
				}
				return []controller.Key{controller.KeyOf(obj)}
			}))
		return err
	})
}

// finishOrphaning releases the dependents of a recorded owner, and deletes the record once every kind was searched.
func (c *collector) finishOrphaning(ctx context.Context, key controller.Key) (controller.Result, error) {
	obj, _ := c.configMaps.objects.Get(key.Namespace, key.Name)
	record, ok := obj.(*corev1.ConfigMap)
	if !ok {
		return controller.Result{}, nil
	}
	unlisted, err := c.release(ctx, types.UID(strings.TrimPrefix(key.Name, recordPrefix)), record.Data[recordNamespace], record.ResourceVersion)
	if err != nil || len(unlisted) > 0 {
		return controller.Result{RequeueAfter: time.Minute, Message: strings.Join(unlisted, "; ")}, err
	}
	return controller.Result{}, client.IgnoreNotFound(c.configMaps.typed().Delete(ctx, key.Namespace, key.Name, client.IfUID(record.UID)))
}
