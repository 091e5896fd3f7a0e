package patching

import (
	"errors"
	"fmt"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	utiljson "k8s.io/apimachinery/pkg/util/json"

	kjsonpatch "github.com/keelson-dev/keelson/apiserver/internal/jsonpatch"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	maxOperations = 10_000
	maxDocument   = 6 << 20
)

// Apply returns the JSON of obj with the patch applied. It does not change obj.
func Apply(k *kind.Kind, obj kind.Instance, patch jsonpatch.Patch) ([]byte, error) {
	if len(patch) > maxOperations {
		return nil, fmt.Errorf("the patch has %d operations, at most %d are applied", len(patch), maxOperations)
	}
	document, err := k.EncodeJSON(obj)
	if err != nil {
		return nil, err
	}
	return kjsonpatch.Apply(document, patch, maxDocument)
}

// Decode decodes a patched document. strict makes an unknown field of a built-in kind an error. As in kube-apiserver, a custom resource
// is not pruned, so validation rejects a null that admission adds.
func Decode(k *kind.Kind, document []byte, strict bool) (kind.Instance, error) {
	obj, err := k.DecodeRequest(document, strict && !k.IsDynamic())
	var unknown *kind.StrictError
	if errors.As(err, &unknown) {
		return nil, runtime.NewStrictDecodingError(unknown.Problems)
	}
	if err != nil || k.Custom == nil {
		return obj, err
	}
	var whole map[string]any
	if err := utiljson.Unmarshal(document, &whole); err != nil {
		return nil, err
	}
	delete(whole, "metadata")
	if metadata, ok := obj.(*unstructured.Unstructured).Object["metadata"]; ok {
		whole["metadata"] = metadata
	}
	return &unstructured.Unstructured{Object: whole}, nil
}
