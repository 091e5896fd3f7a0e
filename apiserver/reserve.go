package apiserver

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

// reserve is how far beyond the storage quota a write may go. Controllers act for tenants, so they stop before administrators do.
type reserve int

const (
	noReserve         reserve = iota
	controllerReserve         // a sixteenth of the quota
	adminReserve              // an eighth
	joinReserve               // a quarter, since an application may fill the administrator's reserve with work for more machines
	unlimitedReserve
)

// maxJoinBytes limits each write that uses joinReserve, because such a write requires only a token.
const maxJoinBytes = 64 << 10

// reserveFor returns the reserve of a write that makes an object larger. old is nil for a create, and obj is in the storage version.
func (c *call) reserveFor(old *entry, obj kind.Instance, growth int64) reserve {
	switch {
	case c.user.Name == "system:kube-apiserver" && c.user.In(authn.GroupMasters): // the fixed set of built-in objects
		return unlimitedReserve
	case c.essential(old, obj) && c.bounded(old, obj, growth):
		return unlimitedReserve
	case c.joins(obj) && growth <= maxJoinBytes:
		return joinReserve
	case isAdministrator(c.user):
		return adminReserve
	case !isTrusted(c.user):
		return noReserve
	case old != nil:
		return controllerReserve
	}
	return noReserve
}

// usesReserve reports whether a write is accepted while the store itself is out of space. Every write takes disk space, even one that makes
// its object no larger.
func (c *call) usesReserve(old *entry, obj kind.Instance, growth int64) bool {
	if c.essential(old, obj) {
		return true
	}
	return old != nil && growth <= 0 && ((c.kind.Is(kind.Lease.Kind()) && old.charged() <= leaseBytes) || releases(old.obj, obj))
}

// essential reports whether the cluster needs a write to stay alive or to free space. Deleting is the way out, and a deletion takes more
// than deletes: objects are marked, finalizers and owner references are removed, and controllers and kubelets record their progress. They
// also have to keep their Leases, or the controllers stop and the nodes look dead.
func (c *call) essential(old *entry, obj kind.Instance) bool {
	switch {
	case c.deletes(): // the server makes the change
		return true
	case !isTrusted(c.user):
		return false
	case c.kind.Is(kind.Lease.Kind()):
		return true
	case old == nil: // a control plane that returns has to be found again
		return c.kind.Is(kind.EndpointSlice.Kind()) && obj.GetNamespace() == metav1.NamespaceDefault &&
			obj.GetLabels()[discoveryv1.LabelServiceName] == "kubernetes"
	case c.req.Subresource == subStatus, obj.GetDeletionTimestamp() != nil, releases(old.obj, obj):
		return true
	case !c.kind.Namespaced: // such as Nodes, agents and PersistentVolumes
		return true
	}
	// These follow the pods that go away.
	return c.isEndpoints() || c.kind.Is(kind.ResourceClaim.Kind())
}

func (c *call) deletes() bool {
	return c.req.Verb == client.Delete || c.req.Verb == client.DeleteCollection || c.req.Subresource == subEviction
}

// bounded reports whether something other than the quota limits what an essential write adds. An unbounded write may be a controller's copy
// of a tenant's data, or one of arbitrarily many: each Service can select each pod, and each workload can report why it has none.
func (c *call) bounded(old *entry, obj kind.Instance, growth int64) bool {
	k := c.cache.kind
	switch {
	case c.deletes(), k.Is(kind.Lease.Kind()):
		return true
	case old == nil:
		return false
	case growth <= finalizerBytes && (obj.GetDeletionTimestamp() != nil || releases(old.obj, obj)): // a small write during deletion
		return true
	case k.Prepaid != nil:
		return c.prepaid(old, obj)
	case c.isMachine(), !c.user.In(authn.GroupMasters): // machines, and their reports on what they have capacity for
		return true
	}
	switch obj := obj.(type) {
	case *corev1.Pod:
		return obj.Spec.NodeName != ""
	case *corev1.PersistentVolumeClaim:
		return true
	}
	// Pods cannot be removed until these kinds have recorded it.
	if slices.ContainsFunc([]*kind.Kind{kind.Job.Kind(), kind.PodDisruptionBudget.Kind(), kind.ResourceClaim.Kind()}, k.Is) {
		return true
	}
	builtIn := k.Custom == nil && (k.Group == "" || strings.HasSuffix(k.Group, ".k8s.io"))
	return builtIn && !k.Namespaced
}

// prepaid reports whether an object has paid for a write in advance. stored is in the storage version.
func (c *call) prepaid(old *entry, stored kind.Instance) bool {
	k := c.cache.kind
	mayBePrepaid := k.Prepaid != nil && old != nil && c.req.Subresource == subStatus
	if !mayBePrepaid || !isTrusted(c.user) {
		return false
	}
	if old.stored != nil {
		old = old.stored
	}
	_, covered := k.Prepaid(stored, old.obj)
	return covered && maps.Equal(stored.GetLabels(), old.obj.GetLabels()) && maps.Equal(stored.GetAnnotations(), old.obj.GetAnnotations())
}

// joins reports whether a node or an agent needs a write in order to join, or to renew its certificate.
func (c *call) joins(obj kind.Instance) bool {
	k := c.cache.kind
	if k.Is(kind.CertificateSigningRequest.Kind()) {
		return isTrusted(c.user) || c.user.In(authn.GroupBootstrappers)
	}
	secret, ok := obj.(*corev1.Secret)
	token := ok && secret.Type == corev1.SecretTypeBootstrapToken && secret.Namespace == metav1.NamespaceSystem
	return isTrusted(c.user) && (token || c.isMachine() || k.Is(kind.Node.Kind()) || k.Is(kind.CSINode.Kind()))
}

func (c *call) isMachine() bool {
	return slices.ContainsFunc(c.server.cfg.MachineKinds, c.cache.kind.Is)
}

func (c *call) isEndpoints() bool {
	return c.kind.Is(kind.Endpoints.Kind()) || c.kind.Is(kind.EndpointSlice.Kind())
}

// isTrusted reports whether a user is an administrator, a component of the control plane, a node or an agent. All others are tenants.
func isTrusted(user authn.User) bool {
	if user.In(authn.GroupMasters) || user.In(authn.GroupNodes) {
		return true
	}
	_, agent := wellknown.ParseAgent(user.Name, user.Groups)
	return agent
}

// isAdministrator distinguishes administrators from the components of the control plane, which are in the same group.
func isAdministrator(user authn.User) bool {
	return user.In(authn.GroupMasters) && (user.Name == "system:admin" || !strings.HasPrefix(user.Name, "system:"))
}

// releases reports whether an update removes a finalizer or an owner reference, or lets one stop blocking its owner's deletion.
func releases(old, obj kind.Instance) bool {
	if len(obj.GetFinalizers()) < len(old.GetFinalizers()) {
		return true
	}
	blocks := func(ref metav1.OwnerReference) bool { return ref.BlockOwnerDeletion != nil && *ref.BlockOwnerDeletion }
	blocking := make(map[string]bool)
	for _, ref := range obj.GetOwnerReferences() {
		blocking[string(ref.UID)] = blocking[string(ref.UID)] || blocks(ref)
	}
	return slices.ContainsFunc(old.GetOwnerReferences(), func(had metav1.OwnerReference) bool {
		stillBlocks, kept := blocking[string(had.UID)]
		return !kept || (blocks(had) && !stillBlocks)
	})
}
