package review

import (
	"encoding/json"
	"errors"
	"fmt"

	jsonpatch "github.com/evanphx/json-patch/v5"
	jsonpatch4 "gopkg.in/evanphx/json-patch.v4"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/keelson-dev/keelson/apiserver/admission/internal/patching"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// ErrTestFailed says that a patch has a test that the object does not pass: the patch changes nothing.
var ErrTestFailed = errors.New("a test of the patch failed")

// Patch applies a webhook's JSON patch to an object of a kind, and returns a new object. It drops unknown fields of built-in kinds.
func Patch(k *kind.Kind, obj kind.Instance, patch jsonpatch.Patch) (kind.Instance, error) {
	operations := make(jsonpatch4.Patch, len(patch))
	for i, operation := range patch {
		operations[i] = jsonpatch4.Operation(operation)
	}
	document, err := patching.Apply(k, obj, operations)
	if errors.Is(err, jsonpatch4.ErrTestFailed) {
		return nil, fmt.Errorf("%w: %w", ErrTestFailed, err)
	}
	if err != nil {
		return nil, err
	}
	return patching.Decode(k, document, false)
}

// raw is a value of the API as a part of another one.
func raw(v any) (runtime.RawExtension, error) {
	data, err := json.Marshal(v)
	return runtime.RawExtension{Raw: data}, err
}
