package apiserver

import (
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// rewritesRawJSON reports whether a patch encodes the kind's RawExtension fields again, even if it does not name them. As in kube-apiserver,
// one that loses its white space or the order of its keys has then changed, which an immutable field must not. Merge patches from this
// process leave them alone, so that controllers can always remove finalizers and owners.
func (c *call) rewritesRawJSON() bool {
	raw := c.kind.Is(kind.ControllerRevision.Kind()) || c.kind.Is(kind.DeviceClass.Kind()) ||
		c.kind.Is(kind.ResourceClaim.Kind()) || c.kind.Is(kind.ResourceClaimTemplate.Kind())
	return raw && (c.req.WantForms || c.req.PatchType == types.StrategicMergePatchType)
}
