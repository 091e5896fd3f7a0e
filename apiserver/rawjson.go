package apiserver

import (
	"encoding/json"
	"strconv"
	"strings"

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

// patchedTree returns a JSON value with the objects and lists that a merge patch or a JSON patch goes into. The patch has been proofread.
func (c *call) patchedTree() (tree any) {
	if c.req.PatchType != types.JSONPatchType {
		_ = json.Unmarshal(c.req.PatchData, &tree)
		return tree
	}
	var operations []operation
	_ = json.Unmarshal(c.req.PatchData, &operations)
	root, unescape := map[string]any{}, strings.NewReplacer("~1", "/", "~0", "~")
	for _, o := range operations {
		for _, path := range []string{o.Path, o.From} {
			at, keys := root, strings.Split(path, "/")
			for i := 1; i < len(keys)-1; i++ {
				key := unescape.Replace(keys[i])
				if at[key] == nil {
					at[key] = map[string]any{}
				}
				at = at[key].(map[string]any)
			}
		}
	}
	return root
}

// sortKeys sorts the keys of each object in a document that tree has too. kube-apiserver's patch library does so, and ours keeps their order.
func sortKeys(document json.RawMessage, tree any) json.RawMessage {
	named, _ := tree.(map[string]any)
	if list, ok := tree.([]any); ok {
		named = make(map[string]any, len(list))
		for i, item := range list {
			named[strconv.Itoa(i)] = item
		}
	}
	var fields map[string]json.RawMessage
	var items []json.RawMessage
	switch {
	case named == nil:
	case json.Unmarshal(document, &fields) == nil:
		for key, value := range fields {
			fields[key] = sortKeys(value, named[key])
		}
		document, _ = json.Marshal(fields) // valid JSON always encodes
	case json.Unmarshal(document, &items) == nil:
		for i, item := range items {
			items[i] = sortKeys(item, named[strconv.Itoa(i)])
		}
		document, _ = json.Marshal(items)
	}
	return document
}
