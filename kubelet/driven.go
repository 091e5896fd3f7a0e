package kubelet

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/kubelet/csi"
)

// driven is a volume that a CSI driver mounts for a pod. It never changes while the pod uses it.
type driven struct {
	volume  csi.Volume
	driver  *storagev1.CSIDriver // the driver's CSIDriver object
	context map[string]string    // of the volume

	stage, publish, expand *corev1.SecretReference

	claim        string                  // the claim's name; empty for an inline volume
	volumeObject string                  // the PersistentVolume's name, if there is a claim
	group        storagev1.FSGroupPolicy // whether the volume's files get the pod's group
}

// republishEvery is how often drivers with requiresRepublish are called again, and how often the claims of expandable volumes are checked.
const republishEvery = time.Minute

// driverObject returns a driver's CSIDriver object, or one with the API's defaults if there is none.
func (v *volumes) driverObject(ctx context.Context, name string) (*storagev1.CSIDriver, error) {
	d, err := client.For(v.client, kind.CSIDriver).Get(ctx, "", name)
	if apierrors.IsNotFound(err) {
		return &storagev1.CSIDriver{ObjectMeta: metav1.ObjectMeta{Name: name}}, nil
	}
	return d, err
}

// claimed returns the volume of a claim.
func (v *volumes) claimed(ctx context.Context, c *corev1.PersistentVolumeClaim, pv *corev1.PersistentVolume, readOnly bool) (*driven, error) {
	driver, err := v.driverObject(ctx, pv.Spec.CSI.Driver)
	if err != nil {
		return nil, err
	}
	return drivenOf(driver, c, pv, readOnly)
}

func drivenOf(driver *storagev1.CSIDriver, c *corev1.PersistentVolumeClaim, pv *corev1.PersistentVolume, readOnly bool) (*driven, error) {
	if err := lives(driver, storagev1.VolumeLifecyclePersistent); err != nil {
		return nil, err
	}
	s := pv.Spec.CSI
	d := &driven{
		driver: driver, claim: c.Name, volumeObject: pv.Name, context: s.VolumeAttributes,
		stage: s.NodeStageSecretRef, publish: s.NodePublishSecretRef, expand: s.NodeExpandSecretRef,
		volume: csi.Volume{
			Driver: s.Driver, Handle: s.VolumeHandle, Name: pv.Name, Attach: driver.Spec.AttachRequired == nil || *driver.Spec.AttachRequired,
			Block:  pv.Spec.VolumeMode != nil && *pv.Spec.VolumeMode == corev1.PersistentVolumeBlock,
			FSType: s.FSType, MountOptions: pv.Spec.MountOptions, ReadOnly: readOnly || s.ReadOnly,
		},
	}
	if len(pv.Spec.AccessModes) > 0 {
		d.volume.AccessMode = pv.Spec.AccessModes[0]
	}
	own := slices.Contains(pv.Spec.AccessModes, corev1.ReadWriteOnce) || slices.Contains(pv.Spec.AccessModes, corev1.ReadWriteOncePod)
	d.group = groupPolicy(driver, s.FSType != "" && own)
	return d, nil
}

// groupPolicy returns File or None. If the driver sets no policy, the fsGroup applies to a volume that has a known file system type and is
// used by one node.
func groupPolicy(driver *storagev1.CSIDriver, local bool) storagev1.FSGroupPolicy {
	if p := driver.Spec.FSGroupPolicy; p != nil && *p != storagev1.ReadWriteOnceWithFSTypeFSGroupPolicy {
		return *p
	}
	if local {
		return storagev1.FileFSGroupPolicy
	}
	return storagev1.NoneFSGroupPolicy
}

func lives(driver *storagev1.CSIDriver, mode storagev1.VolumeLifecycleMode) error {
	modes := driver.Spec.VolumeLifecycleModes
	if len(modes) == 0 {
		modes = []storagev1.VolumeLifecycleMode{storagev1.VolumeLifecyclePersistent}
	}
	if !slices.Contains(modes, mode) {
		return fmt.Errorf("volume mode %q not supported by driver %s: volumeLifecycleModes of its CSIDriver has %q", mode, driver.Name, modes)
	}
	return nil
}

// inline returns a volume that is defined in the pod spec.
func (v *volumes) inline(ctx context.Context, pod *corev1.Pod, vol *corev1.Volume) (*driven, error) {
	driver, err := v.driverObject(ctx, vol.CSI.Driver)
	if err != nil {
		return nil, err
	}
	return inlineOf(driver, pod, vol)
}

func inlineOf(driver *storagev1.CSIDriver, pod *corev1.Pod, vol *corev1.Volume) (*driven, error) {
	if err := lives(driver, storagev1.VolumeLifecycleEphemeral); err != nil {
		return nil, err
	}
	s := vol.CSI
	d := &driven{driver: driver, context: s.VolumeAttributes, volume: csi.Volume{
		Driver: s.Driver, Handle: fmt.Sprintf("csi-%x", sha256.Sum256([]byte(string(pod.UID)+vol.Name))), Name: vol.Name, Ephemeral: true, ReadOnly: optional(s.ReadOnly),
	}}
	if s.FSType != nil {
		d.volume.FSType = *s.FSType
	}
	if s.NodePublishSecretRef != nil {
		d.publish = &corev1.SecretReference{Namespace: pod.Namespace, Name: s.NodePublishSecretRef.Name}
	}
	d.group = groupPolicy(driver, d.volume.FSType != "")
	return d, nil
}

// placeOf returns where a driver mounts a volume for a pod.
func (v *volumes) placeOf(pod *corev1.Pod, d *driven) place {
	target := filepath.Join(v.path, filepath.FromSlash(v.csi.Target(pod.UID, &d.volume)))
	return place{outside: target, readOnly: d.volume.ReadOnly, block: d.volume.Block, driven: d}
}

// writes reports whether any of a pod's volumes needs write access to the driver's volume behind d. They share one mount.
func (v *volumes) writes(ctx context.Context, pod *corev1.Pod, d *driven) bool {
	if !d.volume.ReadOnly || d.volume.Ephemeral {
		return !d.volume.ReadOnly
	}
	return slices.ContainsFunc(pod.Spec.Volumes, func(vol corev1.Volume) bool {
		if vol.Ephemeral == nil && (vol.PersistentVolumeClaim == nil || vol.PersistentVolumeClaim.ReadOnly) {
			return false
		}
		p, err := v.persistent(ctx, pod, &vol) // that volume's own mount reports the error
		return err == nil && p.driven != nil && !p.readOnly &&
			p.driven.volume.Driver == d.volume.Driver && p.driven.volume.Handle == d.volume.Handle
	})
}

// mountDriven asks the driver to mount a volume, and to expand it if it has grown. The kubelet applies the pod's fsGroup unless the driver
// does.
func (v *volumes) mountDriven(ctx context.Context, pod *corev1.Pod, vol *corev1.Volume, p *place, group int) (again time.Time, err error) {
	d := p.driven
	wanted := d.volume
	wanted.ReadOnly = !v.writes(ctx, pod, d)
	// Another of the pod's volumes with the same handle may have been published first, and so have decided the path.
	relocate := func() { *p = v.keep(path.Join(string(pod.UID), vol.Name), v.placeOf(pod, d)) }
	if !v.csi.Mounted(pod.UID, &wanted) {
		if wanted.SELinuxContext, err = v.mountLabel(pod, vol.Name, d); err != nil {
			return again, err
		}
	}
	theirs, err := v.drivers.Can(ctx, wanted.Driver, csi.CanSetGroup)
	if err != nil && v.csi.Mounted(pod.UID, &wanted) {
		relocate()
		return time.Now().Add(republishEvery), nil // the kubelet has restarted and the driver is not back yet: the pod keeps running
	} else if err != nil {
		return again, err
	}
	if theirs && group >= 0 {
		wanted.Group = strconv.Itoa(group)
	}
	republish := optional(d.driver.Spec.RequiresRepublish)
	if err := v.csi.Mount(ctx, pod.UID, &wanted, republish, func(ctx context.Context) (*csi.Details, error) { return v.details(ctx, pod, vol, d) }); err != nil {
		return again, err
	}
	relocate()
	takesGroup := !wanted.Block && !wanted.ReadOnly && d.group == storagev1.FileFSGroupPolicy
	if group >= 0 && wanted.Group == "" && takesGroup {
		if err := v.once(pod, vol, func() error { return v.setGroup(p, pod, group) }); err != nil {
			return again, err
		}
	}
	if republish {
		again = time.Now().Add(republishEvery)
	}
	if d.claim == "" {
		return again, nil
	}
	can, err := v.drivers.Can(ctx, d.volume.Driver, csi.CanExpand)
	if err != nil || !can {
		return again, err
	}
	v.expand(ctx, pod, d.claim, d.volumeObject, func(size int64) (int64, error) {
		secrets, err := v.secret(ctx, d.expand)
		if err != nil {
			return 0, err
		}
		return v.csi.Expand(ctx, pod.UID, &d.volume, size, secrets)
	})
	return time.Now().Add(republishEvery), nil
}

// details returns the arguments for the driver, after waiting for the volume to be attached if necessary.
func (v *volumes) details(ctx context.Context, pod *corev1.Pod, vol *corev1.Volume, d *driven) (*csi.Details, error) {
	out := &csi.Details{VolumeContext: d.context, PodContext: map[string]string{}}
	var err error
	if d.volume.Attach {
		if err := v.used(ctx); err != nil { // before the attachment is checked, so that it cannot be detached afterwards
			return nil, fmt.Errorf("volumesInUse of the node: %w", err)
		}
		if out.PublishContext, err = v.attachment(ctx, d); err != nil {
			return nil, err
		}
	}
	if out.StageSecrets, err = v.secret(ctx, d.stage); err != nil {
		return nil, err
	}
	if out.PublishSecrets, err = v.secret(ctx, d.publish); err != nil {
		return nil, err
	}
	if optional(d.driver.Spec.PodInfoOnMount) {
		out.PodContext = podInfo(pod, d.volume.Ephemeral)
	}
	if len(d.driver.Spec.TokenRequests) == 0 {
		return out, nil
	}
	text, err := v.tokensFor(ctx, pod, vol, d.driver)
	if err != nil {
		return nil, err
	}
	to := out.PodContext
	if optional(d.driver.Spec.ServiceAccountTokenInSecrets) {
		if out.PublishSecrets == nil {
			out.PublishSecrets = map[string]string{}
		}
		to = out.PublishSecrets
	}
	to["csi.storage.k8s.io/serviceAccount.tokens"] = text
	return out, nil
}

// podInfo returns the information about a pod for a driver with podInfoOnMount.
func podInfo(pod *corev1.Pod, ephemeral bool) map[string]string {
	return map[string]string{
		"csi.storage.k8s.io/pod.name": pod.Name, "csi.storage.k8s.io/pod.namespace": pod.Namespace, "csi.storage.k8s.io/pod.uid": string(pod.UID),
		"csi.storage.k8s.io/serviceAccount.name": pod.Spec.ServiceAccountName, "csi.storage.k8s.io/ephemeral": strconv.FormatBool(ephemeral),
	}
}

// tokensFor returns the tokens that a driver requests, as JSON keyed by audience.
func (v *volumes) tokensFor(ctx context.Context, pod *corev1.Pod, vol *corev1.Volume, driver *storagev1.CSIDriver) (string, error) {
	all := map[string]authenticationv1.TokenRequestStatus{}
	for _, r := range driver.Spec.TokenRequests {
		t, err := v.token(ctx, pod, vol.Name+"/csi/"+r.Audience, &corev1.ServiceAccountTokenProjection{Audience: r.Audience, ExpirationSeconds: r.ExpirationSeconds})
		if err != nil {
			return "", err
		}
		all[r.Audience] = authenticationv1.TokenRequestStatus{Token: t.value, ExpirationTimestamp: metav1.NewTime(t.end)}
	}
	text, err := json.Marshal(all)
	return string(text), err
}

// secret returns the data of a Secret for a call to a driver. The reference may be nil.
func (v *volumes) secret(ctx context.Context, ref *corev1.SecretReference) (map[string]string, error) {
	if ref == nil || ref.Name == "" {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	s, err := client.For(v.client, kind.Secret).Get(ctx, ref.Namespace, ref.Name)
	if err != nil {
		return nil, err
	}
	out := make(map[string]string, len(s.Data))
	for k, d := range s.Data {
		out[k] = string(d)
	}
	return out, nil
}

// attachWait is how long a step waits for a volume to be attached before it records an event for the pod.
const attachWait = 2 * time.Minute

// attachment waits until a volume is attached to the node, and returns the driver's attachment metadata. A kubelet may get a
// VolumeAttachment, but not watch it. The Node has to list the volume too: a volume that is about to be detached is first removed from that
// list, unless the kubelet has reported it as in use.
func (v *volumes) attachment(ctx context.Context, d *driven) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, attachWait)
	defer cancel()
	name := persistent.AttachmentName(d.volume.Driver, d.volume.Handle, v.name)
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, 2*time.Second) {
		node, err := client.For(v.client, kind.Node).Get(ctx, "", v.name)
		var a *storagev1.VolumeAttachment
		if err == nil {
			a, err = client.For(v.client, kind.VolumeAttachment).Get(ctx, "", name)
		}
		if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) { // a node is denied access to one that does not exist
			a, err = nil, nil
		}
		if err == nil {
			if err = unattached(a, node, persistent.AttachedName(d.volume.Driver, d.volume.Handle)); err == nil {
				return a.Status.AttachmentMetadata, nil
			}
		}
		if !rungroup.Sleep(ctx, pause) {
			return nil, fmt.Errorf("volume %s is not attached to the node: %w", d.volume.Name, err)
		}
	}
}

// unattached returns why a volume cannot be mounted yet, if there is a reason.
func unattached(a *storagev1.VolumeAttachment, node *corev1.Node, volume corev1.UniqueVolumeName) error {
	switch {
	case a == nil:
		return errors.New("nothing attaches it")
	case a.DeletionTimestamp != nil:
		return errors.New("it is being detached")
	case !a.Status.Attached && a.Status.AttachError != nil:
		return errors.New(a.Status.AttachError.Message)
	case !a.Status.Attached:
		return errors.New("its driver is at it")
	case !slices.ContainsFunc(node.Status.VolumesAttached, func(v corev1.AttachedVolume) bool { return v.Name == volume }):
		return errors.New("volumesAttached of the node does not list it")
	}
	return nil
}
