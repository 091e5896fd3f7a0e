package builtin

import (
	"path"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func persistentVolumes() behaviour[*corev1.PersistentVolume] {
	return behaviour[*corev1.PersistentVolume]{
		defaults: defaultPersistentVolume,
		prepare: func(v, old *corev1.PersistentVolume) {
			if old == nil {
				at := metav1.Now().Rfc3339Copy()
				v.Status = corev1.PersistentVolumeStatus{Phase: corev1.VolumePending, LastPhaseTransitionTime: &at}
			}
		},
		prepareStatus: preparePersistentVolumeStatus,
		warnings:      persistentVolumeWarnings,
		validate:      validatePersistentVolume,
		status:        true,
		generation:    kind.GenerationNever,
		columns: []kind.Column{
			nameColumn(),
			text("Capacity", "Size of the volume", func(v *corev1.PersistentVolume) string { return storageSize(v.Spec.Capacity) }),
			text("Access Modes", "How it may be mounted", func(v *corev1.PersistentVolume) string { return accessModes(v.Spec.AccessModes) }),
			text("Reclaim Policy", "What happens to it when its claim is gone", func(v *corev1.PersistentVolume) string {
				return string(v.Spec.PersistentVolumeReclaimPolicy)
			}),
			text("Status", "Whether it is bound to a claim", func(v *corev1.PersistentVolume) string {
				return phaseOf(v, string(v.Status.Phase))
			}),
			text("Claim", "The claim that it is bound to", func(v *corev1.PersistentVolume) string {
				if v.Spec.ClaimRef == nil {
					return ""
				}
				return v.Spec.ClaimRef.Namespace + "/" + v.Spec.ClaimRef.Name
			}),
			text("StorageClass", "Class of the volume", func(v *corev1.PersistentVolume) string { return storageClassOf(v, v.Spec.StorageClassName) }),
			text("VolumeAttributesClass", "Class of its changeable attributes", func(v *corev1.PersistentVolume) string {
				return textOr(v.Spec.VolumeAttributesClassName, unset)
			}),
			text("Reason", "Why it is in its state", func(v *corev1.PersistentVolume) string { return v.Status.Reason }),
			ageColumn(),
			wide("VolumeMode", "File system or block device", func(v *corev1.PersistentVolume, _ time.Time) any { return textOr(v.Spec.VolumeMode, unset) }),
		},
	}
}

func defaultPersistentVolume(v *corev1.PersistentVolume) {
	s := &v.Spec
	set(&v.Status.Phase, corev1.VolumePending)
	set(&s.PersistentVolumeReclaimPolicy, corev1.PersistentVolumeReclaimRetain)
	setPtr(&s.VolumeMode, corev1.PersistentVolumeFilesystem)
	thousandths(s.Capacity)
	defaultPersistentSource(&s.PersistentVolumeSource)
}

func defaultPersistentSource(s *corev1.PersistentVolumeSource) {
	if s.HostPath != nil {
		setPtr(&s.HostPath.Type, corev1.HostPathUnset)
	}
	if s.RBD != nil {
		defaultRBD(&s.RBD.RBDPool, &s.RBD.RadosUser, &s.RBD.Keyring)
	}
	if s.ISCSI != nil {
		set(&s.ISCSI.ISCSIInterface, "default")
	}
	defaultAzureDisk(s.AzureDisk)
	if s.ScaleIO != nil {
		defaultScaleIO(&s.ScaleIO.StorageMode, &s.ScaleIO.FSType)
	}
}

// preparePersistentVolumeStatus notes when the phase changed, unless the writer says when.
func preparePersistentVolumeStatus(v, old *corev1.PersistentVolume) {
	now, before := &v.Status, &old.Status
	switch {
	case now.Phase == before.Phase && now.LastPhaseTransitionTime == nil:
		now.LastPhaseTransitionTime = before.LastPhaseTransitionTime.DeepCopy()
	case now.Phase != before.Phase && (now.LastPhaseTransitionTime == nil || now.LastPhaseTransitionTime.Equal(before.LastPhaseTransitionTime)):
		at := metav1.Now().Rfc3339Copy()
		now.LastPhaseTransitionTime = &at
	}
}

func validatePersistentVolume(v, old *corev1.PersistentVolume) field.ErrorList {
	errs := validatePersistentSpec(v, field.NewPath("spec"))
	if _, ok := v.Annotations[mountOptions]; ok && !mountsWithOptions(&v.Spec.PersistentVolumeSource) {
		errs = append(errs, field.Forbidden(field.NewPath("metadata", "annotations", mountOptions), "may not specify mount options for this volume type"))
	}
	if old != nil {
		errs = append(errs, validatePersistentVolumeUpdate(v, old)...)
	}
	return errs
}

// mountOptions held what the field of this name does now.
const mountOptions = "volume.beta.kubernetes.io/mount-options"

func mountsWithOptions(s *corev1.PersistentVolumeSource) bool {
	return s.GCEPersistentDisk != nil || s.AWSElasticBlockStore != nil || s.Glusterfs != nil || s.NFS != nil || s.RBD != nil || s.Quobyte != nil || s.ISCSI != nil ||
		s.Cinder != nil || s.CephFS != nil || s.AzureFile != nil || s.VsphereVolume != nil || s.AzureDisk != nil || s.PhotonPersistentDisk != nil
}

func validatePersistentSpec(v *corev1.PersistentVolume, at *field.Path) field.ErrorList {
	s := &v.Spec
	var errs field.ErrorList
	if len(s.AccessModes) == 0 {
		errs = append(errs, field.Required(at.Child("accessModes"), ""))
	}
	errs = append(errs, validateAccessModes(s.AccessModes, at.Child("accessModes"))...)
	capacity := at.Child("capacity")
	if len(s.Capacity) == 0 {
		errs = append(errs, field.Required(capacity, ""))
	}
	if _, ok := s.Capacity[corev1.ResourceStorage]; !ok || len(s.Capacity) > 1 {
		errs = append(errs, field.NotSupported(capacity, s.Capacity, []corev1.ResourceName{corev1.ResourceStorage}))
	}
	for name, q := range sorted(s.Capacity) {
		errs = append(errs, validQuantity(q, capacity.Key(string(name)))...)
		errs = append(errs, positiveQuantity(q, capacity.Key(string(name)))...)
	}
	if s.PersistentVolumeReclaimPolicy != "" {
		errs = append(errs, supported(s.PersistentVolumeReclaimPolicy, at.Child("persistentVolumeReclaimPolicy"),
			corev1.PersistentVolumeReclaimDelete, corev1.PersistentVolumeReclaimRecycle, corev1.PersistentVolumeReclaimRetain)...)
	}
	if n := s.NodeAffinity; n != nil && n.Required == nil {
		errs = append(errs, field.Required(at.Child("nodeAffinity", "required"), "must specify required node constraints"))
	} else if n != nil {
		errs = append(errs, validateNodeSelector(n.Required, at.Child("nodeAffinity", "required"))...)
	}
	errs = append(errs, validatePersistentSource(v, at)...)
	errs = append(errs, mayName(s.StorageClassName, at.Child("storageClassName"), dnsSubdomain)...)
	errs = append(errs, validateVolumeMode(s.VolumeMode, at.Child("volumeMode"))...)
	if class := s.VolumeAttributesClassName; class != nil {
		if *class == "" {
			errs = append(errs, field.Required(at.Child("volumeAttributesClassName"), "an empty string is disallowed"))
		}
		errs = append(errs, mayName(*class, at.Child("volumeAttributesClassName"), dnsSubdomain)...)
		if s.CSI == nil {
			errs = append(errs, field.Required(at.Child("csi"), "has to be specified when using volumeAttributesClassName"))
		}
	}
	return errs
}

func validatePersistentVolumeUpdate(v, old *corev1.PersistentVolume) field.ErrorList {
	var errs field.ErrorList
	now, before := v.Spec.PersistentVolumeSource, old.Spec.PersistentVolumeSource
	if b := before.CSI; b != nil && b.ControllerExpandSecretRef == nil && now.CSI != nil && now.CSI.ControllerExpandSecretRef != nil {
		now = *now.DeepCopy() // which may be added to a volume that was made without
		now.CSI.ControllerExpandSecretRef = nil
	}
	if !same(now, before) {
		errs = append(errs, field.Forbidden(field.NewPath("spec", "persistentvolumesource"), "spec.persistentvolumesource is immutable after creation\n"+gonames.Diff(before, now)))
	}
	errs = append(errs, immutable(v.Spec.VolumeMode, old.Spec.VolumeMode, field.NewPath("volumeMode"))...)
	if old.Spec.NodeAffinity != nil && !same(v.Spec.NodeAffinity, withStableLabels(old.Spec.NodeAffinity, v.Spec.NodeAffinity)) {
		errs = append(errs, field.Invalid(field.NewPath("nodeAffinity"), gonames.Of(v.Spec.NodeAffinity), apivalidation.FieldImmutableErrorMsg+", except for updating from beta label to GA"))
	}
	if old.Spec.VolumeAttributesClassName != nil && v.Spec.VolumeAttributesClassName == nil {
		errs = append(errs, field.Forbidden(field.NewPath("spec", "volumeAttributesClassName"), "update from non-nil value to nil is forbidden"))
	}
	return errs
}

// withStableLabels returns before with those beta node labels renamed for which now has the stable name in the same place.
func withStableLabels(before, now *corev1.VolumeNodeAffinity) *corev1.VolumeNodeAffinity {
	if before.Required == nil || now == nil || now.Required == nil {
		return before
	}
	stable := map[string]string{
		corev1.LabelFailureDomainBetaZone:   corev1.LabelTopologyZone,
		corev1.LabelFailureDomainBetaRegion: corev1.LabelTopologyRegion,
		corev1.LabelInstanceType:            corev1.LabelInstanceTypeStable,
		"beta.kubernetes.io/os":             corev1.LabelOSStable,
		"beta.kubernetes.io/arch":           corev1.LabelArchStable,
	}
	rename := func(was, is []corev1.NodeSelectorRequirement) {
		for i := range min(len(was), len(is)) {
			if stable[was[i].Key] == is[i].Key {
				was[i].Key = is[i].Key
			}
		}
	}
	before = before.DeepCopy()
	was, is := before.Required.NodeSelectorTerms, now.Required.NodeSelectorTerms
	for i := range min(len(was), len(is)) {
		rename(was[i].MatchExpressions, is[i].MatchExpressions)
		rename(was[i].MatchFields, is[i].MatchFields)
	}
	return before
}

// validatePersistentSource wants exactly one kind of volume, and that one complete.
func validatePersistentSource(v *corev1.PersistentVolume, at *field.Path) field.ErrorList {
	t, s := volumeTypes{at: at}, &v.Spec.PersistentVolumeSource
	t.one(s.HostPath != nil, "hostPath", func(at *field.Path) field.ErrorList { return validateHostPath(s.HostPath, at) })
	t.named(s.GCEPersistentDisk != nil, "gcePersistentDisk", "persistentDisk", func(at *field.Path) field.ErrorList {
		return validateDisk("pdName", s.GCEPersistentDisk.PDName, s.GCEPersistentDisk.Partition, at)
	})
	t.one(s.AWSElasticBlockStore != nil, "awsElasticBlockStore", func(at *field.Path) field.ErrorList {
		return validateDisk("volumeID", s.AWSElasticBlockStore.VolumeID, s.AWSElasticBlockStore.Partition, at)
	})
	t.one(s.Glusterfs != nil, "glusterfs", func(at *field.Path) field.ErrorList {
		errs, here := needs(at, "endpoints", s.Glusterfs.EndpointsName, "path", s.Glusterfs.Path), at.Child("endpointsNamespace")
		if n := s.Glusterfs.EndpointsNamespace; n != nil && *n == "" {
			return append(errs, field.Invalid(here, "", "if the endpointnamespace is set, it must be a valid namespace name"))
		}
		return append(errs, mayName(deref(s.Glusterfs.EndpointsNamespace), here, dnsLabel)...)
	})
	t.one(s.Flocker != nil, "flocker", func(at *field.Path) field.ErrorList { return validateFlocker(s.Flocker, at) })
	t.one(s.NFS != nil, "nfs", func(at *field.Path) field.ErrorList { return validateNFS(s.NFS, at) })
	t.one(s.RBD != nil, "rbd", func(at *field.Path) field.ErrorList {
		return append(validateMonitors(s.RBD.CephMonitors, at), needs(at, "image", s.RBD.RBDImage)...)
	})
	t.one(s.Quobyte != nil, "quobyte", func(at *field.Path) field.ErrorList { return validateQuobyte(s.Quobyte, at) })
	t.named(s.CephFS != nil, "cephFS", "cephfs", func(at *field.Path) field.ErrorList { return validateMonitors(s.CephFS.Monitors, at) })
	t.one(s.ISCSI != nil, "iscsi", func(at *field.Path) field.ErrorList {
		i := s.ISCSI
		shared := iscsi{i.TargetPortal, i.IQN, i.InitiatorName, i.Lun, i.DiscoveryCHAPAuth || i.SessionCHAPAuth, i.SecretRef != nil, "must be valid format"}
		errs := needs(at, "targetPortal", shared.portal)
		errs = append(errs, shared.tooLong(v.Name, at.Child("targetportal"), shared.portal)...)
		errs = append(errs, shared.validate(at)...)
		if i.SecretRef != nil {
			errs = append(errs, needs(at.Child("secretRef"), "name", i.SecretRef.Name)...)
		}
		return append(errs, shared.validateInitiator(at)...)
	})
	t.one(s.Cinder != nil, "cinder", func(at *field.Path) field.ErrorList {
		return append(needs(at, "volumeID", s.Cinder.VolumeID), needsSecret(s.Cinder.SecretRef, at.Child("secretRef"))...)
	})
	t.one(s.FC != nil, "fc", func(at *field.Path) field.ErrorList { return validateFC(s.FC, at) })
	if f := s.FlexVolume; f != nil { // which upstream does not count as one too many
		t.count++
		t.errs = append(t.errs, validateFlex(f.Driver, f.Options, at.Child("flexVolume"))...)
	}
	t.one(s.AzureFile != nil, "azureFile", func(at *field.Path) field.ErrorList {
		errs := needs(at, "secretName", s.AzureFile.SecretName, "shareName", s.AzureFile.ShareName)
		if n := s.AzureFile.SecretNamespace; n != nil {
			errs = append(errs, needs(at, "secretNamespace", *n)...)
		}
		return errs
	})
	t.one(s.VsphereVolume != nil, "vsphereVolume", func(at *field.Path) field.ErrorList { return needs(at, "volumePath", s.VsphereVolume.VolumePath) })
	t.one(s.PhotonPersistentDisk != nil, "photonPersistentDisk", func(at *field.Path) field.ErrorList { return needs(at, "pdID", s.PhotonPersistentDisk.PdID) })
	t.one(s.PortworxVolume != nil, "portworxVolume", func(at *field.Path) field.ErrorList { return needs(at, "volumeID", s.PortworxVolume.VolumeID) })
	t.one(s.AzureDisk != nil, "azureDisk", func(at *field.Path) field.ErrorList { return validateAzureDisk(s.AzureDisk, at) })
	t.one(s.ScaleIO != nil, "scaleIO", func(at *field.Path) field.ErrorList {
		return needs(at, "gateway", s.ScaleIO.Gateway, "system", s.ScaleIO.System, "volumeName", s.ScaleIO.VolumeName)
	})
	t.one(s.Local != nil, "local", func(here *field.Path) field.ErrorList {
		errs := append(needs(here, "path", s.Local.Path), noDots(s.Local.Path, here.Child("path"))...)
		if v.Spec.NodeAffinity == nil {
			errs = append(errs, field.Required(at.Child("nodeAffinity"), "Local volume requires node affinity"))
		}
		return errs
	})
	t.one(s.StorageOS != nil, "storageos", func(at *field.Path) field.ErrorList {
		errs := validateStorageOS(s.StorageOS.VolumeName, s.StorageOS.VolumeNamespace, at)
		if r := s.StorageOS.SecretRef; r != nil {
			errs = append(errs, needs(at.Child("secretRef"), "name", r.Name, "namespace", r.Namespace)...)
		}
		return errs
	})
	t.one(s.CSI != nil, "csi", func(at *field.Path) field.ErrorList { return validatePersistentCSI(s.CSI, at) })
	if h := s.HostPath; h != nil && path.Clean(h.Path) == "/" && v.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRecycle {
		t.errs = append(t.errs, field.Forbidden(at.Child("persistentVolumeReclaimPolicy"), "may not be 'recycle' for a hostPath mount of '/'"))
	}
	return t.done()
}

func needsSecret(r *corev1.SecretReference, at *field.Path) field.ErrorList {
	if r == nil {
		return nil
	}
	return needs(at, "name", r.Name, "namespace", r.Namespace)
}

// persistentVolumeWarnings are about what is of older days.
func persistentVolumeWarnings(v, _ *corev1.PersistentVolume) []string {
	w, s, spec := &warner{}, &v.Spec, field.NewPath("spec")
	for _, old := range [][2]string{{corev1.BetaStorageClassAnnotation, `deprecated since v1.8; use "storageClassName" attribute instead`}, {mountOptions, `deprecated since v1.31; use "mountOptions" attribute instead`}} {
		if _, ok := v.Annotations[old[0]]; ok {
			w.add(field.NewPath("metadata", "annotations").Key(old[0]), "%s", old[1])
		}
	}
	if s.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRecycle {
		w.add(spec.Child("persistentVolumeReclaimPolicy"), "The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning.")
	}
	if n := s.NodeAffinity; n != nil && n.Required != nil {
		for i, t := range n.Required.NodeSelectorTerms {
			w.nodeTerm(t, false, spec.Child("nodeAffinity", "required", "nodeSelectorTerms").Index(i))
		}
	}
	for _, old := range []struct {
		given     bool
		name, why string
	}{
		{s.CephFS != nil, "cephfs", "deprecated in v1.28, non-functional in v1.31+"},
		{s.PhotonPersistentDisk != nil, "photonPersistentDisk", "deprecated in v1.11, non-functional in v1.16+"},
		{s.ScaleIO != nil, "scaleIO", "deprecated in v1.16, non-functional in v1.22+"},
		{s.StorageOS != nil, "storageOS", "deprecated in v1.22, non-functional in v1.25+"},
		{s.Glusterfs != nil, "glusterfs", "deprecated in v1.25, non-functional in v1.26+"},
		{s.RBD != nil, "rbd", "deprecated in v1.28, non-functional in v1.31+"},
	} {
		if old.given {
			w.add(spec.Child(old.name), "%s", old.why)
		}
	}
	return w.out
}

func validatePersistentCSI(c *corev1.CSIPersistentVolumeSource, at *field.Path) field.ErrorList {
	errs := driverName(c.Driver, at.Child("driver"))
	if c.VolumeHandle == "" {
		errs = append(errs, field.Required(at.Child("volumeHandle"), ""))
	}
	for _, ref := range []struct {
		name   string
		secret *corev1.SecretReference
	}{
		{"controllerPublishSecretRef", c.ControllerPublishSecretRef}, {"controllerExpandSecretRef", c.ControllerExpandSecretRef},
		{"nodePublishSecretRef", c.NodePublishSecretRef}, {"nodeExpandSecretRef", c.NodeExpandSecretRef},
	} {
		if ref.secret != nil {
			here := at.Child(ref.name)
			errs = append(errs, needName(ref.secret.Name, here.Child("name"), dnsSubdomain)...)
			errs = append(errs, needName(ref.secret.Namespace, here.Child("namespace"), dnsLabel)...)
		}
	}
	return errs
}

func validateAccessModes(modes []corev1.PersistentVolumeAccessMode, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	alone, others := false, false
	for _, m := range modes {
		switch m {
		case corev1.ReadWriteOncePod:
			alone = true
		case corev1.ReadWriteOnce, corev1.ReadOnlyMany, corev1.ReadWriteMany:
			others = true
		default:
			errs = append(errs, field.NotSupported(at, m, []corev1.PersistentVolumeAccessMode{corev1.ReadOnlyMany, corev1.ReadWriteMany, corev1.ReadWriteOnce, corev1.ReadWriteOncePod}))
		}
	}
	if alone && others {
		errs = append(errs, field.Forbidden(at, "may not use ReadWriteOncePod with other access modes"))
	}
	return errs
}

func validateVolumeMode(mode *corev1.PersistentVolumeMode, at *field.Path) field.ErrorList {
	if mode == nil {
		return nil
	}
	return supported(*mode, at, corev1.PersistentVolumeBlock, corev1.PersistentVolumeFilesystem)
}

// validQuantity is positiveQuantity for what may be zero.
func validQuantity(q resource.Quantity, at *field.Path) field.ErrorList {
	if q.Value() >= 0 {
		return nil
	}
	return field.ErrorList{field.Invalid(at, q.Value(), "must be a valid resource quantity")}
}

func positiveQuantity(q resource.Quantity, at *field.Path) field.ErrorList {
	if q.Sign() > 0 {
		return nil
	}
	return field.ErrorList{field.Invalid(at, q.String(), "must be greater than zero")}
}

// accessModes shortens modes as kubectl's users know them, in a fixed order.
func accessModes(modes []corev1.PersistentVolumeAccessMode) string {
	var out []string
	for _, m := range []struct {
		mode  corev1.PersistentVolumeAccessMode
		short string
	}{{corev1.ReadWriteOnce, "RWO"}, {corev1.ReadOnlyMany, "ROX"}, {corev1.ReadWriteMany, "RWX"}, {corev1.ReadWriteOncePod, "RWOP"}} {
		if slices.Contains(modes, m.mode) {
			out = append(out, m.short)
		}
	}
	return strings.Join(out, ",")
}

func storageSize(list corev1.ResourceList) string {
	q := list[corev1.ResourceStorage]
	return q.String()
}

// phaseOf is the phase of an object, or that it is going.
func phaseOf(obj metav1.Object, phase string) string {
	if obj.GetDeletionTimestamp() != nil {
		return "Terminating"
	}
	return phase
}

// storageClassOf is the storage class of a volume or claim; an annotation of older days counts first.
func storageClassOf(obj metav1.Object, class string) string {
	if old, ok := obj.GetAnnotations()[corev1.BetaStorageClassAnnotation]; ok {
		return old
	}
	return class
}
