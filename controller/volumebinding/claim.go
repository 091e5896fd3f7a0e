package volumebinding

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

// noProvisioner is the provisioner of StorageClasses whose volumes are created manually.
const noProvisioner = "kubernetes.io/no-provisioner"

// inTreePrefix begins the names of the provisioners that are, or once were, built into Kubernetes.
const inTreePrefix = "kubernetes.io/"

// csiDriverFor returns the CSI driver that replaces an in-tree provisioner, as in k8s.io/csi-translation-lib, or "" if that has none.
func csiDriverFor(provisioner string) string {
	return map[string]string{
		"kubernetes.io/aws-ebs":         "ebs.csi.aws.com",
		"kubernetes.io/azure-disk":      "disk.csi.azure.com",
		"kubernetes.io/azure-file":      "file.csi.azure.com",
		"kubernetes.io/cinder":          "cinder.csi.openstack.org",
		"kubernetes.io/gce-pd":          "pd.csi.storage.gke.io",
		"kubernetes.io/portworx-volume": "pxd.portworx.com",
		"kubernetes.io/rbd":             "rbd.csi.ceph.com",
		"kubernetes.io/vsphere-volume":  "csi.vsphere.vmware.com",
	}[provisioner]
}

// world is the input of a decision about a claim.
type world struct {
	volumes []*corev1.PersistentVolume
	class   *storagev1.StorageClass // the claim's class; nil if it has none, or the class does not exist
	standby *storagev1.StorageClass // the default class; nil if there is none
	pods    []string                // the unscheduled pods that use the claim
}

// claimStep is the action for a claim.
type claimStep struct {
	bind      *corev1.PersistentVolume          // bind it to this volume, or complete that binding; otherwise:
	phase     corev1.PersistentVolumeClaimPhase // the new phase; empty leaves it unchanged
	missing   string                            // for Lost, the volume that is missing
	class     string                            // assign this class
	provision string                            // ask this provisioner for a volume
	event     *event
}

// event is a Kubernetes event to record.
type event struct{ kind, reason, message string }

func normal(reason, format string, args ...any) *event {
	return &event{corev1.EventTypeNormal, reason, fmt.Sprintf(format, args...)}
}

func warning(reason, format string, args ...any) *event {
	return &event{corev1.EventTypeWarning, reason, fmt.Sprintf(format, args...)}
}

// planClaim decides the action for one claim. It is a pure function.
func planClaim(c *corev1.PersistentVolumeClaim, w *world) claimStep {
	if _, done := c.Annotations[persistent.BindCompleted]; done {
		return planBound(c, w)
	}
	if c.DeletionTimestamp != nil {
		return claimStep{} // it is held by a pod that will no longer start
	}
	if c.Spec.VolumeName != "" {
		return planChosen(c, w)
	}
	waits := w.class != nil && persistent.ClassWaits(w.class)
	find := func() *corev1.PersistentVolume { return persistent.VolumeFor(c, w.volumes, nil) }
	if waits { // the scheduler reserves a volume that the pod's node can reach
		find = func() *corev1.PersistentVolume { return persistent.VolumeReservedFor(c, w.volumes) }
	}
	if v := find(); v != nil {
		return claimStep{bind: v}
	}
	step := claimStep{phase: corev1.ClaimPending}
	_, old := c.Annotations[corev1.BetaStorageClassAnnotation]
	switch name := persistent.ClaimClass(c); {
	case c.Spec.StorageClassName == nil && !old && w.standby != nil:
		step.class = w.standby.Name
	case waits && c.Annotations[persistent.SelectedNode] == "":
		step.event = waiting(w.pods)
	case name == "":
		step.event = normal("FailedBinding", "no persistent volumes available for this claim and no storage class is set")
	case w.class == nil:
		step.event = warning("ProvisioningFailed", "storageclass.storage.k8s.io %q not found", name)
	case w.class.Provisioner == noProvisioner:
		step.event = warning("ProvisioningFailed", "no volume plugin matched name: %s", noProvisioner)
	case strings.HasPrefix(w.class.Provisioner, inTreePrefix):
		step.provision = w.class.Provisioner // an application may run a provisioner under that name
		step.event = inTree(w.class)
	default:
		step.provision = w.class.Provisioner
		step.event = normal("ExternalProvisioning", "Waiting for a volume to be created either by the external provisioner '%s' or manually by the system administrator. "+
			"If volume creation is delayed, please verify that the provisioner is running and correctly registered.", w.class.Provisioner)
	}
	return step
}

func inTree(class *storagev1.StorageClass) *event {
	replacement := "a CSI driver"
	if driver := csiDriverFor(class.Provisioner); driver != "" {
		replacement = "the CSI driver " + driver
	}
	return warning("ProvisioningFailed", "StorageClass %q has the in-tree provisioner %s, which is not supported: "+
		"install %s, and use a StorageClass with that provisioner", class.Name, class.Provisioner, replacement)
}

func waiting(pods []string) *event {
	switch len(pods) {
	case 0:
		return normal("WaitForFirstConsumer", "waiting for first consumer to be created before binding")
	case 1:
		return normal("WaitForPodScheduled", "waiting for pod %s to be scheduled", pods[0])
	}
	return normal("WaitForPodScheduled", "waiting for pods %s to be scheduled", strings.Join(pods, ","))
}

// planChosen handles a claim that names its volume.
func planChosen(c *corev1.PersistentVolumeClaim, w *world) claimStep {
	v := w.volume(c.Spec.VolumeName)
	switch {
	case v == nil:
		return claimStep{phase: corev1.ClaimPending} // the volume may be created later
	case v.Spec.ClaimRef != nil && !persistent.VolumeIsFor(v, c):
		return claimStep{phase: corev1.ClaimPending, event: warning("FailedBinding", "volume %q already bound to a different claim.", v.Name)}
	case v.Spec.ClaimRef == nil:
		if err := persistent.VolumeObjection(v, c); err != nil {
			return claimStep{phase: corev1.ClaimPending, event: warning("VolumeMismatch", "Cannot bind to requested volume %q: %v", v.Name, err)}
		}
	}
	return claimStep{bind: v}
}

// planBound handles a claim that has been bound before.
func planBound(c *corev1.PersistentVolumeClaim, w *world) claimStep {
	lost := func(e *event) claimStep {
		if c.Status.Phase == corev1.ClaimLost {
			return claimStep{}
		}
		return claimStep{phase: corev1.ClaimLost, missing: c.Spec.VolumeName, event: e}
	}
	if c.Spec.VolumeName == "" {
		return lost(warning("ClaimLost", "Bound claim has lost reference to PersistentVolume. Data on the volume is lost!"))
	}
	v := w.volume(c.Spec.VolumeName)
	switch {
	case v == nil:
		return lost(warning("ClaimLost", "Bound claim has lost its PersistentVolume. Data on the volume is lost!"))
	case v.Spec.ClaimRef != nil && !persistent.VolumeIsFor(v, c):
		step := lost(warning("ClaimMisbound", "Two claims are bound to the same volume, this one is bound incorrectly"))
		step.missing = ""
		return step
	}
	return claimStep{bind: v}
}

func (w *world) volume(name string) *corev1.PersistentVolume {
	for _, v := range w.volumes {
		if v.Name == name {
			return v
		}
	}
	return nil
}
