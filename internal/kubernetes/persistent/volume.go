package persistent

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/internal/kubernetes/nodeselector"
)

// Annotations that the volume binder, the scheduler and provisioners set on PersistentVolumes (PVs) and
// PersistentVolumeClaims (PVCs). They are the same as in Kubernetes, so existing provisioners work unchanged.
const (
	BindCompleted      = "pv.kubernetes.io/bind-completed"          // PVC: has been bound, and is never rebound
	BoundByController  = "pv.kubernetes.io/bound-by-controller"     // PV or PVC: the binding was chosen automatically
	ProvisionedBy      = "pv.kubernetes.io/provisioned-by"          // PV: provisioner that created and deletes it
	StorageProvisioner = "volume.kubernetes.io/storage-provisioner" // PVC: provisioner that should create its PV
	SelectedNode       = "volume.kubernetes.io/selected-node"       // PVC: node chosen for its first pod

	BetaStorageProvisioner = "volume.beta.kubernetes.io/storage-provisioner" // used by older provisioners
)

// DefaultStorageClass is the annotation that, with the value "true", marks the StorageClass used for claims that
// specify none.
const DefaultStorageClass = "storageclass.kubernetes.io/is-default-class"

// LocalVolumes is the provisioner name and CSI driver name of volumes backed by a directory that the kubelet manages.
// See package controller/localvolume.
const LocalVolumes = "local.keelson.dev"

// LocalVolumeNode is the volume attribute that names the node holding a local volume's directory.
const LocalVolumeNode = "node"

// ClaimOf returns the name of the PersistentVolumeClaim that a pod's volume uses, including the generated name for a
// generic ephemeral volume. It returns "" if the volume does not use a claim.
func ClaimOf(pod *corev1.Pod, v *corev1.Volume) string {
	switch {
	case v.PersistentVolumeClaim != nil:
		return v.PersistentVolumeClaim.ClaimName
	case v.Ephemeral != nil:
		return pod.Name + "-" + v.Name
	}
	return ""
}

// ClaimIsFor returns an error if c cannot be used for the pod's volume v. The claim of a generic ephemeral volume must
// be controlled by the pod.
func ClaimIsFor(pod *corev1.Pod, v *corev1.Volume, c *corev1.PersistentVolumeClaim) error {
	if v.Ephemeral != nil && !metav1.IsControlledBy(c, pod) {
		return fmt.Errorf("PVC %s/%s was not created for pod %s/%s (pod is not owner)", c.Namespace, c.Name, pod.Namespace, pod.Name)
	}
	return nil
}

// ClaimClass returns the name of a claim's StorageClass. The legacy beta annotation takes precedence over
// spec.storageClassName.
func ClaimClass(c *corev1.PersistentVolumeClaim) string {
	if old, ok := c.Annotations[corev1.BetaStorageClassAnnotation]; ok || c.Spec.StorageClassName == nil {
		return old
	}
	return *c.Spec.StorageClassName
}

func volumeClass(v *corev1.PersistentVolume) string {
	if old, ok := v.Annotations[corev1.BetaStorageClassAnnotation]; ok {
		return old
	}
	return v.Spec.StorageClassName
}

// VolumeIsFor reports whether v is reserved for or bound to the claim c.
func VolumeIsFor(v *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) bool {
	ref := v.Spec.ClaimRef
	return ref != nil && ref.Namespace == c.Namespace && ref.Name == c.Name && (ref.UID == "" || ref.UID == c.UID)
}

// ReserveVolume modifies v in place so that its claimRef refers to c. Once the caller has written v, the volume binder
// completes the binding. ReserveVolume returns an error if v belongs to another claim, or if it is being deleted and is
// not already bound to c.
func ReserveVolume(v *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) error {
	if v.DeletionTimestamp != nil && (v.Spec.ClaimRef == nil || v.Spec.ClaimRef.UID != c.UID) {
		return fmt.Errorf("persistent volume %q is being deleted", v.Name)
	}
	if v.Spec.ClaimRef == nil {
		metav1.SetMetaDataAnnotation(&v.ObjectMeta, BoundByController, "yes")
	} else if !VolumeIsFor(v, c) {
		return fmt.Errorf("persistent volume %q is another claim's by now", v.Name)
	}
	v.Spec.ClaimRef = &corev1.ObjectReference{
		APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: c.Namespace, Name: c.Name, UID: c.UID, ResourceVersion: c.ResourceVersion,
	}
	return nil
}

// VolumeReaches reports whether the node affinity of v allows it to be used on node.
func VolumeReaches(v *corev1.PersistentVolume, node *corev1.Node) bool {
	a := v.Spec.NodeAffinity
	return a == nil || a.Required == nil || slices.ContainsFunc(a.Required.NodeSelectorTerms, func(t corev1.NodeSelectorTerm) bool { return nodeselector.Matches(&t, node) })
}

// ClassWaits reports whether the class has the volume binding mode WaitForFirstConsumer, which delays binding until a
// node has been chosen for the first pod that uses the claim.
func ClassWaits(class *storagev1.StorageClass) bool {
	return class.VolumeBindingMode != nil && *class.VolumeBindingMode == storagev1.VolumeBindingWaitForFirstConsumer
}

// ClassReaches reports whether node matches the allowedTopologies of the class.
func ClassReaches(class *storagev1.StorageClass, node *corev1.Node) bool {
	return len(class.AllowedTopologies) == 0 || slices.ContainsFunc(class.AllowedTopologies, func(t corev1.TopologySelectorTerm) bool {
		return len(t.MatchLabelExpressions) > 0 && !slices.ContainsFunc(t.MatchLabelExpressions, func(r corev1.TopologySelectorLabelRequirement) bool {
			return !slices.Contains(r.Values, node.Labels[r.Key])
		})
	})
}

// VolumeObjection returns an error, worded as in Kubernetes, if the unbound volume v does not satisfy the claim c. It
// does not check the claim's label selector, which does not apply when a claim names its volume.
func VolumeObjection(v *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) error {
	switch asked := c.Spec.Resources.Requests[corev1.ResourceStorage]; {
	case v.DeletionTimestamp != nil:
		return fmt.Errorf("the volume is marked for deletion %q", v.Name)
	case v.Spec.Capacity.Storage().Cmp(asked) < 0:
		return errors.New("requested PV is too small")
	case volumeClass(v) != ClaimClass(c):
		return errors.New("storageClassName does not match")
	case deref(v.Spec.VolumeAttributesClassName) != deref(c.Spec.VolumeAttributesClassName):
		return errors.New("volumeAttributesClassName does not match")
	case !SameVolumeMode(v, c):
		return errors.New("incompatible volumeMode")
	case slices.ContainsFunc(c.Spec.AccessModes, func(m corev1.PersistentVolumeAccessMode) bool { return !slices.Contains(v.Spec.AccessModes, m) }):
		return errors.New("incompatible accessMode")
	}
	return nil
}

// SameVolumeMode reports whether v and c have the same volume mode, Filesystem or Block.
func SameVolumeMode(v *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) bool {
	return cmp.Or(deref(v.Spec.VolumeMode), corev1.PersistentVolumeFilesystem) == cmp.Or(deref(c.Spec.VolumeMode), corev1.PersistentVolumeFilesystem)
}

func deref[T any](p *T) T {
	var v T
	if p != nil {
		v = *p
	}
	return v
}

// VolumeFor chooses a volume for a claim that does not name one, or returns nil if none matches. A volume reserved for
// the claim takes precedence. Otherwise VolumeFor picks, among the available volumes that satisfy the claim, the one
// with the fewest access modes, breaking ties by smallest capacity and then by name. If node is not nil, it returns
// only a volume that is accessible from that node.
func VolumeFor(c *corev1.PersistentVolumeClaim, volumes []*corev1.PersistentVolume, node *corev1.Node) *corev1.PersistentVolume {
	if v := VolumeReservedFor(c, volumes); v != nil {
		if node != nil && !VolumeReaches(v, node) {
			return nil
		}
		return v
	}
	selector := labels.Everything()
	if c.Spec.Selector != nil {
		var err error
		if selector, err = metav1.LabelSelectorAsSelector(c.Spec.Selector); err != nil {
			return nil // the server rejects invalid selectors
		}
	}
	var best *corev1.PersistentVolume
	for _, v := range volumes {
		suitable := v.Spec.ClaimRef == nil && v.Status.Phase == corev1.VolumeAvailable && VolumeObjection(v, c) == nil &&
			selector.Matches(labels.Set(v.Labels)) && (node == nil || VolumeReaches(v, node))
		if suitable && (best == nil || fitsBetter(v, best)) {
			best = v
		}
	}
	return best
}

func fitsBetter(a, b *corev1.PersistentVolume) bool {
	return cmp.Or(len(a.Spec.AccessModes)-len(b.Spec.AccessModes), a.Spec.Capacity.Storage().Cmp(*b.Spec.Capacity.Storage()), cmp.Compare(a.Name, b.Name)) < 0
}

// VolumeReservedFor returns the volume whose claimRef refers to c because it was pre-bound to or provisioned for the
// claim, or nil if there is none. It skips volumes that are being deleted, are too small or have a different volume
// mode.
func VolumeReservedFor(c *corev1.PersistentVolumeClaim, volumes []*corev1.PersistentVolume) *corev1.PersistentVolume {
	for _, v := range volumes {
		reserved := VolumeIsFor(v, c) && v.DeletionTimestamp == nil
		if reserved && SameVolumeMode(v, c) && v.Spec.Capacity.Storage().Cmp(*c.Spec.Resources.Requests.Storage()) >= 0 {
			return v
		}
	}
	return nil
}

// The finalizers that keep a claim, a volume and a VolumeAttributesClass as long as they are used.
const (
	ClaimFinalizer           = "kubernetes.io/pvc-protection"
	VolumeFinalizer          = "kubernetes.io/pv-protection"
	AttributesClassFinalizer = "kubernetes.io/vac-protection"
)
