package localvolume

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

// Config configures the provisioner.
type Config struct {
	// Remove asks the kubelet on node to delete a volume's directory. It must succeed if the directory does not exist,
	// and it is retried after an error. Required.
	Remove func(ctx context.Context, node *corev1.Node, volume string) error
}

type provisioner struct {
	cfg      Config
	claims   client.Typed[*corev1.PersistentVolumeClaim]
	volumes  client.Typed[*corev1.PersistentVolume]
	known    *controller.Informer[*corev1.PersistentVolumeClaim]
	made     *controller.Informer[*corev1.PersistentVolume]
	classes  *controller.Informer[*storagev1.StorageClass]
	nodes    *controller.Informer[*corev1.Node]
	recorder *controller.Recorder
}

// New registers the provisioner with m. A volume binder, such as controller/volumebinding, must also be running.
func New(m *controller.Manager, cfg Config) error {
	switch {
	case m == nil:
		return errors.New("localvolume: the manager is nil")
	case cfg.Remove == nil:
		return errors.New("localvolume: Config.Remove is required")
	}
	p := &provisioner{
		cfg: cfg, claims: client.For(m.Client(), kind.PersistentVolumeClaim), volumes: client.For(m.Client(), kind.PersistentVolume),
		known: controller.InformerFor(m, kind.PersistentVolumeClaim), made: controller.InformerFor(m, kind.PersistentVolume),
		classes: controller.InformerFor(m, kind.StorageClass), nodes: controller.InformerFor(m, kind.Node), recorder: m.Recorder(persistent.LocalVolumes),
	}
	_, err := controller.New(m, "localvolume-provisioner", controller.ReconcilerFunc(p.provision), controller.Config{Workers: 2}, controller.For(kind.PersistentVolumeClaim))
	if err != nil {
		return err
	}
	_, err = controller.New(m, "localvolume-resizer", controller.ReconcilerFunc(p.grow), controller.Config{}, controller.For(kind.PersistentVolumeClaim))
	if err != nil {
		return err
	}
	_, err = controller.New(m, "localvolume-remover", controller.ReconcilerFunc(p.remove), controller.Config{Workers: 2},
		controller.For(kind.PersistentVolume), controller.Watches(kind.Node, p.on, controller.Where(func(old, now *corev1.Node) bool {
			return now != nil && controller.NodeReady(now) && (old == nil || !controller.NodeReady(old))
		})))
	return err
}

// on returns the volumes of a node that was unreachable, since some may be waiting for deletion.
func (p *provisioner) on(n *corev1.Node) []controller.Key {
	var keys []controller.Key
	for _, v := range p.made.List() {
		if ours(v) && nodeOf(v) == n.Name {
			keys = append(keys, controller.KeyOf(v))
		}
	}
	return keys
}

func ours(v *corev1.PersistentVolume) bool {
	return v.Annotations[persistent.ProvisionedBy] == persistent.LocalVolumes && v.Spec.CSI != nil && v.Spec.CSI.Driver == persistent.LocalVolumes
}

func nodeOf(v *corev1.PersistentVolume) string {
	return v.Spec.CSI.VolumeAttributes[persistent.LocalVolumeNode]
}

// provision creates the volume for a pending claim.
func (p *provisioner) provision(ctx context.Context, key controller.Key) (controller.Result, error) {
	c, ok := p.known.Get(key.Namespace, key.Name)
	isPending := ok && c.DeletionTimestamp == nil && c.Spec.VolumeName == ""
	if !isPending || c.Annotations[persistent.StorageProvisioner] != persistent.LocalVolumes {
		return controller.Result{}, nil
	}
	class, ok := p.classes.Get("", persistent.ClaimClass(c))
	if !ok || class.Provisioner != persistent.LocalVolumes {
		return controller.Result{}, nil // the binder reports the problem
	}
	fail := func(err error) {
		p.recorder.Event(c, corev1.EventTypeWarning, "ProvisioningFailed", "failed to provision volume with StorageClass %q: %v", class.Name, err)
	}
	if err := objection(c, class); err != nil {
		fail(err)
		return controller.Result{}, nil
	}
	name := c.Annotations[persistent.SelectedNode]
	if name == "" {
		fail(errors.New("no node was chosen: the class needs volumeBindingMode WaitForFirstConsumer"))
		return controller.Result{}, nil
	}
	node, ok := p.nodes.Get("", name)
	if !ok { // the scheduler chooses another one
		fail(fmt.Errorf("node %q not found", name))
		_, err := p.claims.Mutate(ctx, c.Namespace, c.Name, func(now *corev1.PersistentVolumeClaim) error {
			if now.Annotations[persistent.SelectedNode] == name {
				delete(now.Annotations, persistent.SelectedNode)
			}
			return nil
		})
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	v, err := p.volumes.Create(ctx, volumeFor(c, class, node))
	if apierrors.IsAlreadyExists(err) {
		return controller.Result{}, nil // created earlier, and about to be bound
	}
	if err != nil {
		fail(err)
		return controller.Result{}, err
	}
	p.recorder.Event(c, corev1.EventTypeNormal, "ProvisioningSucceeded", "Successfully provisioned volume %s", v.Name)
	return controller.Result{}, nil
}

// grow gives a claim the size that it requests, since a directory has no size of its own.
func (p *provisioner) grow(ctx context.Context, key controller.Key) (controller.Result, error) {
	c, ok := p.known.Get(key.Namespace, key.Name)
	if !ok || c.Status.Phase != corev1.ClaimBound || c.Spec.Resources.Requests.Storage().Cmp(*c.Status.Capacity.Storage()) <= 0 {
		return controller.Result{}, nil
	}
	v, ok := p.made.Get("", c.Spec.VolumeName)
	if !ok || !ours(v) || !persistent.VolumeIsFor(v, c) {
		return controller.Result{}, nil
	}
	size := *c.Spec.Resources.Requests.Storage()
	_, err := p.volumes.Mutate(ctx, "", v.Name, func(now *corev1.PersistentVolume) error {
		if now.UID == v.UID && now.Spec.Capacity.Storage().Cmp(size) < 0 {
			now.Spec.Capacity[corev1.ResourceStorage] = size
		}
		return nil
	})
	if err != nil {
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	_, err = p.claims.MutateStatus(ctx, c.Namespace, c.Name, func(now *corev1.PersistentVolumeClaim) error {
		if now.UID == c.UID {
			now.Status.Capacity = corev1.ResourceList{corev1.ResourceStorage: size}
		}
		return nil
	})
	return controller.Result{}, client.IgnoreNotFound(err)
}

// remove deletes a volume that is no longer claimed.
func (p *provisioner) remove(ctx context.Context, key controller.Key) (controller.Result, error) {
	v, ok := p.made.Get("", key.Name)
	if !ok || !ours(v) || !slices.Contains(v.Finalizers, finalizer) {
		return controller.Result{}, nil
	}
	return controller.Result{}, persistent.EndVolume(ctx, p.volumes, p.claims, v, finalizer, func(ctx context.Context) error {
		node, ok := p.nodes.Get("", nodeOf(v))
		if !ok { // the node's return triggers a reconcile
			p.recorder.Event(v, corev1.EventTypeWarning, "VolumeFailedDelete",
				"node %q, which has the data, does not exist: if it will not return, remove the volume's finalizer %s",
				nodeOf(v), finalizer)
			return persistent.ErrVolumeStays
		}
		err := p.cfg.Remove(ctx, node, v.Spec.CSI.VolumeHandle)
		if err != nil {
			p.recorder.Event(v, corev1.EventTypeWarning, "VolumeFailedDelete", "%s", err.Error())
		}
		return err
	})
}
