package builtin

import (
	"slices"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// updates sets what an update of each kind may do without: the object itself, or the version that it was made from; and which kinds answer a
// delete with the object. Source: the AllowCreateOnUpdate and AllowUnconditionalUpdate of upstream's strategies, and ReturnDeletedObject of
// its stores.
func updates(kinds []*kind.Kind) []*kind.Kind {
	for i, k := range kinds {
		s := k.Strategy
		s.CreateOnUpdate = slices.Contains([]string{"Endpoints", "Event", "Lease", "LimitRange", "RuntimeClass", "Service"}, k.Name) ||
			k.Group == "rbac.authorization.k8s.io"
		s.NeedsVersion = k.Group == "admissionregistration.k8s.io" || slices.Contains([]string{
			"ClusterTrustBundle", "CSIDriver", "CSINode", "CSIStorageCapacity", "DeviceTaintRule", "Lease", "PodCertificateRequest", "PodDisruptionBudget", "RuntimeClass",
			"StorageVersionMigration", "VolumeAttachment",
		}, k.Name)
		s.AnswersDeleted = slices.Contains([]string{
			"CSIDriver", "CSINode", "DeviceClass", "Namespace", "PersistentVolume", "PersistentVolumeClaim", "Pod", "PodTemplate", "ResourceClaim", "ResourceClaimTemplate",
			"ResourceQuota", "ResourceSlice", "Service", "ServiceAccount", "StorageClass", "VolumeAttachment", "VolumeAttributesClass",
		}, k.Name)
		if s.Status {
			s.StatusMetadata = statusMetadata(k.Name)
			s.StatusWarnings = statusWarnings
		}
		kinds[i] = k.With(s)
	}
	return kinds
}

// statusMetadata returns the metadata that a write to a kind's status changes. Source: PrepareForUpdate of kube-apiserver's status strategies.
func statusMetadata(name string) kind.Metadata {
	switch name {
	case "Pod":
		return kind.MetadataAll &^ kind.MetadataOwnerReferences
	case "Deployment":
		return kind.MetadataAll &^ kind.MetadataLabels
	case "FlowSchema", "PriorityLevelConfiguration":
		return kind.MetadataNone
	case "CSINode", "DeviceTaintRule", "PodCertificateRequest", "PodGroup", "ResourceClaim", "ServiceCIDR", "StorageVersionMigration",
		"ValidatingAdmissionPolicy", "VolumeAttachment":
		return kind.MetadataGenerateName
	}
	return kind.MetadataAll
}
