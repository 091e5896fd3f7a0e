package volumedriver

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

// underWay is the finalizer of a claim whose volume the driver may be creating. However this process exits, the next one learns the
// outcome, and deletes the volume if it is no longer wanted.
const underWay = "keelson.dev/provisioning"

// orderChanged selects the changes that affect a claim's volume. The end of an attempt does not trigger another.
func orderChanged(old, now *corev1.PersistentVolumeClaim) bool {
	return old == nil || now == nil || old.UID != now.UID || old.Spec.VolumeName != now.Spec.VolumeName || (old.DeletionTimestamp == nil) != (now.DeletionTimestamp == nil) ||
		provisionerOf(old) != provisionerOf(now) || old.Annotations[persistent.SelectedNode] != now.Annotations[persistent.SelectedNode]
}

func provisionerOf(c *corev1.PersistentVolumeClaim) string {
	if p := c.Annotations[persistent.StorageProvisioner]; p != "" {
		return p
	}
	return c.Annotations[persistent.BetaStorageProvisioner]
}

func claimOf(v *corev1.PersistentVolume) []controller.Key {
	if ref := v.Spec.ClaimRef; ref != nil {
		return []controller.Key{{Namespace: ref.Namespace, Name: ref.Name}}
	}
	return nil
}

// claimsFor returns the unbound claims that may be waiting for a node's topology.
func (d *driver) claimsFor(host *storagev1.CSINode) []controller.Key {
	var keys []controller.Key
	for _, c := range d.claims.List() {
		selected := c.Annotations[persistent.SelectedNode]
		awaitsProvisioning := c.Spec.VolumeName == "" && provisionerOf(c) == d.cfg.Name
		if awaitsProvisioning && (selected == "" || selected == host.Name) {
			keys = append(keys, controller.KeyOf(c))
		}
	}
	return keys
}

// provision creates the volume for a pending claim.
func (d *driver) provision(ctx context.Context, key controller.Key) (controller.Result, error) {
	c, ok := d.claims.Get(key.Namespace, key.Name)
	if !ok || provisionerOf(c) != d.cfg.Name {
		return controller.Result{}, nil
	}
	begun := slices.Contains(c.Finalizers, underWay)
	if _, made := d.volumes.Get("", nameOf(c)); made || c.Spec.VolumeName == nameOf(c) {
		return controller.Result{}, d.settle(ctx, c, begun, false)
	}
	if !begun && (c.Spec.VolumeName != "" || c.DeletionTimestamp != nil) {
		return controller.Result{}, nil
	}
	o, err := d.orderOf(ctx, c)
	if err == nil && o == nil {
		return controller.Result{}, d.settle(ctx, c, begun, true)
	}
	if err != nil {
		return controller.Result{}, d.failed(c, err)
	}
	if !begun && persistent.ClassWaits(o.class) && c.Annotations[persistent.SelectedNode] == "" {
		return controller.Result{}, nil
	}
	if err := o.objection(d.cfg.Name); err != nil {
		_ = d.failed(c, err) // permanent, since these fields are immutable
		return controller.Result{}, d.settle(ctx, c, begun, false)
	}
	if !begun && o.topology == nil {
		if err := d.checkNoTopology(ctx); err != nil {
			return controller.Result{}, d.failed(c, err)
		}
	}
	ref, err := o.secretFor("provisioner")
	if err != nil {
		return controller.Result{}, d.failed(c, err)
	}
	secrets, err := d.secret(ctx, ref)
	if err != nil {
		return controller.Result{}, d.failed(c, err)
	}
	if !begun {
		if begun, err = d.begin(ctx, c); !begun || err != nil {
			return controller.Result{}, client.IgnoreNotFound(err)
		}
	}
	return controller.Result{}, d.create(ctx, o, secrets)
}

// failed records an event for the error, and returns the error.
func (d *driver) failed(c *corev1.PersistentVolumeClaim, err error) error {
	d.recorder.Event(c, corev1.EventTypeWarning, "ProvisioningFailed", "failed to provision volume with StorageClass %q: %v", persistent.ClaimClass(c), err)
	return err
}

// create makes the driver create a volume, and creates its PersistentVolume.
func (d *driver) create(ctx context.Context, o *order, secrets map[string]string) error {
	c := o.claim
	d.recorder.Event(c, corev1.EventTypeNormal, "Provisioning", `External provisioner is provisioning volume for claim "%s/%s"`, c.Namespace, c.Name)
	request := o.request()
	request.Secrets = secrets
	call, cancel := d.call(ctx)
	out, err := d.service.CreateVolume(call, request)
	cancel()
	if err == nil && out.GetVolume().GetVolumeId() == "" {
		err = status.Error(codes.Internal, "the driver's CreateVolume returned no volume_id")
	}
	if err != nil {
		if ctx.Err() != nil {
			return err
		}
		_ = d.failed(c, err)
		if !isFinal(err) {
			return err
		}
		elsewhere := status.Code(err) == codes.ResourceExhausted && c.Annotations[persistent.SelectedNode] != ""
		if settled := d.settle(ctx, c, true, elsewhere); settled != nil || elsewhere {
			return settled
		}
		return err
	}
	v, err := o.volume(d.cfg.Name, out.Volume)
	if err != nil {
		return d.failed(c, err)
	}
	written, err := d.volumeClient.Create(ctx, v)
	if apierrors.IsAlreadyExists(err) { // from an attempt whose response was lost
		return d.settle(ctx, c, true, false)
	}
	if err != nil {
		return d.failed(c, err)
	}
	if err := d.volumes.WaitWrite(ctx, written); err != nil {
		return err
	}
	d.recorder.Event(c, corev1.EventTypeNormal, "ProvisioningSucceeded", "Successfully provisioned volume %s", v.Name)
	return d.settle(ctx, c, true, false)
}

// begin records that the driver may be creating a claim's volume, provided that the claim still requests the same volume.
func (d *driver) begin(ctx context.Context, c *corev1.PersistentVolumeClaim) (begun bool, err error) {
	_, err = d.claimClient.Mutate(ctx, c.Namespace, c.Name, func(now *corev1.PersistentVolumeClaim) error {
		if begun = !orderChanged(c, now); begun && !slices.Contains(now.Finalizers, underWay) {
			now.Finalizers = append(now.Finalizers, underWay)
		}
		return nil
	})
	return begun, err
}

// settle records that the driver is done with a claim. If elsewhere is true, the scheduler is asked to choose another node.
func (d *driver) settle(ctx context.Context, c *corev1.PersistentVolumeClaim, begun, elsewhere bool) error {
	if !begun && !elsewhere {
		return nil
	}
	_, err := d.claimClient.Mutate(ctx, c.Namespace, c.Name, func(now *corev1.PersistentVolumeClaim) error {
		if now.UID != c.UID {
			return nil
		}
		now.Finalizers = slices.DeleteFunc(now.Finalizers, func(f string) bool { return f == underWay })
		if elsewhere && now.Annotations[persistent.SelectedNode] == c.Annotations[persistent.SelectedNode] {
			delete(now.Annotations, persistent.SelectedNode)
		}
		return nil
	})
	return client.IgnoreNotFound(err)
}

// orderOf returns the provisioning order for a claim. It returns nil without an error if the selected node no longer exists.
func (d *driver) orderOf(ctx context.Context, c *corev1.PersistentVolumeClaim) (*order, error) {
	class, ok := d.classes.Get("", persistent.ClaimClass(c))
	if !ok {
		return nil, fmt.Errorf("storageclass.storage.k8s.io %q not found", persistent.ClaimClass(c))
	}
	if class.Provisioner != d.cfg.Name {
		return nil, fmt.Errorf("its provisioner is %s, but the claim requests %s", class.Provisioner, d.cfg.Name)
	}
	can, err := d.abilities(ctx)
	if err != nil {
		return nil, err
	}
	o := &order{claim: c, class: class, counts: can[csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER]}
	if name := c.Spec.VolumeAttributesClassName; name != nil && *name != "" {
		if o.attributes, ok = d.attributes.Get("", *name); !ok {
			return nil, fmt.Errorf("volumeattributesclass.storage.k8s.io %q not found", *name)
		}
	}
	if o.source, err = d.sourceOf(c, can); err != nil {
		return nil, err
	}
	places := d.places(class)
	var chosen place
	if name := c.Annotations[persistent.SelectedNode]; name != "" {
		node, ok := d.nodes.Get("", name)
		if !ok {
			return nil, nil
		}
		host, _ := d.hosts.Get("", name)
		chosen = placeOf(node, host, d.cfg.Name)
		if chosen == nil && len(places) > 0 && !slices.Contains(c.Finalizers, underWay) { // a begun call must be finished
			return nil, fmt.Errorf("the selected node %s has no topology for driver %s yet: "+
				"want the driver's topology keys in its CSINode and its labels", name, d.cfg.Name)
		}
	}
	o.topology = requirement(c.Name, places, chosen)
	return o, nil
}

// places returns the topology segments that a class allows.
func (d *driver) places(class *storagev1.StorageClass) []place {
	var out []place
	for _, host := range d.hosts.List() {
		if node, ok := d.nodes.Get("", host.Name); ok && persistent.ClassReaches(class, node) {
			if p := placeOf(node, host, d.cfg.Name); p != nil {
				out = append(out, p)
			}
		}
	}
	return out
}

// sourceOf returns the initial content of a claim's volume.
func (d *driver) sourceOf(c *corev1.PersistentVolumeClaim, can map[ability]bool) (*csi.VolumeContentSource, error) {
	from := c.Spec.DataSource
	if from == nil && c.Spec.DataSourceRef == nil {
		return nil, nil
	}
	isClaim := from != nil && from.Kind == "PersistentVolumeClaim" && (from.APIGroup == nil || *from.APIGroup == "")
	if !isClaim {
		return nil, errors.New("its data source is not supported: want a PersistentVolumeClaim in the same namespace")
	}
	if !can[csi.ControllerServiceCapability_RPC_CLONE_VOLUME] {
		return nil, fmt.Errorf("driver %s can't clone volumes", d.cfg.Name)
	}
	source, ok := d.claims.Get(c.Namespace, from.Name)
	if !ok {
		return nil, fmt.Errorf("error getting PVC %s (namespace %q) from api server", from.Name, c.Namespace)
	}
	v, _ := d.volumes.Get("", source.Spec.VolumeName)
	if err := cloneObjection(c, source, v, d.cfg.Name); err != nil {
		return nil, err
	}
	return &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Volume{Volume: &csi.VolumeContentSource_VolumeSource{VolumeId: v.Spec.CSI.VolumeHandle}}}, nil
}

// cloneObjection returns why a claim cannot be cloned from another, or nil if it can.
func cloneObjection(c, source *corev1.PersistentVolumeClaim, v *corev1.PersistentVolume, driver string) error {
	wanted := c.Spec.Resources.Requests[corev1.ResourceStorage]
	switch {
	case source.DeletionTimestamp != nil:
		return fmt.Errorf("the source PVC %s is being deleted", source.Name)
	case source.Status.Phase != corev1.ClaimBound || v == nil:
		return fmt.Errorf("the source PVC %s is %s, and not bound to a volume", source.Name, source.Status.Phase)
	case v.Spec.CSI == nil || v.Spec.CSI.Driver != driver:
		return fmt.Errorf("the source PVC %s has a volume that is not of driver %s", source.Name, driver)
	case !persistent.VolumeIsFor(v, source):
		return fmt.Errorf("the volume %s of the source PVC %s is another claim's", v.Name, source.Name)
	case wanted.Cmp(v.Spec.Capacity[corev1.ResourceStorage]) < 0:
		return fmt.Errorf("the source PVC %s has a volume of %s, but only %s were requested", source.Name, v.Spec.Capacity.Storage(),
			&wanted)
	case !persistent.SameVolumeMode(v, c):
		return fmt.Errorf("the source PVC %s has another volumeMode", source.Name)
	}
	return nil
}

// remove deletes a volume that is no longer claimed.
func (d *driver) remove(ctx context.Context, key controller.Key) (controller.Result, error) {
	v, ok := d.volumes.Get("", key.Name)
	if !ok || v.Spec.CSI == nil || v.Spec.CSI.Driver != d.cfg.Name {
		return controller.Result{}, nil
	}
	attached := len(d.attachments.ByIndex(byVolume, v.Name)) > 0
	if v.DeletionTimestamp != nil && !attached && slices.Contains(v.Finalizers, d.attachFinalizer()) {
		if err := d.release(ctx, v); err != nil {
			return controller.Result{}, err
		}
	}
	if v.Annotations[persistent.ProvisionedBy] != d.cfg.Name ||
		(v.DeletionTimestamp != nil && !slices.Contains(v.Finalizers, volumeFinalizer)) {
		return controller.Result{}, nil
	}
	return controller.Result{}, persistent.EndVolume(ctx, d.volumeClient, d.claimClient, v, volumeFinalizer, func(ctx context.Context) error {
		if attached {
			return persistent.ErrVolumeStays // the attachment's deletion triggers a reconcile
		}
		err := d.deleteVolume(ctx, v)
		if err != nil && ctx.Err() == nil {
			d.recorder.Event(v, corev1.EventTypeWarning, "VolumeFailedDelete", "%v", err)
		}
		return err
	})
}

func (d *driver) deleteVolume(ctx context.Context, v *corev1.PersistentVolume) error {
	secrets, err := d.secret(ctx, &corev1.SecretReference{Namespace: v.Annotations[deletionSecretNamespace], Name: v.Annotations[deletionSecret]})
	if err != nil {
		return err
	}
	ctx, cancel := d.call(ctx)
	defer cancel()
	_, err = d.service.DeleteVolume(ctx, &csi.DeleteVolumeRequest{VolumeId: v.Spec.CSI.VolumeHandle, Secrets: secrets})
	return err
}
