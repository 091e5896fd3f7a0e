package patching

import (
	"errors"
	"fmt"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	utiljson "k8s.io/apimachinery/pkg/util/json"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	maxOperations = 10_000
	maxDocument   = 6 << 20
	maxWork       = 256 << 20 // bytes of all the intermediate documents of one patch
)

// Apply returns the JSON of obj with the patch applied. It does not change obj.
func Apply(k *kind.Kind, obj kind.Instance, patch jsonpatch.Patch) (document []byte, err error) {
	defer func() { // The library panics on some malformed operations.
		if v := recover(); v != nil {
			document, err = nil, fmt.Errorf("the patch does not fit the object: %v", v)
		}
	}()
	if len(patch) > maxOperations {
		return nil, fmt.Errorf("the patch has %d operations, at most %d are applied", len(patch), maxOperations)
	}
	if document, err = k.EncodeJSON(obj); err != nil {
		return nil, err
	}
	// Each copy can double the document, and the library's own limit is a global variable, so the size is checked after each copy.
	start, work := 0, 0
	for i, operation := range patch {
		if operation.Kind() != "copy" && i < len(patch)-1 {
			continue
		}
		if document, err = patch[start : i+1].Apply(document); err != nil {
			return nil, err
		}
		if len(document) > maxDocument {
			return nil, fmt.Errorf("the patched object has %d bytes, at most %d are accepted", len(document), maxDocument)
		}
		if start, work = i+1, work+len(document); work > maxWork {
			return nil, fmt.Errorf("the patch has too many copy operations for an object of %d bytes", len(document))
		}
	}
	return document, nil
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
