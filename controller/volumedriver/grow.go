package volumedriver

import (
	"context"
	"fmt"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/csivolume"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

// infeasibleRetry is the delay before a request that the driver has rejected is retried, unless the request changes first.
const infeasibleRetry = 10 * time.Minute

// sizeChanged selects a change of the requested size, and the end of an expansion, after which the next can begin. A failed attempt does
// not trigger another.
func sizeChanged(old, now *corev1.PersistentVolumeClaim) bool {
	if old == nil || now == nil {
		return now != nil
	}
	resizeEnded := old.Status.AllocatedResourceStatuses[corev1.ResourceStorage] != "" &&
		now.Status.AllocatedResourceStatuses[corev1.ResourceStorage] == ""
	requestChanged := old.Spec.Resources.Requests.Storage().Cmp(*now.Spec.Resources.Requests.Storage()) != 0
	return old.UID != now.UID || old.Status.Phase != now.Status.Phase || requestChanged || resizeEnded
}

// nextSize returns the size to which a claim's volume should be expanded now, or zero if there is nothing to do or it is the kubelet's
// turn. An expansion in progress is finished first, since only the driver knows how far it got. It is a pure function.
func nextSize(c *corev1.PersistentVolumeClaim, v *corev1.PersistentVolume) (size resource.Quantity) {
	asked, has, of := c.Spec.Resources.Requests[corev1.ResourceStorage], c.Status.Capacity[corev1.ResourceStorage], v.Spec.Capacity[corev1.ResourceStorage]
	if c.Status.Phase != corev1.ClaimBound || c.DeletionTimestamp != nil {
		return size
	}
	begun, ok := c.Status.AllocatedResources[corev1.ResourceStorage]
	switch c.Status.AllocatedResourceStatuses[corev1.ResourceStorage] {
	case corev1.PersistentVolumeClaimNodeResizePending, corev1.PersistentVolumeClaimNodeResizeInProgress:
		return size
	case corev1.PersistentVolumeClaimNodeResizeInfeasible:
		if ok && begun.Cmp(asked) == 0 {
			return size // it would fail there again
		}
	case corev1.PersistentVolumeClaimControllerResizeInProgress:
		if ok {
			return begun
		}
	}
	if asked.Cmp(has) <= 0 {
		return size
	}
	if of.Cmp(asked) > 0 { // the request was lowered after the volume had grown, but it cannot shrink
		return of
	}
	return asked
}

// grow expands the volume of a claim that requests more than it has.
func (d *driver) grow(ctx context.Context, key controller.Key) (controller.Result, error) {
	c, ok := d.claims.Get(key.Namespace, key.Name)
	if !ok || c.Spec.VolumeName == "" {
		return controller.Result{}, nil
	}
	v, ok := d.volumes.Get("", c.Spec.VolumeName)
	if !ok || !d.isVolumeOf(v, c) {
		return controller.Result{}, nil
	}
	size := nextSize(c, v)
	if size.IsZero() {
		return controller.Result{}, nil
	}
	d.recorder.Event(c, corev1.EventTypeNormal, "Resizing", "External resizer is resizing volume %s", v.Name)
	if err := d.setStatus(ctx, c, func(s *corev1.PersistentVolumeClaimStatus) { begins(s, size) }); err != nil {
		return controller.Result{}, err
	}
	has, onNode, err := d.expand(ctx, v, size)
	if ctx.Err() != nil {
		return controller.Result{}, err
	}
	if err != nil {
		d.recorder.Event(c, corev1.EventTypeWarning, "VolumeResizeFailed", "resize volume %q by resizer %q failed: %v", v.Name, d.cfg.Name, err)
		if told := d.setStatus(ctx, c, func(s *corev1.PersistentVolumeClaimStatus) { fails(s, err) }); told != nil || !csivolume.IsInfeasible(err) {
			return controller.Result{}, err
		}
		return controller.Result{RequeueAfter: infeasibleRetry, Message: err.Error()}, nil
	}
	if _, err := d.volumeClient.Mutate(ctx, "", v.Name, func(now *corev1.PersistentVolume) error {
		if now.UID == v.UID && now.Spec.Capacity.Storage().Cmp(has) < 0 {
			now.Spec.Capacity[corev1.ResourceStorage] = has
		}
		return nil
	}); err != nil {
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	if onNode {
		d.recorder.Event(c, corev1.EventTypeNormal, "FileSystemResizeRequired", "Require file system resize of volume on node")
	} else {
		d.recorder.Event(c, corev1.EventTypeNormal, "VolumeResizeSuccessful", "Resize volume succeeded")
	}
	return controller.Result{}, d.setStatus(ctx, c, func(s *corev1.PersistentVolumeClaimStatus) { grows(s, has, onNode) })
}

// isVolumeOf reports whether v belongs to this driver and is bound to c.
func (d *driver) isVolumeOf(v *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) bool {
	return v.Spec.CSI != nil && v.Spec.CSI.Driver == d.cfg.Name && persistent.VolumeIsFor(v, c)
}

// expand calls the driver. onNode reports that the kubelet has to expand the volume too. If the driver's Controller service does not
// support expansion, the kubelet does all of it.
func (d *driver) expand(ctx context.Context, v *corev1.PersistentVolume, size resource.Quantity) (has resource.Quantity, onNode bool, err error) {
	can, err := d.abilities(ctx)
	if err != nil || !can[csi.ControllerServiceCapability_RPC_EXPAND_VOLUME] {
		return size, true, err
	}
	secrets, err := d.secret(ctx, v.Spec.CSI.ControllerExpandSecretRef)
	if err != nil {
		return size, false, err
	}
	ctx, cancel := d.call(ctx)
	defer cancel()
	out, err := d.service.ControllerExpandVolume(ctx, &csi.ControllerExpandVolumeRequest{
		VolumeId: v.Spec.CSI.VolumeHandle, CapacityRange: &csi.CapacityRange{RequiredBytes: size.Value()}, Secrets: secrets,
		VolumeCapability: capabilityOf(v, can[csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER]),
	})
	if err != nil {
		return size, false, err
	}
	if out.CapacityBytes > size.Value() {
		size = *resource.NewQuantity(out.CapacityBytes, resource.BinarySI)
	}
	return size, out.NodeExpansionRequired, nil
}

func (d *driver) setStatus(ctx context.Context, c *corev1.PersistentVolumeClaim, change func(*corev1.PersistentVolumeClaimStatus)) error {
	_, err := d.claimClient.MutateStatus(ctx, c.Namespace, c.Name, func(now *corev1.PersistentVolumeClaim) error {
		if now.UID != c.UID {
			return fmt.Errorf("claim %q was replaced by another of its name", c.Name)
		}
		change(&now.Status)
		return nil
	})
	return err
}

// begins, fails and grows record the progress of an expansion in a claim's status.
func begins(s *corev1.PersistentVolumeClaimStatus, size resource.Quantity) {
	if s.AllocatedResources == nil {
		s.AllocatedResources = corev1.ResourceList{}
	}
	s.AllocatedResources[corev1.ResourceStorage] = size
	csivolume.SetGrowth(s, corev1.PersistentVolumeClaimControllerResizeInProgress)
	csivolume.SetCondition(s, corev1.PersistentVolumeClaimResizing, "")
}

func fails(s *corev1.PersistentVolumeClaimStatus, err error) {
	if csivolume.IsInfeasible(err) {
		csivolume.SetGrowth(s, corev1.PersistentVolumeClaimControllerResizeInfeasible)
	}
	csivolume.SetCondition(s, corev1.PersistentVolumeClaimControllerResizeError, err.Error())
}

func grows(s *corev1.PersistentVolumeClaimStatus, size resource.Quantity, onNode bool) {
	if onNode {
		csivolume.EndGrowth(s)
		csivolume.SetGrowth(s, corev1.PersistentVolumeClaimNodeResizePending)
		csivolume.SetCondition(s, corev1.PersistentVolumeClaimFileSystemResizePending, "Waiting for user to (re-)start a pod to finish file system resize of volume on node.")
	} else {
		csivolume.Grown(s, size)
	}
}
