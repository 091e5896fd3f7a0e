package volumedriver

import (
	"context"
	"fmt"

	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/csivolume"
)

// attributesChanged selects claims that request another VolumeAttributesClass. A failed attempt does not trigger another.
func attributesChanged(old, now *corev1.PersistentVolumeClaim) bool {
	return now != nil && (old == nil || old.UID != now.UID || old.Status.Phase != now.Status.Phase || text(old.Spec.VolumeAttributesClassName) != text(now.Spec.VolumeAttributesClassName))
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// waitingFor returns the keys of the claims that request a newly created class.
func (d *driver) waitingFor(class *storagev1.VolumeAttributesClass) []controller.Key {
	var keys []controller.Key
	for _, c := range d.claims.List() {
		if text(c.Spec.VolumeAttributesClassName) == class.Name && text(c.Status.CurrentVolumeAttributesClassName) != class.Name {
			keys = append(keys, controller.KeyOf(c))
		}
	}
	return keys
}

// modify makes the driver modify a volume to match the claim's VolumeAttributesClass.
func (d *driver) modify(ctx context.Context, key controller.Key) (controller.Result, error) {
	c, ok := d.claims.Get(key.Namespace, key.Name)
	if !ok || c.Status.Phase != corev1.ClaimBound || c.DeletionTimestamp != nil {
		return controller.Result{}, nil
	}
	v, ok := d.volumes.Get("", c.Spec.VolumeName)
	target := text(c.Spec.VolumeAttributesClassName)
	// A claim that returns to its current class after an attempt at another is not up to date: the attempt may have changed the volume.
	upToDate := target == "" || (target == text(c.Status.CurrentVolumeAttributesClassName) && c.Status.ModifyVolumeStatus == nil)
	if !ok || !d.isVolumeOf(v, c) || upToDate {
		return controller.Result{}, nil
	}

	// Record the attempt before calling the driver, so that the status shows it even if this process exits during the call.
	class, ok := d.attributes.Get("", target)
	state, why := corev1.PersistentVolumeClaimModifyVolumeInProgress, ""
	switch {
	case !ok:
		state, why = corev1.PersistentVolumeClaimModifyVolumePending, fmt.Sprintf("VolumeAttributesClass %q not found", target)
	case class.DriverName != d.cfg.Name:
		state, why = corev1.PersistentVolumeClaimModifyVolumeInfeasible, fmt.Sprintf("VolumeAttributesClass %q is for driver %s, and the volume is of %s", target, class.DriverName, d.cfg.Name)
	}
	if err := d.setStatus(ctx, c, func(s *corev1.PersistentVolumeClaimStatus) { modifies(s, target, state, why) }); err != nil {
		return controller.Result{}, err
	}
	if why != "" { // no retry: the creation of the class, or a change of the claim, triggers a reconcile
		d.recorder.Event(c, corev1.EventTypeWarning, "VolumeModifyFailed", "%s", why)
		return controller.Result{}, nil
	}

	if err := d.callModify(ctx, v, class); err != nil {
		if ctx.Err() != nil {
			return controller.Result{}, err
		}
		d.recorder.Event(c, corev1.EventTypeWarning, "VolumeModifyFailed", "%v", err)
		if csivolume.IsInfeasible(err) {
			state = corev1.PersistentVolumeClaimModifyVolumeInfeasible
		}
		// A failure is retried with backoff. A request that the driver will reject again waits much longer, once the status shows it.
		statusErr := d.setStatus(ctx, c, func(s *corev1.PersistentVolumeClaimStatus) { modifies(s, target, state, err.Error()) })
		if statusErr != nil || !csivolume.IsInfeasible(err) {
			return controller.Result{}, err
		}
		return controller.Result{RequeueAfter: infeasibleRetry, Message: err.Error()}, nil
	}

	// The volume is written before the claim, whose status ends the retries. If either write fails, the driver gets the same call again,
	// which CSI requires to be idempotent.
	if _, err := d.volumeClient.Mutate(ctx, "", v.Name, func(now *corev1.PersistentVolume) error {
		if now.UID == v.UID {
			now.Spec.VolumeAttributesClassName = &target
		}
		return nil
	}); err != nil {
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	d.recorder.Event(c, corev1.EventTypeNormal, "VolumeModifySuccessful", "external resizer modified volume %s with vac %s successfully", v.Name, target)
	return controller.Result{}, d.setStatus(ctx, c, func(s *corev1.PersistentVolumeClaimStatus) {
		s.CurrentVolumeAttributesClassName, s.ModifyVolumeStatus = &target, nil
		csivolume.DropConditions(s, corev1.PersistentVolumeClaimVolumeModifyingVolume, corev1.PersistentVolumeClaimVolumeModifyVolumeError)
	})
}

// modifies records the progress of a modification in a claim's status.
func modifies(s *corev1.PersistentVolumeClaimStatus, target string, state corev1.PersistentVolumeClaimModifyVolumeStatus, why string) {
	s.ModifyVolumeStatus = &corev1.ModifyVolumeStatus{TargetVolumeAttributesClassName: target, Status: state}
	if why == "" {
		csivolume.SetCondition(s, corev1.PersistentVolumeClaimVolumeModifyingVolume, "")
	} else {
		csivolume.SetCondition(s, corev1.PersistentVolumeClaimVolumeModifyVolumeError, why)
	}
}

func (d *driver) callModify(ctx context.Context, v *corev1.PersistentVolume, class *storagev1.VolumeAttributesClass) error {
	can, err := d.abilities(ctx)
	if err != nil {
		return err
	}
	if !can[csi.ControllerServiceCapability_RPC_MODIFY_VOLUME] {
		return fmt.Errorf("driver %s can't modify volumes", d.cfg.Name)
	}
	secrets, err := d.secret(ctx, v.Spec.CSI.ControllerExpandSecretRef)
	if err != nil {
		return err
	}
	ctx, cancel := d.call(ctx)
	defer cancel()
	_, err = d.service.ControllerModifyVolume(ctx, &csi.ControllerModifyVolumeRequest{VolumeId: v.Spec.CSI.VolumeHandle, Secrets: secrets, MutableParameters: class.Parameters})
	return err
}
