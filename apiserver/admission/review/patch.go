package review

import (
	"encoding/json"
	"errors"
	"fmt"

	jsonpatch "github.com/evanphx/json-patch/v5"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	utiljson "k8s.io/apimachinery/pkg/util/json"

	"github.com/keelson-dev/keelson/apiserver/kind"
	kjsonpatch "github.com/keelson-dev/keelson/internal/jsonpatch"
)

const (
	maxOperations = 10_000
	maxObject     = 3 << 20
)

// ErrTestFailed says that a patch has a test that the object does not pass: the patch changes nothing.
var ErrTestFailed = errors.New("a test of the patch failed")

// Patch applies a JSON patch to an object of a kind, and answers a new one. The object stays as it is. A patch of others can be anything:
// what the library takes for granted becomes an error here.
func Patch(k *kind.Kind, obj kind.Instance, patch jsonpatch.Patch) (out kind.Instance, err error) {
	defer func() {
		if v := recover(); v != nil {
			out, err = nil, fmt.Errorf("the patch does not fit the object: %v", v)
		}
	}()
	if len(patch) > maxOperations {
		return nil, fmt.Errorf("the patch has %d operations, at most %d are applied", len(patch), maxOperations)
	}
	document, err := k.EncodeJSON(obj)
	if err != nil {
		return nil, err
	}
	document, err = kjsonpatch.Apply(document, patch, maxObject)
	switch {
	case errors.Is(err, jsonpatch.ErrTestFailed):
		return nil, fmt.Errorf("%w: %w", ErrTestFailed, err)
	case err != nil:
		return nil, err
	case len(document) > 2*maxObject:
		return nil, fmt.Errorf("the patched object has %d bytes, at most %d are accepted", len(document), 2*maxObject)
	}
	if out, err = k.DecodeRequest(document, false); err != nil || k.Custom == nil {
		return out, err
	}
	return unpruned(out.(*unstructured.Unstructured), document)
}

// unpruned undoes the pruning of a decoded custom resource. kube-apiserver does not prune what admission adds, so validation rejects a null there.
func unpruned(obj *unstructured.Unstructured, document []byte) (kind.Instance, error) {
	var whole map[string]any
	if err := utiljson.Unmarshal(document, &whole); err != nil {
		return nil, err
	}
	delete(whole, "metadata")
	if metadata, ok := obj.Object["metadata"]; ok {
		whole["metadata"] = metadata
	}
	return &unstructured.Unstructured{Object: whole}, nil
}

// raw is a value of the API as a part of another one.
func raw(v any) (runtime.RawExtension, error) {
	data, err := json.Marshal(v)
	return runtime.RawExtension{Raw: data}, err
}
