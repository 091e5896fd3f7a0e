package apiserver

import (
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// usesReserve reports whether a write is accepted while the store is out of space. Deleting is the way out, and a deletion takes more than
// deletes: objects are marked, finalizers and owner references are removed, and controllers and kubelets record their progress. They also
// have to keep their Leases, or the controllers stop and the nodes look dead. old is nil for a create.
func (c *call) usesReserve(old *entry, obj kind.Instance) bool {
	if c.kind.Is(kind.Lease.Kind()) {
		return true
	}
	if old == nil { // a control plane that returns has to be found again
		return c.kind.Is(kind.EndpointSlice.Kind()) && obj.GetNamespace() == metav1.NamespaceDefault && obj.GetLabels()[discoveryv1.LabelServiceName] == "kubernetes"
	}
	switch {
	case c.req.Subresource == subStatus, c.req.Verb == client.Delete, obj.GetDeletionTimestamp() != nil:
		return true
	case len(obj.GetFinalizers()) < len(old.obj.GetFinalizers()), releasesOwner(old.obj, obj):
		return true
	case !c.kind.Namespaced && obj.GetLabels()[agentapi.ReadyLabel] != "": // an agent, which is like a Node
		return true
	}
	// These follow the pods and claims that go away.
	return slices.ContainsFunc([]*kind.Kind{
		kind.Node.Kind(), kind.Endpoints.Kind(), kind.EndpointSlice.Kind(), kind.PersistentVolume.Kind(), kind.ResourceClaim.Kind(),
	}, c.kind.Is)
}

// releasesOwner reports whether an update removes an owner reference, or lets one stop blocking its owner's deletion.
func releasesOwner(old, obj kind.Instance) bool {
	blocks := func(ref metav1.OwnerReference) bool { return ref.BlockOwnerDeletion != nil && *ref.BlockOwnerDeletion }
	return slices.ContainsFunc(old.GetOwnerReferences(), func(had metav1.OwnerReference) bool {
		return !slices.ContainsFunc(obj.GetOwnerReferences(), func(has metav1.OwnerReference) bool {
			return has.UID == had.UID && (blocks(has) || !blocks(had))
		})
	})
}
