package volumebinding

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

// component is the source of the events.
const component = "persistentvolume-controller"

// repeat is the interval at which the event of a waiting claim is repeated. It is shorter than the lifetime of an event.
const repeat = 30 * time.Minute

// byOther indexes claims by their volume, and volumes by their claim. Those without one are under the empty name.
const byOther = "volumebinding-other"

// byClaim indexes unscheduled pods by the claims that they use.
const byClaim = "volumebinding-claim"

func waitsWith(p *corev1.Pod) []string {
	if p.Spec.NodeName != "" || controller.PodEnded(p) {
		return nil
	}
	var out []string
	for i := range p.Spec.Volumes {
		if name := persistent.ClaimOf(p, &p.Spec.Volumes[i]); name != "" {
			out = append(out, p.Namespace+"/"+name)
		}
	}
	return out
}

type binder struct {
	client   client.Client
	claims   *controller.Informer[*corev1.PersistentVolumeClaim]
	volumes  *controller.Informer[*corev1.PersistentVolume]
	classes  *controller.Informer[*storagev1.StorageClass]
	pods     *controller.Informer[*corev1.Pod]
	recorder *controller.Recorder
}

// New registers the volume binding controllers with m.
func New(m *controller.Manager) error {
	if m == nil {
		return errors.New("volumebinding: the manager is nil")
	}
	b := &binder{
		client: m.Client(), claims: controller.InformerFor(m, kind.PersistentVolumeClaim), volumes: controller.InformerFor(m, kind.PersistentVolume),
		classes: controller.InformerFor(m, kind.StorageClass), pods: controller.InformerFor(m, kind.Pod), recorder: m.Recorder(component),
	}
	resizer := m.Recorder("volume_expand")
	err := errors.Join(b.volumes.AddIndex(byOther, func(v *corev1.PersistentVolume) []string {
		if ref := v.Spec.ClaimRef; ref != nil {
			return []string{ref.Namespace + "/" + ref.Name}
		}
		return []string{""}
	}), b.claims.AddIndex(byOther, func(c *corev1.PersistentVolumeClaim) []string { return []string{c.Spec.VolumeName} }), b.pods.AddIndex(byClaim, waitsWith))
	if err != nil {
		return err
	}
	_, err = controller.New(m, "volume-expand", controller.ReconcilerFunc(func(_ context.Context, key controller.Key) (controller.Result, error) {
		if c, ok := b.claims.Get(key.Namespace, key.Name); ok {
			resizer.Event(c, corev1.EventTypeNormal, "ExternalExpanding", "waiting for an external controller to expand this PVC")
		}
		return controller.Result{}, nil
	}), controller.Config{}, controller.For(kind.PersistentVolumeClaim, controller.Where(func(old, now *corev1.PersistentVolumeClaim) bool {
		return old != nil && now != nil && now.Status.Phase == corev1.ClaimBound && now.Spec.Resources.Requests.Storage().Cmp(*old.Spec.Resources.Requests.Storage()) > 0
	})))
	if err != nil {
		return err
	}
	// One worker: two claims must not choose the same volume.
	_, err = controller.New(m, "persistentvolumeclaim-binder", controller.ReconcilerFunc(b.claim), controller.Config{},
		controller.For(kind.PersistentVolumeClaim), controller.Watches(kind.PersistentVolume, b.interested), controller.Watches(kind.StorageClass, b.ofClass))
	if err != nil {
		return err
	}
	_, err = controller.New(m, "persistentvolume-binder", controller.ReconcilerFunc(b.volume), controller.Config{},
		controller.For(kind.PersistentVolume), controller.Watches(kind.PersistentVolumeClaim, func(c *corev1.PersistentVolumeClaim) []controller.Key {
			var keys []controller.Key // of the objects that refer to it, regardless of its own reference
			for _, v := range b.volumes.ByIndex(byOther, c.Namespace+"/"+c.Name) {
				keys = append(keys, controller.KeyOf(v))
			}
			return keys
		}))
	return err
}

// interested returns the keys of the claims that a change of a volume may affect.
func (b *binder) interested(v *corev1.PersistentVolume) []controller.Key {
	if ref := v.Spec.ClaimRef; ref != nil {
		return []controller.Key{{Namespace: ref.Namespace, Name: ref.Name}}
	}
	keys := b.unbound(func(c *corev1.PersistentVolumeClaim) bool {
		return v.Status.Phase == corev1.VolumeAvailable && persistent.VolumeObjection(v, c) == nil
	})
	for _, c := range b.claims.ByIndex(byOther, v.Name) {
		keys = append(keys, controller.KeyOf(c))
	}
	return keys
}

// ofClass returns the keys of the claims that wait for a class.
func (b *binder) ofClass(class *storagev1.StorageClass) []controller.Key {
	return b.unbound(func(c *corev1.PersistentVolumeClaim) bool {
		return c.Spec.StorageClassName == nil || persistent.ClaimClass(c) == class.Name
	})
}

func (b *binder) unbound(which func(*corev1.PersistentVolumeClaim) bool) []controller.Key {
	var keys []controller.Key
	for _, c := range b.claims.ByIndex(byOther, "") {
		if which(c) {
			keys = append(keys, controller.KeyOf(c))
		}
	}
	return keys
}

func (b *binder) claim(ctx context.Context, key controller.Key) (controller.Result, error) {
	c, ok := b.claims.Get(key.Namespace, key.Name)
	if !ok {
		return controller.Result{}, nil
	}
	step := planClaim(c, b.world(c))
	if step.bind != nil {
		return controller.Result{}, b.bind(ctx, step.bind, c)
	}
	if step.missing != "" { // a remote cache may be stale, and this cannot be undone
		if _, err := client.For(b.client, kind.PersistentVolume).Get(ctx, "", step.missing); !apierrors.IsNotFound(err) {
			return controller.Result{}, errors.Join(err, fmt.Errorf("volume %s exists, but is not in the cache yet", step.missing))
		}
	}
	if err := b.annotate(ctx, c, &step); err != nil {
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	if step.phase != "" && step.phase != c.Status.Phase {
		if err := b.setClaim(ctx, c, corev1.PersistentVolumeClaimStatus{Phase: step.phase}); err != nil {
			return controller.Result{}, client.IgnoreNotFound(err)
		}
	}
	if step.event == nil {
		return controller.Result{}, nil
	}
	b.recorder.Event(c, step.event.kind, step.event.reason, "%s", step.event.message)
	if step.phase != corev1.ClaimPending {
		return controller.Result{}, nil
	}
	return controller.Result{RequeueAfter: repeat, Message: step.event.message}, nil
}

// world gathers the input of the decision about a claim.
func (b *binder) world(c *corev1.PersistentVolumeClaim) *world {
	w := &world{}
	if name := c.Spec.VolumeName; name != "" {
		if v, ok := b.volumes.Get("", name); ok {
			w.volumes = []*corev1.PersistentVolume{v}
		}
		return w
	}
	w.volumes = append(b.volumes.ByIndex(byOther, c.Namespace+"/"+c.Name), b.volumes.ByIndex(byOther, "")...)
	if class, ok := b.classes.Get("", persistent.ClaimClass(c)); ok {
		w.class = class
	}
	if c.Spec.StorageClassName == nil {
		w.standby = newestDefault(b.classes.List())
	}
	for _, p := range b.pods.ByIndex(byClaim, c.Namespace+"/"+c.Name) {
		w.pods = append(w.pods, p.Name)
	}
	return w
}

// newestDefault returns the class that the API server assigns to new claims without one.
func newestDefault(classes []*storagev1.StorageClass) *storagev1.StorageClass {
	var best *storagev1.StorageClass
	for _, class := range classes {
		if class.Annotations[persistent.DefaultStorageClass] == "true" && (best == nil || cmp.Or(best.CreationTimestamp.Compare(class.CreationTimestamp.Time), cmp.Compare(class.Name, best.Name)) < 0) {
			best = class
		}
	}
	return best
}

// errReplaced aborts a write because the name now belongs to another object.
var errReplaced = errors.New("replaced by another of its name")

// annotate sets a claim's class, or the name of its provisioner.
func (b *binder) annotate(ctx context.Context, c *corev1.PersistentVolumeClaim, step *claimStep) error {
	if step.class == "" && (step.provision == "" || c.Annotations[persistent.StorageProvisioner] == step.provision) {
		return nil
	}
	_, err := client.For(b.client, kind.PersistentVolumeClaim).Mutate(ctx, c.Namespace, c.Name, func(now *corev1.PersistentVolumeClaim) error {
		if now.UID != c.UID {
			return errReplaced
		}
		if step.class != "" && now.Spec.StorageClassName == nil {
			now.Spec.StorageClassName = &step.class
		}
		if step.provision != "" {
			metav1.SetMetaDataAnnotation(&now.ObjectMeta, persistent.StorageProvisioner, step.provision)
			metav1.SetMetaDataAnnotation(&now.ObjectMeta, persistent.BetaStorageProvisioner, step.provision)
		}
		return nil
	})
	return err
}

func (b *binder) setClaim(ctx context.Context, c *corev1.PersistentVolumeClaim, status corev1.PersistentVolumeClaimStatus) error {
	_, err := client.For(b.client, kind.PersistentVolumeClaim).MutateStatus(ctx, c.Namespace, c.Name, func(now *corev1.PersistentVolumeClaim) error {
		if now.UID != c.UID {
			return errReplaced
		}
		now.Status.Phase, now.Status.AccessModes, now.Status.Capacity = status.Phase, status.AccessModes, status.Capacity
		now.Status.CurrentVolumeAttributesClassName = status.CurrentVolumeAttributesClassName
		return nil
	})
	return err
}

// bind performs the remaining writes of a binding.
func (b *binder) bind(ctx context.Context, v *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) error {
	volumes := client.For(b.client, kind.PersistentVolume)
	if ref := v.Spec.ClaimRef; ref == nil || ref.UID != c.UID {
		_, err := volumes.Mutate(ctx, "", v.Name, func(now *corev1.PersistentVolume) error {
			if now.UID != v.UID {
				return errReplaced
			}
			return persistent.ReserveVolume(now, c)
		})
		if err != nil {
			return fmt.Errorf("bind volume %s: %w", v.Name, err)
		}
	}
	if v.Status.Phase != corev1.VolumeBound {
		if err := b.setVolume(ctx, v, corev1.VolumeBound, ""); err != nil {
			return fmt.Errorf("bind volume %s: %w", v.Name, err)
		}
	}
	if _, done := c.Annotations[persistent.BindCompleted]; !done || c.Spec.VolumeName != v.Name {
		_, err := client.For(b.client, kind.PersistentVolumeClaim).Mutate(ctx, c.Namespace, c.Name, func(now *corev1.PersistentVolumeClaim) error {
			if now.UID != c.UID {
				return errReplaced
			}
			if now.Spec.VolumeName == "" {
				now.Spec.VolumeName = v.Name
				metav1.SetMetaDataAnnotation(&now.ObjectMeta, persistent.BoundByController, "yes")
			}
			if now.Spec.VolumeName != v.Name {
				return fmt.Errorf("it names volume %s by now", now.Spec.VolumeName)
			}
			metav1.SetMetaDataAnnotation(&now.ObjectMeta, persistent.BindCompleted, "yes")
			return nil
		})
		if err != nil {
			return client.IgnoreNotFound(err) // its deletion triggers a reconcile of the volume
		}
	}
	if c.Status.Phase == corev1.ClaimBound {
		return nil // from now on, the resizer maintains its capacity
	}
	return client.IgnoreNotFound(b.setClaim(ctx, c, corev1.PersistentVolumeClaimStatus{
		Phase: corev1.ClaimBound, AccessModes: v.Spec.AccessModes, Capacity: v.Spec.Capacity, CurrentVolumeAttributesClassName: v.Spec.VolumeAttributesClassName,
	}))
}

func (b *binder) setVolume(ctx context.Context, v *corev1.PersistentVolume, phase corev1.PersistentVolumePhase, message string) error {
	_, err := client.For(b.client, kind.PersistentVolume).MutateStatus(ctx, "", v.Name, func(now *corev1.PersistentVolume) error {
		if now.UID != v.UID {
			return errReplaced
		}
		if phase == corev1.VolumeBound && now.Status.Phase != phase && now.DeletionTimestamp != nil {
			return fmt.Errorf("volume %s is being deleted", v.Name)
		}
		now.Status.Phase, now.Status.Message = phase, message
		return nil
	})
	return err
}

func (b *binder) volume(ctx context.Context, key controller.Key) (controller.Result, error) {
	v, ok := b.volumes.Get("", key.Name)
	if !ok {
		return controller.Result{}, nil
	}
	var claim *corev1.PersistentVolumeClaim
	if ref := v.Spec.ClaimRef; ref != nil {
		claim, _ = b.claims.Get(ref.Namespace, ref.Name)
	}
	step := planVolume(v, claim)
	if step.orphaned && v.Status.Phase != corev1.VolumeReleased { // a remote cache may be stale, and this can destroy data
		ref := v.Spec.ClaimRef
		now, err := client.For(b.client, kind.PersistentVolumeClaim).Get(ctx, ref.Namespace, ref.Name)
		switch {
		case apierrors.IsNotFound(err), err == nil && now.UID != ref.UID:
		case err == nil:
			return controller.Result{}, fmt.Errorf("claim %s/%s exists, but is not in the cache yet", ref.Namespace, ref.Name)
		default:
			return controller.Result{}, err
		}
	}
	if step.unbind {
		if err := b.unbind(ctx, v); err != nil {
			return controller.Result{}, client.IgnoreNotFound(err)
		}
	}
	if step.phase != "" && step.phase != v.Status.Phase {
		if err := b.setVolume(ctx, v, step.phase, step.message); err != nil {
			return controller.Result{}, client.IgnoreNotFound(err)
		}
	}
	if e := step.event; e != nil {
		b.recorder.Event(v, e.kind, e.reason, "%s", e.message)
	}
	if e := step.mismatch; e != nil {
		b.recorder.Event(claim, e.kind, e.reason, "%s", e.message)
	}
	return controller.Result{}, nil
}

// unbind frees a volume. A volume that a user has reserved stays reserved.
func (b *binder) unbind(ctx context.Context, v *corev1.PersistentVolume) error {
	_, err := client.For(b.client, kind.PersistentVolume).Mutate(ctx, "", v.Name, func(now *corev1.PersistentVolume) error {
		if now.UID != v.UID || now.Spec.ClaimRef == nil || now.Spec.ClaimRef.UID != v.Spec.ClaimRef.UID {
			return nil // the change triggers another reconcile
		}
		if _, ours := now.Annotations[persistent.BoundByController]; ours {
			delete(now.Annotations, persistent.BoundByController)
			now.Spec.ClaimRef = nil
		} else {
			now.Spec.ClaimRef.UID = ""
		}
		return nil
	})
	return err
}
