package builtin

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func persistentVolumeClaims() behaviour[*corev1.PersistentVolumeClaim] {
	return behaviour[*corev1.PersistentVolumeClaim]{
		defaults: defaultClaim,
		prepare: func(c, old *corev1.PersistentVolumeClaim) {
			if old == nil || old.Spec.DataSource == nil && old.Spec.DataSourceRef == nil {
				dropForeignSource(&c.Spec)
			}
			mirrorDataSource(&c.Spec)
		},
		validate:       validateClaim,
		prepareStatus:  func(c, _ *corev1.PersistentVolumeClaim) { c.Status.HealthStatus = nil }, // CSIVolumeHealth is off by default
		validateStatus: validateClaimStatus,
		warnings: func(c, _ *corev1.PersistentVolumeClaim) []string {
			var out []string
			if _, ok := c.Annotations[corev1.BetaStorageClassAnnotation]; ok {
				out = append(out, "metadata.annotations["+corev1.BetaStorageClassAnnotation+`]: deprecated since v1.8; use "storageClassName" attribute instead`)
			}
			return append(out, claimSpecWarnings(&c.Spec, field.NewPath("spec"))...)
		},
		status:     true,
		generation: kind.GenerationNever,
		columns: []kind.Column{
			nameColumn(),
			text("Status", "Whether it is bound to a volume", func(c *corev1.PersistentVolumeClaim) string { return phaseOf(c, string(c.Status.Phase)) }),
			text("Volume", "The volume that it is bound to", func(c *corev1.PersistentVolumeClaim) string { return c.Spec.VolumeName }),
			text("Capacity", "Size of the volume", func(c *corev1.PersistentVolumeClaim) string {
				if c.Spec.VolumeName == "" {
					return ""
				}
				return storageSize(c.Status.Capacity)
			}),
			text("Access Modes", "How it may be mounted", func(c *corev1.PersistentVolumeClaim) string {
				if c.Spec.VolumeName == "" {
					return ""
				}
				return accessModes(c.Status.AccessModes)
			}),
			text("StorageClass", "Class of the volume", func(c *corev1.PersistentVolumeClaim) string { return storageClassOf(c, deref(c.Spec.StorageClassName)) }),
			text("VolumeAttributesClass", "Class of its changeable attributes", func(c *corev1.PersistentVolumeClaim) string {
				return textOr(c.Spec.VolumeAttributesClassName, unset)
			}),
			ageColumn(),
			wide("VolumeMode", "File system or block device", func(c *corev1.PersistentVolumeClaim, _ time.Time) any { return textOr(c.Spec.VolumeMode, unset) }),
		},
	}
}

func defaultClaim(c *corev1.PersistentVolumeClaim) {
	set(&c.Status.Phase, corev1.ClaimPending)
	thousandths(c.Status.Capacity, c.Status.AllocatedResources)
	defaultClaimSpec(&c.Spec)
}

func defaultClaimSpec(s *corev1.PersistentVolumeClaimSpec) {
	setPtr(&s.VolumeMode, corev1.PersistentVolumeFilesystem)
	thousandths(s.Resources.Limits, s.Resources.Requests)
}

// claimSpecWarnings warns of parts of bytes.
func claimSpecWarnings(s *corev1.PersistentVolumeClaimSpec, at *field.Path) []string {
	w := &warner{}
	for _, part := range []struct {
		name string
		list corev1.ResourceList
	}{{"requests", s.Resources.Requests}, {"limits", s.Resources.Limits}} {
		w.fraction(part.list, corev1.ResourceStorage, at.Child("resources", part.name))
	}
	return w.out
}

// dropForeignSource takes away what a new claim may not be filled from: objects of other namespaces, and in the older of the two fields all but
// claims and snapshots, which were always ignored there. Source: KEP 1495.
func dropForeignSource(s *corev1.PersistentVolumeClaimSpec) {
	if r := s.DataSourceRef; r != nil && deref(r.Namespace) != "" {
		s.DataSourceRef = nil
	}
	if d := s.DataSource; d != nil && s.DataSourceRef == nil {
		from := deref(d.APIGroup) + "/" + d.Kind
		if from != "/PersistentVolumeClaim" && from != "snapshot.storage.k8s.io/VolumeSnapshot" {
			s.DataSource = nil
		}
	}
}

// mirrorDataSource keeps the two fields that name what a claim is filled from alike.
func mirrorDataSource(s *corev1.PersistentVolumeClaimSpec) {
	switch {
	case s.DataSource != nil && s.DataSourceRef == nil:
		d := s.DataSource.DeepCopy()
		s.DataSourceRef = &corev1.TypedObjectReference{APIGroup: d.APIGroup, Kind: d.Kind, Name: d.Name}
	case s.DataSourceRef != nil && s.DataSource == nil && deref(s.DataSourceRef.Namespace) == "":
		d := s.DataSourceRef.DeepCopy()
		s.DataSource = &corev1.TypedLocalObjectReference{APIGroup: d.APIGroup, Kind: d.Kind, Name: d.Name}
	}
}

func validateClaim(c, old *corev1.PersistentVolumeClaim) field.ErrorList {
	errs := validateClaimSpec(&c.Spec, field.NewPath("spec"))
	if old != nil {
		if deref(old.Spec.DataSource).APIGroup != nil || deref(old.Spec.DataSourceRef).APIGroup != nil { // a change is reported as such
			errs = slices.DeleteFunc(errs, func(e *field.Error) bool { return strings.HasSuffix(e.Field, ".apiGroup") })
		}
		errs = append(errs, validateClaimUpdate(c, old)...)
	}
	return errs
}

func validateClaimSpec(s *corev1.PersistentVolumeClaimSpec, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	if len(s.AccessModes) == 0 {
		errs = append(errs, field.Required(at.Child("accessModes"), "at least 1 access mode is required"))
	}
	if s.Selector != nil {
		errs = append(errs, wellFormed(s.Selector, at.Child("selector"))...)
	}
	errs = append(errs, validateAccessModes(s.AccessModes, at.Child("accessModes"))...)
	storage := at.Child("resources").Key(string(corev1.ResourceStorage))
	if q, ok := s.Resources.Requests[corev1.ResourceStorage]; !ok {
		errs = append(errs, field.Required(storage, ""))
	} else if bad := positiveQuantity(q, storage); len(bad) > 0 {
		errs = append(errs, bad...)
	} else {
		errs = append(errs, quantityOf(corev1.ResourceStorage, q, storage)...)
	}
	errs = append(errs, mayName(deref(s.StorageClassName), at.Child("storageClassName"), dnsSubdomain)...)
	errs = append(errs, validateVolumeMode(s.VolumeMode, at.Child("volumeMode"))...)
	if d := s.DataSource; d != nil {
		errs = append(errs, validateDataSource(d.Name, d.Kind, deref(d.APIGroup), at.Child("dataSource"))...)
	}
	if d := s.DataSourceRef; d != nil {
		here := at.Child("dataSourceRef")
		errs = append(errs, validateDataSource(d.Name, d.Kind, deref(d.APIGroup), here)...)
		errs = append(errs, mayName(deref(d.Namespace), here.Child("namespace"), dnsLabel)...)
	}
	switch d, ref := s.DataSource, s.DataSourceRef; {
	case ref != nil && deref(ref.Namespace) != "" && d != nil:
		errs = append(errs, field.Invalid(at, at.Child("dataSource"), "may not be specified when dataSourceRef.namespace is specified"))
	case ref != nil && d != nil && (!same(d.APIGroup, ref.APIGroup) || d.Kind != ref.Kind || d.Name != ref.Name):
		errs = append(errs, field.Invalid(at, at.Child("dataSource"), "must match dataSourceRef"))
	}
	return append(errs, mayName(deref(s.VolumeAttributesClassName), at.Child("volumeAttributesClassName"), dnsSubdomain)...)
}

func validateDataSource(name, source, group string, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	if name == "" {
		errs = append(errs, field.Required(at.Child("name"), ""))
	}
	if source == "" {
		errs = append(errs, field.Required(at.Child("kind"), ""))
	}
	if group == "" && source != "PersistentVolumeClaim" {
		errs = append(errs, field.Invalid(at, source, "must be 'PersistentVolumeClaim' when referencing the default apiGroup"))
	}
	return append(errs, mayName(group, at.Child("apiGroup"), dnsSubdomain)...)
}

// validateClaimUpdate puts back, in a copy, what may change; whatever still differs may not.
func validateClaimUpdate(c, old *corev1.PersistentVolumeClaim) field.ErrorList {
	var errs field.ErrorList
	now, before := c.Spec.DeepCopy(), old.Spec.DeepCopy()
	mirrorDataSource(before) // it may be of a time when the fields were not kept alike
	if before.VolumeName == "" {
		before.VolumeName = now.VolumeName
	}
	const annotation = corev1.BetaStorageClassAnnotation
	class, had := old.Annotations[annotation]
	if kept, ok := c.Annotations[annotation]; had && before.StorageClassName == nil && now.StorageClassName != nil && *now.StorageClassName == class && (!ok || kept == class) {
		now.StorageClassName = nil // the field takes the place of the annotation
	} else {
		if c.Annotations[annotation] != class {
			errs = append(errs, field.Invalid(field.NewPath("metadata", "annotations", annotation), c.Annotations[annotation], apivalidation.FieldImmutableErrorMsg))
		}
		if before.StorageClassName == nil && now.StorageClassName != nil && (!had || *now.StorageClassName == class) {
			now.StorageClassName = nil // a class may be given to a claim that has none
		}
	}
	wanted := now.Resources.Requests[corev1.ResourceStorage]
	held := before.Resources.Requests[corev1.ResourceStorage]
	if old.Status.Phase == corev1.ClaimBound {
		if now.Resources.Requests != nil {
			now.Resources.Requests[corev1.ResourceStorage] = held
		}
		now.VolumeAttributesClassName = before.VolumeAttributesClassName
	}
	if !same(now, before) {
		errs = append(errs, field.Forbidden(field.NewPath("spec"), "spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims\n"+gonames.Diff(before, now)))
	}
	if size := old.Status.Capacity[corev1.ResourceStorage]; wanted.Cmp(held) < 0 && wanted.Cmp(size) <= 0 {
		errs = append(errs, field.Forbidden(field.NewPath("spec", "resources", "requests", "storage"), "field can not be less than status.capacity"))
	}
	errs = append(errs, immutable(c.Spec.VolumeMode, old.Spec.VolumeMode, field.NewPath("volumeMode"))...)
	at := field.NewPath("spec", "volumeAttributesClassName")
	if old.Status.CurrentVolumeAttributesClassName != nil && !same(c.Spec.VolumeAttributesClassName, old.Spec.VolumeAttributesClassName) {
		switch class := c.Spec.VolumeAttributesClassName; {
		case class == nil:
			errs = append(errs, field.Forbidden(at, "update to nil is forbidden when status.currentVolumeAttributesClassName is not nil"))
		case *class == "":
			errs = append(errs, field.Forbidden(at, "update to empty string is forbidden when status.currentVolumeAttributesClassName is not nil"))
		}
	}
	return errs
}

func validateClaimStatus(c, _ *corev1.PersistentVolumeClaim) field.ErrorList {
	at := field.NewPath("status")
	var errs field.ErrorList
	for name, q := range sorted(c.Status.Capacity) {
		errs = append(errs, validQuantity(q, at.Child("capacity").Key(string(name)))...)
	}
	states := at.Child("allocatedResourceStatuses")
	for name, state := range sorted(c.Status.AllocatedResourceStatuses) {
		errs = append(errs, claimedResource(name, states)...)
		if bad := supported(state, states, corev1.PersistentVolumeClaimControllerResizeInProgress, corev1.PersistentVolumeClaimControllerResizeInfeasible,
			corev1.PersistentVolumeClaimNodeResizeInProgress, corev1.PersistentVolumeClaimNodeResizeInfeasible, corev1.PersistentVolumeClaimNodeResizePending); len(bad) > 0 {
			bad[0].BadValue = name
			errs = append(errs, bad...)
		}
	}
	allocated := at.Child("allocatedResources")
	for name, q := range sorted(c.Status.AllocatedResources) {
		if bad := claimedResource(name, allocated); len(bad) > 0 {
			errs = append(errs, bad...)
			continue
		}
		errs = append(errs, validQuantity(q, allocated.Key(string(name)))...)
	}
	return errs
}

// claimedResource wants one that a claim can have: storage, or somebody's own.
func claimedResource(name corev1.ResourceName, at *field.Path) field.ErrorList {
	errs := checkName(string(name), at, validation.IsQualifiedName)
	if len(errs) == 0 && native(name) && name != corev1.ResourceStorage {
		errs = append(errs, field.NotSupported(at, name, []corev1.ResourceName{corev1.ResourceStorage}))
	}
	return errs
}
