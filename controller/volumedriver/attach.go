package volumedriver

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

// nodeID is external-attacher's annotation on an attachment with the driver's ID for its node. The ID is still needed after the node has
// been deleted.
const nodeID = "csi.alpha.kubernetes.io/node-id"

// attachedHandle is the annotation of an attachment with its volume's handle. The PersistentVolume can be replaced or deleted
// before the volume is detached.
const attachedHandle = "keelson.dev/volume-handle"

// attachedSecret is the annotation of an attachment with its volume's controllerPublishSecretRef, as "namespace/name".
const attachedSecret = "keelson.dev/controller-publish-secret"

// attachFinalizer returns external-attacher's finalizer, which keeps attachments and attached volumes until the driver has detached them.
func (d *driver) attachFinalizer() string {
	return "external-attacher/" + strings.ReplaceAll(d.cfg.Name, "/", "-")
}

// attachmentsOf returns the keys of a node's attachments, since some may be waiting for the driver's node ID.
func (d *driver) attachmentsOf(host *storagev1.CSINode) []controller.Key {
	var keys []controller.Key
	for _, a := range d.attachments.List() {
		if a.Spec.NodeName == host.Name && a.Spec.Attacher == d.cfg.Name && !a.Status.Attached {
			keys = append(keys, controller.KeyOf(a))
		}
	}
	return keys
}

// attach attaches or detaches the volume of a VolumeAttachment.
func (d *driver) attach(ctx context.Context, key controller.Key) (controller.Result, error) {
	a, ok := d.attachments.Get("", key.Name)
	if !ok || a.Spec.Attacher != d.cfg.Name {
		return controller.Result{}, nil
	}
	going := a.DeletionTimestamp != nil
	isDetached := going && !slices.Contains(a.Finalizers, d.attachFinalizer())
	isAttached := !going && a.Status.Attached
	if isDetached || isAttached {
		return controller.Result{}, nil
	}
	var err error
	var metadata map[string]string
	if going {
		err = d.unpublish(ctx, a)
	} else {
		metadata, err = d.publish(ctx, a)
	}
	if ctx.Err() != nil {
		return controller.Result{}, err
	}
	if going && err == nil {
		_, err := d.attachmentClient.Mutate(ctx, "", a.Name, func(now *storagev1.VolumeAttachment) error {
			if now.UID == a.UID {
				now.Finalizers = slices.DeleteFunc(now.Finalizers, func(f string) bool { return f == d.attachFinalizer() })
			}
			return nil
		})
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	_, failed := d.attachmentClient.MutateStatus(ctx, "", a.Name, func(now *storagev1.VolumeAttachment) error {
		if now.UID == a.UID {
			tell(&now.Status, going, metadata, err)
		}
		return nil
	})
	if err == nil {
		err = client.IgnoreNotFound(failed)
	}
	return controller.Result{}, err
}

// tell records the result of an attempt in the status.
func tell(s *storagev1.VolumeAttachmentStatus, going bool, metadata map[string]string, err error) {
	switch {
	case err == nil:
		*s = storagev1.VolumeAttachmentStatus{Attached: true, AttachmentMetadata: metadata}
	case going:
		s.DetachError = volumeError(err)
	default:
		s.AttachError = volumeError(err)
	}
}

// volumeError converts an error for the status, which allows 1024 bytes.
func volumeError(err error) *storagev1.VolumeError {
	message := err.Error()
	if len(message) > 1000 {
		message = strings.ToValidUTF8(message[:1000], "")
	}
	return &storagev1.VolumeError{Time: metav1.Now(), Message: message}
}

func (d *driver) publish(ctx context.Context, a *storagev1.VolumeAttachment) (map[string]string, error) {
	can, err := d.abilities(ctx)
	if err != nil || !can[csi.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME] {
		return nil, err
	}
	v := d.volumeOf(a)
	if v == nil {
		return nil, fmt.Errorf("persistent volume %q of driver %s was not found", persistent.AttachedVolume(a), d.cfg.Name)
	}
	node := a.Annotations[nodeID]
	if node == "" {
		if node = d.idOf(a.Spec.NodeName); node == "" {
			return nil, fmt.Errorf("driver %s is not on node %q: its CSINode does not name it", d.cfg.Name, a.Spec.NodeName)
		}
	}
	secrets, err := d.secret(ctx, v.Spec.CSI.ControllerPublishSecretRef)
	if err != nil {
		return nil, err
	}
	if err := d.hold(ctx, v, a, node); err != nil {
		return nil, err
	}
	ctx, cancel := d.call(ctx)
	defer cancel()
	out, err := d.service.ControllerPublishVolume(ctx, &csi.ControllerPublishVolumeRequest{
		VolumeId: v.Spec.CSI.VolumeHandle, NodeId: node, VolumeContext: v.Spec.CSI.VolumeAttributes, Secrets: secrets,
		Readonly:         v.Spec.CSI.ReadOnly && can[csi.ControllerServiceCapability_RPC_PUBLISH_READONLY], // the specification requires false otherwise
		VolumeCapability: capabilityOf(v, can[csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER]),
	})
	return out.GetPublishContext(), err
}

// volumeOf returns the PersistentVolume of an attachment, or nil if it is missing or was replaced by one with another handle.
func (d *driver) volumeOf(a *storagev1.VolumeAttachment) *corev1.PersistentVolume {
	v, ok := d.volumes.Get("", persistent.AttachedVolume(a))
	if !ok || v.Spec.CSI == nil {
		return nil
	}
	name := persistent.AttachmentName(v.Spec.CSI.Driver, v.Spec.CSI.VolumeHandle, a.Spec.NodeName)
	if generated := strings.HasPrefix(a.Name, "csi-") && len(a.Name) == len(name); generated && a.Name != name {
		return nil
	}
	return v
}

// idOf returns the driver's ID for a node, or "" if the driver is not registered there.
func (d *driver) idOf(node string) string {
	if host, ok := d.hosts.Get("", node); ok {
		for _, on := range host.Spec.Drivers {
			if on.Name == d.cfg.Name {
				return on.NodeID
			}
		}
	}
	return ""
}

// hold preserves everything that is needed to detach a volume, before the volume is attached.
func (d *driver) hold(ctx context.Context, v *corev1.PersistentVolume, a *storagev1.VolumeAttachment, node string) error {
	_, err := d.volumeClient.Mutate(ctx, "", v.Name, func(now *corev1.PersistentVolume) error {
		if now.UID != v.UID {
			return fmt.Errorf("persistent volume %q was replaced by another of its name", v.Name)
		}
		if slices.Contains(now.Finalizers, d.attachFinalizer()) {
			return nil
		}
		if now.DeletionTimestamp != nil {
			return fmt.Errorf("persistent volume %q is marked for deletion", v.Name)
		}
		now.Finalizers = append(now.Finalizers, d.attachFinalizer())
		return nil
	})
	if err != nil {
		return err
	}
	_, err = d.attachmentClient.Mutate(ctx, "", a.Name, func(now *storagev1.VolumeAttachment) error {
		if now.UID != a.UID || now.DeletionTimestamp != nil {
			return fmt.Errorf("node %q does not need the volume any more", a.Spec.NodeName)
		}
		if !slices.Contains(now.Finalizers, d.attachFinalizer()) {
			now.Finalizers = append(now.Finalizers, d.attachFinalizer())
		}
		metav1.SetMetaDataAnnotation(&now.ObjectMeta, nodeID, node)
		metav1.SetMetaDataAnnotation(&now.ObjectMeta, attachedHandle, v.Spec.CSI.VolumeHandle)
		delete(now.Annotations, attachedSecret)
		if ref := v.Spec.CSI.ControllerPublishSecretRef; ref != nil {
			now.Annotations[attachedSecret] = ref.Namespace + "/" + ref.Name
		}
		return nil
	})
	return err
}

// attachedSource returns the handle and the secret reference to detach with. A volume with the same handle may name a newer Secret.
func (d *driver) attachedSource(a *storagev1.VolumeAttachment) corev1.CSIPersistentVolumeSource {
	source := corev1.CSIPersistentVolumeSource{VolumeHandle: a.Annotations[attachedHandle]}
	if namespace, name, ok := strings.Cut(a.Annotations[attachedSecret], "/"); ok {
		source.ControllerPublishSecretRef = &corev1.SecretReference{Namespace: namespace, Name: name}
	}
	if v := d.volumeOf(a); v != nil && (source.VolumeHandle == "" || source.VolumeHandle == v.Spec.CSI.VolumeHandle) {
		source.VolumeHandle = v.Spec.CSI.VolumeHandle
		source.ControllerPublishSecretRef = cmp.Or(v.Spec.CSI.ControllerPublishSecretRef, source.ControllerPublishSecretRef)
	}
	return source
}

func (d *driver) unpublish(ctx context.Context, a *storagev1.VolumeAttachment) error {
	source := d.attachedSource(a)
	if source.VolumeHandle == "" {
		return fmt.Errorf("persistent volume %q of driver %s was not found, so its volume handle is unknown", persistent.AttachedVolume(a),
			d.cfg.Name)
	}
	secrets, err := d.secret(ctx, source.ControllerPublishSecretRef)
	if err != nil {
		return err
	}
	node := a.Annotations[nodeID]
	if node == "" { // an empty ID would mean all nodes
		return fmt.Errorf("driver %s has no node ID for node %q: want the annotation %s", d.cfg.Name, a.Spec.NodeName, nodeID)
	}
	ctx, cancel := d.call(ctx)
	defer cancel()
	_, err = d.service.ControllerUnpublishVolume(ctx, &csi.ControllerUnpublishVolumeRequest{
		VolumeId: source.VolumeHandle, NodeId: node, Secrets: secrets,
	})
	return err
}

// release removes the finalizer of a volume that is not attached anywhere.
func (d *driver) release(ctx context.Context, v *corev1.PersistentVolume) error {
	_, err := d.volumeClient.Mutate(ctx, "", v.Name, func(now *corev1.PersistentVolume) error {
		if now.UID == v.UID {
			now.Finalizers = slices.DeleteFunc(now.Finalizers, func(f string) bool { return f == d.attachFinalizer() })
		}
		return nil
	})
	return client.IgnoreNotFound(err)
}
