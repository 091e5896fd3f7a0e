package volumedriver

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
)

// capacityNamespace is the namespace of the CSIStorageCapacity objects.
const capacityNamespace = metav1.NamespaceSystem

// driverLabel is external-provisioner's label for the driver of a CSIStorageCapacity.
const driverLabel = "csi.storage.k8s.io/drivername"

func classOf(v *corev1.PersistentVolume) []controller.Key {
	return []controller.Key{{Name: v.Spec.StorageClassName}}
}

// classesFor returns the keys of the driver's classes, which are reconciled when one of its nodes changes.
func (d *driver) classesFor(*storagev1.CSINode) []controller.Key {
	var keys []controller.Key
	for _, class := range d.classes.List() {
		if class.Provisioner == d.cfg.Name {
			keys = append(keys, controller.KeyOf(class))
		}
	}
	return keys
}

// measure publishes the driver's remaining capacity for a class, in each topology segment.
func (d *driver) measure(ctx context.Context, key controller.Key) (controller.Result, error) {
	class, ok := d.classes.Get("", key.Name)
	left := map[string]*storagev1.CSIStorageCapacity{}
	if ok && class.Provisioner != d.cfg.Name {
		return controller.Result{}, nil
	}
	if ok {
		can, err := d.abilities(ctx)
		if err != nil || !can[csi.ControllerServiceCapability_RPC_GET_CAPACITY] {
			return controller.Result{}, err
		}
		if left, err = d.left(ctx, class, can[csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER]); err != nil {
			return controller.Result{}, err
		}
	}
	var errs []error
	for _, old := range d.capacities.InNamespace(capacityNamespace) {
		if old.Labels[driverLabel] == d.cfg.Name && old.StorageClassName == key.Name && left[old.Name] == nil {
			errs = append(errs, client.IgnoreNotFound(d.capacityClient.Delete(ctx, old.Namespace, old.Name)))
		}
	}
	for name, now := range left {
		errs = append(errs, d.record(ctx, name, now))
	}
	if !ok {
		return controller.Result{}, errors.Join(errs...)
	}
	return controller.Result{RequeueAfter: d.cfg.CapacityEvery}, errors.Join(errs...)
}

// left asks the driver for the capacity in each of a class's topology segments, or for the total if there are none.
func (d *driver) left(ctx context.Context, class *storagev1.StorageClass, counts bool) (map[string]*storagev1.CSIStorageCapacity, error) {
	places := map[string]place{}
	for _, p := range d.places(class) {
		places[p.String()] = p
	}
	if len(places) == 0 {
		places[""] = nil
	}
	o := &order{claim: &corev1.PersistentVolumeClaim{Spec: corev1.PersistentVolumeClaimSpec{AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}}}, class: class, counts: counts}
	request := o.request()
	out := map[string]*storagev1.CSIStorageCapacity{}
	for id, p := range places {
		ask := &csi.GetCapacityRequest{VolumeCapabilities: request.VolumeCapabilities, Parameters: request.Parameters}
		if p != nil {
			ask.AccessibleTopology = &csi.Topology{Segments: p}
		}
		call, cancel := d.call(ctx)
		answer, err := d.service.GetCapacity(call, ask)
		cancel()
		if err != nil {
			return nil, fmt.Errorf("driver %s: GetCapacity of class %s: %w", d.cfg.Name, class.Name, err)
		}
		c := &storagev1.CSIStorageCapacity{
			ObjectMeta: metav1.ObjectMeta{
				Namespace: capacityNamespace, Name: fmt.Sprintf("csisc-%.16x", sha256.Sum256([]byte(d.cfg.Name+"\x00"+class.Name+"\x00"+id))), Labels: map[string]string{driverLabel: d.cfg.Name},
			},
			NodeTopology: &metav1.LabelSelector{MatchLabels: p}, StorageClassName: class.Name, Capacity: resource.NewQuantity(answer.AvailableCapacity, resource.BinarySI),
		}
		if answer.MaximumVolumeSize != nil {
			c.MaximumVolumeSize = resource.NewQuantity(answer.MaximumVolumeSize.Value, resource.BinarySI)
		}
		out[c.Name] = c
	}
	return out, nil
}

func (d *driver) record(ctx context.Context, name string, c *storagev1.CSIStorageCapacity) error {
	_, err := d.capacityClient.Mutate(ctx, c.Namespace, name, func(now *storagev1.CSIStorageCapacity) error {
		now.Capacity, now.MaximumVolumeSize = c.Capacity, c.MaximumVolumeSize
		return nil
	})
	if apierrors.IsNotFound(err) {
		_, err = d.capacityClient.Create(ctx, c)
	}
	return err
}
