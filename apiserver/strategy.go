package apiserver

import (
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/host/footprint"
)

// strategy is the private half of kind.Strategy: the rules that kube-apiserver has for single kinds and for custom resources.
// The zero value is the common case.
type strategy struct {
	createsStatus bool // a create stores the status that was sent
	defaultsLate  bool // an object with a generated name is defaulted after validation, not before
	noSuffix      bool // generateName is a whole name
	pathNames     bool // without a NameRule, a name is any path segment

	asSent          bool // defaults, the field manager and admission of a create see the whole object, before anything is dropped
	partsAsSent     bool // the field manager sees the whole object that was sent to one of the kind's Parts
	statusDeletes   bool // a write to the status takes deletionTimestamp along, for validation to reject
	rewritesRawJSON bool // see call.rewritesRawJSON

	maxCompileCost int64 // bounds the CEL expressions that validation compiles; 0 if there are none

	protected      []string // names of system objects, which a delete rejects and a deletecollection does not
	noun           string   // what that error calls them
	terseConflicts bool     // a failed precondition of a delete has the message of the storage layer
	uncollected    bool     // the garbage collector ignores the kind, so it would never remove its finalizers
	foreground     bool     // orphanDependents=false means foreground deletion

	ratcheted     func(obj, old kind.Instance, errs field.ErrorList) []string // see kind.Custom
	ignoresPolicy func(obj kind.Instance) bool                                // a delete leaves the garbage collector's finalizers alone
	kept          func(obj kind.Instance) bool                                // a deleted object stays, even without finalizers
	terminate     func(obj kind.Instance)                                     // marks a deleted object, in place of a grace period
}

// strategyOf looks at a kind's identity, so the rules also hold for a kind that is served without package builtin.
func strategyOf(k *kind.Kind) (s strategy) {
	switch {
	case k.Is(kind.Node.Kind()): // A kubelet registers its Node with a status.
		s.createsStatus = true
	case k.Is(kind.Namespace.Kind()): // Validation sees the name label that was sent.
		s = strategy{defaultsLate: true, terseConflicts: true}
	case k.Is(kind.IPAddress.Kind()):
		s.noSuffix = true
	case k.Is(kind.Pod.Kind()), k.Is(kind.CertificateSigningRequest.Kind()):
		s.partsAsSent = true
	case k.Is(kind.ControllerRevision.Kind()), k.Is(kind.DeviceClass.Kind()),
		k.Is(kind.ResourceClaim.Kind()), k.Is(kind.ResourceClaimTemplate.Kind()):
		s.rewritesRawJSON = true
	case k.Is(kind.PriorityClass.Kind()):
		s = strategy{protected: []string{"system-node-critical", "system-cluster-critical"}, noun: "priority class"}
	case isEvent(k):
		s.uncollected = true
	case k.Group == rbacv1.GroupName:
		s.pathNames = true
	case k.Group == "apiregistration.k8s.io":
		s.statusDeletes = true
	case k.Group == "apiextensions.k8s.io" && k.Terminate != nil: // The first delete of a CRD does not count.
		s.ignoresPolicy = func(crd kind.Instance) bool { return crd.GetDeletionTimestamp() == nil }
	}
	if k.GoType() == kind.Namespace.Kind().GoType() { // Only the first delete counts, and it always leaves work for the controller.
		hasSpecFinalizers := func(ns kind.Instance) bool { return len(ns.(*corev1.Namespace).Spec.Finalizers) > 0 }
		s.foreground = true
		s.ignoresPolicy = func(ns kind.Instance) bool { return ns.GetDeletionTimestamp() != nil && hasSpecFinalizers(ns) }
		s.kept = func(ns kind.Instance) bool { return ns.GetDeletionTimestamp() == nil || hasSpecFinalizers(ns) }
		s.terminate = func(ns kind.Instance) { ns.(*corev1.Namespace).Status.Phase = corev1.NamespaceTerminating }
	}
	switch {
	case k.Group == "apiextensions.k8s.io", k.Group == "admissionregistration.k8s.io":
		s.maxCompileCost = footprint.MaxCost
	case k.Is(kind.DeviceClass.Kind()), k.Is(kind.ResourceClaim.Kind()), k.Is(kind.ResourceClaimTemplate.Kind()):
		s.maxCompileCost = footprint.MaxSelectorCost
	}
	if k.Custom != nil {
		s.asSent, s.ratcheted = true, k.Custom.Ratcheted
	}
	return s
}

func (s strategy) keeps(obj kind.Instance) bool { return s.kept != nil && s.kept(obj) }
