package builtin

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Bounds of what drivers and attachers may write. Source: k8s.io/api, storage/v1.
const (
	maxDriverName         = 63
	maxDriverNodeID       = 256
	maxAttachmentBytes    = 256 << 10
	maxVolumeErrorMessage = 1024
	minAllocatablePeriod  = 10  // seconds
	minTokenLifetime      = 600 // seconds
)

// driverName checks the name of a CSI driver.
func driverName(name string, at *field.Path) field.ErrorList {
	if name == "" {
		return field.ErrorList{field.Required(at, "")}
	}
	var errs field.ErrorList
	if len(name) > maxDriverName {
		errs = append(errs, field.TooLong(at, "", maxDriverName))
	}
	for _, msg := range validation.IsDNS1123Subdomain(strings.ToLower(name)) {
		errs = append(errs, field.Invalid(at, name, msg))
	}
	return errs
}

func csiDrivers() behaviour[*storagev1.CSIDriver] {
	return behaviour[*storagev1.CSIDriver]{
		defaults: func(d *storagev1.CSIDriver) {
			s := &d.Spec
			setPtr(&s.AttachRequired, true)
			setPtr(&s.PodInfoOnMount, false)
			setPtr(&s.StorageCapacity, false)
			setPtr(&s.FSGroupPolicy, storagev1.ReadWriteOnceWithFSTypeFSGroupPolicy)
			if len(s.VolumeLifecycleModes) == 0 {
				s.VolumeLifecycleModes = []storagev1.VolumeLifecycleMode{storagev1.VolumeLifecyclePersistent}
			}
			setPtr(&s.RequiresRepublish, false)
			setPtr(&s.SELinuxMount, false)
			setPtr(&s.PreventPodSchedulingIfMissing, false)
		},
		prepare: func(d, old *storagev1.CSIDriver) {
			if old != nil && !same(d.Spec, old.Spec) { // counted from zero, as upstream
				d.Generation = old.Generation + 1
			}
		},
		validate: validateCSIDriver,
		warnings: func(d, old *storagev1.CSIDriver) []string {
			s := &d.Spec
			if len(s.TokenRequests) == 0 || s.ServiceAccountTokenInSecrets != nil || old != nil && same(s.TokenRequests, old.Spec.TokenRequests) {
				return nil
			}
			return []string{"spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent possible logging of tokens in volume attributes"}
		},
		columns: []kind.Column{
			nameColumn(),
			flag("AttachRequired", "Whether volumes are attached before they are mounted", func(d *storagev1.CSIDriver) any {
				return d.Spec.AttachRequired == nil || *d.Spec.AttachRequired
			}),
			flag("PodInfoOnMount", "Whether the driver is told about the pod", func(d *storagev1.CSIDriver) any { return deref(d.Spec.PodInfoOnMount) }),
			flag("StorageCapacity", "Whether the scheduler considers its capacity", func(d *storagev1.CSIDriver) any { return deref(d.Spec.StorageCapacity) }),
			text("TokenRequests", "Audiences of the tokens that it gets", func(d *storagev1.CSIDriver) string {
				if d.Spec.TokenRequests == nil {
					return unset
				}
				names := make([]string, len(d.Spec.TokenRequests))
				for i, r := range d.Spec.TokenRequests {
					names[i] = r.Audience
				}
				return strings.Join(names, ",")
			}),
			flag("RequiresRepublish", "Whether it is called again while mounted", func(d *storagev1.CSIDriver) any { return deref(d.Spec.RequiresRepublish) }),
			text("Modes", "How long its volumes live", func(d *storagev1.CSIDriver) string {
				names := make([]string, len(d.Spec.VolumeLifecycleModes))
				for i, m := range d.Spec.VolumeLifecycleModes {
					names[i] = string(m)
				}
				return orNone(strings.Join(names, ","))
			}),
			ageColumn(),
		},
	}
}

func validateCSIDriver(d, old *storagev1.CSIDriver) field.ErrorList {
	at, s := field.NewPath("spec"), &d.Spec
	var errs field.ErrorList
	for _, need := range []struct {
		name  string
		value *bool
	}{
		{"attachedRequired", s.AttachRequired}, {"podInfoOnMount", s.PodInfoOnMount}, {"storageCapacity", s.StorageCapacity},
		{"seLinuxMount", s.SELinuxMount}, {"preventPodSchedulingIfMissing", s.PreventPodSchedulingIfMissing},
	} {
		if need.value == nil {
			errs = append(errs, field.Required(at.Child(need.name), ""))
		}
	}
	if s.FSGroupPolicy != nil {
		errs = append(errs, supported(*s.FSGroupPolicy, at.Child("fsGroupPolicy"), storagev1.FileFSGroupPolicy, storagev1.NoneFSGroupPolicy, storagev1.ReadWriteOnceWithFSTypeFSGroupPolicy)...)
	}
	audiences := make(map[string]bool, len(s.TokenRequests))
	for i, r := range s.TokenRequests {
		here := at.Child("tokenRequests").Index(i)
		if audiences[r.Audience] {
			errs = append(errs, field.Duplicate(here.Child("audience"), r.Audience))
			continue
		}
		audiences[r.Audience] = true
		if n := r.ExpirationSeconds; n != nil && *n < minTokenLifetime {
			errs = append(errs, field.Invalid(here.Child("expirationSeconds"), *n, "may not specify a duration less than 10 minutes"))
		} else if n != nil && *n > 1<<32 {
			errs = append(errs, field.Invalid(here.Child("expirationSeconds"), *n, "may not specify a duration larger than 2^32 seconds"))
		}
	}
	for _, m := range s.VolumeLifecycleModes {
		errs = append(errs, supported(m, at.Child("volumeLifecycleModes"), storagev1.VolumeLifecyclePersistent, storagev1.VolumeLifecycleEphemeral)...)
	}
	if n := s.NodeAllocatableUpdatePeriodSeconds; n != nil && *n < minAllocatablePeriod {
		errs = append(errs, field.Invalid(at.Child("nodeAllocatableUpdatePeriodSeconds"), *n, "must be greater than or equal to 10 seconds"))
	}
	if s.ServiceAccountTokenInSecrets != nil && len(s.TokenRequests) == 0 {
		errs = append(errs, field.Invalid(at.Child("serviceAccountTokenInSecrets"), *s.ServiceAccountTokenInSecrets, "serviceAccountTokenInSecrets is set but no tokenRequests are specified"))
	}
	if old != nil {
		errs = append(errs, immutable(s.AttachRequired, old.Spec.AttachRequired, at.Child("attachedRequired"))...)
		errs = append(errs, immutable(s.VolumeLifecycleModes, old.Spec.VolumeLifecycleModes, at.Child("volumeLifecycleModes"))...)
	}
	return errs
}

func csiNodes() behaviour[*storagev1.CSINode] {
	return behaviour[*storagev1.CSINode]{
		validate:      validateCSINode,
		prepareStatus: func(n, _ *storagev1.CSINode) { n.Status.StorageHealth = nil }, // CSIVolumeHealth is off by default
		status:        true,
		generation:    kind.GenerationNever,
		columns: []kind.Column{
			nameColumn(),
			number("Drivers", "How many drivers the node has", func(n *storagev1.CSINode, _ time.Time) any { return int64(len(n.Spec.Drivers)) }),
			ageColumn(),
		},
	}
}

func validateCSINode(n, old *storagev1.CSINode) field.ErrorList {
	at := field.NewPath("spec", "drivers")
	var errs field.ErrorList
	names := make(seen[string], len(n.Spec.Drivers))
	for i, d := range n.Spec.Drivers {
		here := at.Index(i)
		errs = append(errs, driverName(d.Name, here.Child("name"))...)
		if d.NodeID == "" {
			errs = append(errs, field.Required(here.Child("nodeID"), d.NodeID))
		}
		if len(d.NodeID) > maxDriverNodeID {
			errs = append(errs, field.Invalid(here.Child("nodeID"), d.NodeID, fmt.Sprintf("must be %d characters or less", maxDriverNodeID)))
		}
		if d.Allocatable != nil {
			errs = append(errs, notNegative(deref(d.Allocatable.Count), here.Child("allocatable", "count"))...)
		}
		errs = append(errs, names.add(d.Name, here.Child("name"))...)
		keys := make(seen[string], len(d.TopologyKeys))
		for _, key := range d.TopologyKeys {
			if key == "" {
				errs = append(errs, field.Required(here, ""))
			}
			errs = append(errs, checkName(key, here, validation.IsQualifiedName)...)
			errs = append(errs, keys.add(key, here)...)
		}
	}
	if old == nil {
		return errs
	}
	for _, b := range old.Spec.Drivers { // a driver that is there stays as it is, except for how many volumes it takes
		for _, d := range n.Spec.Drivers {
			if d.Allocatable, b.Allocatable = nil, nil; d.Name == b.Name {
				errs = append(errs, immutable(d, b, at)...)
			}
		}
	}
	return errs
}

func csiStorageCapacities() behaviour[*storagev1.CSIStorageCapacity] {
	return behaviour[*storagev1.CSIStorageCapacity]{
		validate: func(c, old *storagev1.CSIStorageCapacity) field.ErrorList {
			var errs field.ErrorList
			if c.NodeTopology != nil {
				errs = append(errs, wellFormed(c.NodeTopology, field.NewPath("nodeTopology"))...)
			}
			errs = append(errs, checkName(c.StorageClassName, field.NewPath("storageClassName"), dnsSubdomain)...)
			if c.Capacity != nil && c.Capacity.Sign() < 0 {
				errs = append(errs, field.Invalid(field.NewPath("capacity"), quantityText(*c.Capacity), apivalidation.IsNegativeErrorMsg))
			}
			if old != nil {
				errs = append(errs, immutable(c.NodeTopology, old.NodeTopology, field.NewPath("nodeTopology"))...)
				errs = append(errs, immutable(c.StorageClassName, old.StorageClassName, field.NewPath("storageClassName"))...)
			}
			return errs
		},
		warnings: func(c, _ *storagev1.CSIStorageCapacity) []string {
			w, at := &warner{}, field.NewPath("nodeTopology")
			if c.NodeTopology == nil {
				return nil
			}
			for i, r := range c.NodeTopology.MatchExpressions {
				if msg := oldNodeLabel(r.Key); msg != "" {
					w.add(at.Child("matchExpressions").Index(i).Child("key"), "%s is %s", r.Key, msg)
				}
			}
			for key := range sorted(c.NodeTopology.MatchLabels) {
				if msg := oldNodeLabel(key); msg != "" {
					w.add(at.Child("matchLabels", key), "%s", msg)
				}
			}
			return w.out
		},
		columns: []kind.Column{nameColumn(), createdColumn()},
	}
}

func volumeAttachments() behaviour[*storagev1.VolumeAttachment] {
	return behaviour[*storagev1.VolumeAttachment]{
		defaults: func(a *storagev1.VolumeAttachment) {
			if inline := a.Spec.Source.InlineVolumeSpec; inline != nil {
				defaultPersistentSource(&inline.PersistentVolumeSource)
			}
		},
		validate:       validateVolumeAttachment,
		validateStatus: func(a, _ *storagev1.VolumeAttachment) field.ErrorList { return validateAttachmentStatus(&a.Status) },
		status:         true,
		generation:     kind.GenerationNever,
		columns: []kind.Column{
			nameColumn(),
			{Name: "Attacher", Type: "string", Format: "name", Description: "Who attaches the volume", Cell: func(obj kind.Instance, _ time.Time) any {
				return obj.(*storagev1.VolumeAttachment).Spec.Attacher
			}},
			text("PV", "The volume", func(a *storagev1.VolumeAttachment) string { return deref(a.Spec.Source.PersistentVolumeName) }),
			text("Node", "Where it is to be attached", func(a *storagev1.VolumeAttachment) string { return a.Spec.NodeName }),
			flag("Attached", "Whether it is", func(a *storagev1.VolumeAttachment) any { return a.Status.Attached }),
			ageColumn(),
		},
	}
}

func validateVolumeAttachment(a, old *storagev1.VolumeAttachment) field.ErrorList {
	at, s := field.NewPath("spec"), &a.Spec
	source := at.Child("source")
	var errs field.ErrorList
	switch inline, name := s.Source.InlineVolumeSpec, s.Source.PersistentVolumeName; {
	case inline == nil && name == nil:
		errs = append(errs, field.Required(source, "must specify exactly one of inlineVolumeSpec and persistentVolumeName"))
	case inline != nil && name != nil:
		errs = append(errs, field.Forbidden(source, "must specify exactly one of inlineVolumeSpec and persistentVolumeName"))
	case name == nil:
		errs = append(errs, validateInlineVolume(inline, source.Child("inlineVolumeSpec"))...)
	case *name == "":
		errs = append(errs, field.Required(source.Child("persistentVolumeName"), "must specify non empty persistentVolumeName"))
	}
	errs = append(errs, checkName(s.NodeName, at.Child("nodeName"), dnsSubdomain)...)
	errs = append(errs, validateAttachmentStatus(&a.Status)...)
	if name := s.Source.PersistentVolumeName; name != nil {
		errs = append(errs, checkName(*name, source.Child("persistentVolumeName"), dnsSubdomain)...)
	}
	if old != nil && !same(a.Spec, old.Spec) {
		return slices.Concat(errs, driverName(s.Attacher, at.Child("attacher")), fixed(a.Spec, old.Spec, at))
	}
	attacher := at.Child("attacher")
	if s.Attacher == "" {
		return append(errs, field.Required(attacher, ""))
	}
	for _, msg := range content.IsDNS1123SubdomainCaseless(s.Attacher) {
		errs = append(errs, field.Invalid(attacher, s.Attacher, msg))
	}
	if utf8.RuneCountInString(s.Attacher) > maxDriverName {
		errs = append(errs, field.TooLongCharacters(attacher, s.Attacher, maxDriverName))
	} else if len(s.Attacher) > maxDriverName {
		errs = append(errs, field.TooLong(attacher, "", maxDriverName))
	}
	return errs
}

// validateInlineVolume checks a volume that has no object of its own: one of a CSI driver.
func validateInlineVolume(s *corev1.PersistentVolumeSpec, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	const why = "may not be specified in the context of inline volumes"
	for _, no := range []struct {
		name  string
		given bool
	}{{"claimRef", s.ClaimRef != nil}, {"capacity", len(s.Capacity) > 0}, {"nodeAffinity", s.NodeAffinity != nil}, {"storageClassName", s.StorageClassName != ""}} {
		if no.given {
			errs = append(errs, field.Forbidden(at.Child(no.name), why))
		}
	}
	if p := s.PersistentVolumeReclaimPolicy; p != "" && p != corev1.PersistentVolumeReclaimRetain {
		errs = append(errs, field.Forbidden(at.Child("persistentVolumeReclaimPolicy"), "may only be Retain in the context of inline volumes"))
	}
	if m := s.VolumeMode; m != nil && *m != corev1.PersistentVolumeFilesystem {
		errs = append(errs, field.Forbidden(at.Child("volumeMode"), "may not specify volumeMode other than Filesystem in the context of inline volumes"))
	}
	if len(s.AccessModes) == 0 {
		errs = append(errs, field.Required(at.Child("accessModes"), ""))
	}
	errs = append(errs, validateAccessModes(s.AccessModes, at.Child("accessModes"))...)
	if s.CSI == nil {
		errs = append(errs, field.Required(at.Child("csi"), "has to be specified in the context of inline volumes"))
	}
	volume := &corev1.PersistentVolume{Spec: corev1.PersistentVolumeSpec{
		PersistentVolumeSource: s.PersistentVolumeSource, PersistentVolumeReclaimPolicy: s.PersistentVolumeReclaimPolicy,
	}}
	return append(errs, validatePersistentSource(volume, at)...)
}

func validateAttachmentStatus(s *storagev1.VolumeAttachmentStatus) field.ErrorList {
	at := field.NewPath("status")
	var errs field.ErrorList
	size := 0
	for key, value := range s.AttachmentMetadata {
		size += len(key) + len(value)
	}
	if size > maxAttachmentBytes {
		errs = append(errs, field.TooLong(at.Child("attachmentMetadata"), "", maxAttachmentBytes))
	}
	for name, e := range sorted(map[string]*storagev1.VolumeError{"attachError": s.AttachError, "detachError": s.DetachError}) { // which is their order
		if e == nil {
			continue
		}
		if len(e.Message) > maxVolumeErrorMessage {
			errs = append(errs, field.TooLong(at.Child(name, "message"), "", maxVolumeErrorMessage))
		}
		if code := deref(e.ErrorCode); code < 0 {
			errs = append(errs, field.Invalid(at.Child(name, "errorCode"), code, validation.InclusiveRangeError(0, math.MaxInt32)))
		}
	}
	return errs
}
