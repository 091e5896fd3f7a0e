package command

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/strategicpatch"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// patch merges the lists of built-in kinds by their keys, and replaces those of other kinds.
func (a *applier) patch(desired, live *object) (types.PatchType, []byte, error) {
	last := &object{Object: map[string]any{}}
	if text := live.GetAnnotations()[corev1.LastAppliedConfigAnnotation]; text != "" {
		if err := last.UnmarshalJSON([]byte(text)); err != nil {
			return "", nil, fmt.Errorf("the annotation %s is invalid: %w", corev1.LastAppliedConfigAnnotation, err)
		}
		removeServerFields(last) // kubectl records them
	}
	if len(last.GetLabels()) > 0 && len(desired.GetLabels()) == 0 {
		desired.SetLabels(map[string]string{}) // without the field, the patch would remove the labels of others too
	}
	if live.GroupVersionKind() == kind.Secret.Kind().GroupVersionKind() {
		encodeStringData(last)
		encodeStringData(desired)
	}
	i := slices.IndexFunc(a.builtins, func(k *kind.Kind) bool { return k.Protobuf() && k.GroupVersionKind() == live.GroupVersionKind() })
	if i < 0 {
		patch, err := json.Marshal(mergePatch(last.Object, desired.Object, live.Object))
		return types.MergePatchType, patch, err
	}
	original, lastErr := last.MarshalJSON()
	modified, desiredErr := desired.MarshalJSON()
	current, liveErr := live.MarshalJSON()
	schema, schemaErr := strategicpatch.NewPatchMetaFromStruct(a.builtins[i].New())
	if err := errors.Join(lastErr, desiredErr, liveErr, schemaErr); err != nil {
		return "", nil, err
	}
	patch, err := strategicpatch.CreateThreeWayMergePatch(original, modified, current, schema, true)
	return types.StrategicMergePatchType, patch, err
}

// encodeStringData moves a Secret's stringData to its data, as the server does. Otherwise a key that was removed from stringData would
// stay in the Secret. Values of wrong types are left for the server to reject.
func encodeStringData(secret *object) {
	if secret.Object["data"] == nil {
		secret.Object["data"] = map[string]any{} // without the field, the patch would remove the keys of others too
	}
	data, _ := secret.Object["data"].(map[string]any)
	plain, _ := secret.Object["stringData"].(map[string]any)
	for key, value := range plain {
		if text, ok := value.(string); ok && data != nil {
			data[key] = base64.StdEncoding.EncodeToString([]byte(text))
			delete(plain, key)
		}
	}
	if plain != nil && len(plain) == 0 {
		delete(secret.Object, "stringData")
	}
}

// removeNulls gives null the same meaning in a new object as in a patch. In a map of strings, the server would store "".
func removeNulls(value any) {
	switch value := value.(type) {
	case map[string]any:
		maps.DeleteFunc(value, func(_ string, field any) bool { return field == nil })
		for _, field := range value {
			removeNulls(field)
		}
	case []any:
		for _, item := range value {
			removeNulls(item)
		}
	}
}

// mergePatch returns a JSON merge patch (RFC 7386) that gives live the fields of desired, and removes those that only last has.
// Package jsonmergepatch of apimachinery is not used, because it rounds integers above 2^53.
func mergePatch(last, desired, live map[string]any) map[string]any {
	patch := map[string]any{}
	for name := range last {
		if _, kept := desired[name]; !kept {
			patch[name] = nil
		}
	}
	for name, value := range desired {
		lastFields, _ := last[name].(map[string]any)
		desiredFields, isObject := value.(map[string]any)
		liveFields, wasObject := live[name].(map[string]any)
		if isObject && wasObject {
			if inner := mergePatch(lastFields, desiredFields, liveFields); len(inner) > 0 {
				patch[name] = inner
			}
		} else if !reflect.DeepEqual(value, live[name]) {
			patch[name] = value
		}
	}
	return patch
}

// annotateLastApplied makes a manifest record itself, in kubectl's format.
func annotateLastApplied(obj *object) error {
	annotations := map[string]string{}
	for key, value := range obj.GetAnnotations() {
		if key != corev1.LastAppliedConfigAnnotation {
			annotations[key] = value
		}
	}
	obj.SetAnnotations(annotations) // even if empty, or else removing the last one from a manifest would remove those of others
	record, err := obj.MarshalJSON()
	annotations[corev1.LastAppliedConfigAnnotation] = string(record)
	obj.SetAnnotations(annotations)
	if apivalidation.ValidateAnnotationsSize(annotations) != nil {
		return errors.New("the manifest is too large for apply, which keeps a copy in at most 256 KiB: use kubectl apply --server-side")
	}
	return err
}
