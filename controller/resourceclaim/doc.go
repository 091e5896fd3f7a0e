// Package resourceclaim implements the ResourceClaim controller for Dynamic Resource Allocation (DRA). It creates
// ResourceClaims from the templates that pods refer to, and deallocates claims that no pod uses anymore.
//
//	err := resourceclaim.New(manager)
//
// For each entry of a pod's spec.resourceClaims that names a template, the controller creates a claim named
// POD-ENTRY-xxxxx that is owned by the pod, and records its name in the pod's status.resourceClaimStatuses. The claim
// is deleted when the pod has terminated.
//
// The scheduler records the consumers of a claim in its status.reservedFor. The controller removes terminated and
// deleted pods from that list. When the list becomes empty, the controller clears the allocation and removes the
// finalizer that protects a claim in use from deletion. It leaves an allocation unchanged if the claim lacks that
// finalizer. Names and behavior match Kubernetes, except that PodGroups are not supported.
package resourceclaim

// Tested in internal/tests/controllers.
