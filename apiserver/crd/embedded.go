package crd

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"

	apicontent "k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilvalidation "k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	kjson "sigs.k8s.io/json"

	"github.com/keelson-dev/keelson/apiserver/internal/jsonvalue"
)

// eachEmbedded visits the objects in v that are marked x-kubernetes-embedded-resource.
func eachEmbedded(n *node, v any, visit func(n *node, at trail, object map[string]any)) {
	if n == nil || !n.hasEmbedded {
		return
	}
	walk(n, newTrail(), v, func(n *node) bool { return n.hasEmbedded }, func(n *node, at trail, v any) {
		if object, ok := v.(map[string]any); ok && n.embedded {
			visit(n, at, object)
		}
	})
}

// decodeMeta converts metadata to its Go type, and returns the paths of unknown fields within it.
func decodeMeta(v any) (*metav1.ObjectMeta, []string, error) {
	data, err := json.Marshal(v)
	if err != nil {
		return nil, nil, err
	}
	meta := &metav1.ObjectMeta{}
	problems, err := kjson.UnmarshalStrict(data, meta)
	var unknown []string
	for _, p := range problems {
		if f := kjson.FieldError(nil); errors.As(p, &f) {
			unknown = append(unknown, f.FieldPath())
		}
	}
	return meta, unknown, err
}

// malformed returns the first embedded apiVersion, kind or metadata that has the wrong type, or nil. Unpruned means that the nulls
// that pruning removes are still in v.
func malformed(n *node, base *field.Path, v any, unpruned bool) (first *field.Error) {
	eachEmbedded(n, v, func(n *node, at trail, object map[string]any) {
		if !unpruned {
			n = nil
		}
		if first == nil {
			first = malformedResource(at.path(base), object, n)
		}
	})
	return first
}

// malformedResource ignores the nulls that n, which may be nil, prunes.
func malformedResource(at *field.Path, object map[string]any, n *node) *field.Error {
	for _, name := range []string{"apiVersion", "kind"} {
		if v, ok := object[name]; ok && (v != nil || !n.child(name).dropsNull()) {
			if _, ok := v.(string); !ok {
				return field.Invalid(at.Child(name), v, "must be a string")
			}
		}
	}
	if _, _, err := decodeMeta(object["metadata"]); err != nil {
		return field.Invalid(at.Child("metadata"), object["metadata"], err.Error())
	}
	return nil
}

// coerceEmbedded reduces the metadata of embedded resources to what ObjectMeta keeps, and returns the sorted paths of unknown
// fields. It drops malformed fields, so that a stored object can always be read.
func coerceEmbedded(n *node, v any) (unknown []string) {
	eachEmbedded(n, v, func(_ *node, at trail, object map[string]any) {
		for _, name := range []string{"apiVersion", "kind"} {
			if v, ok := object[name]; ok {
				if _, ok := v.(string); !ok {
					delete(object, name)
				}
			}
		}
		sent, ok := object["metadata"]
		if !ok {
			return
		}
		meta, paths, err := decodeMeta(sent)
		if fields, ok := sent.(map[string]any); err != nil && ok {
			meta, paths, err = decodeMeta(wellFormed(fields))
		}
		if err != nil {
			return
		}
		for _, p := range paths {
			unknown = append(unknown, at.path(nil).Child("metadata").String()+"."+p)
		}
		kept, err := runtime.DefaultUnstructuredConverter.ToUnstructured(meta)
		if err == nil && !jsonvalue.Equal(sent, kept) { // an object that needs no change may be shared
			object["metadata"] = kept
		}
	})
	slices.Sort(unknown)
	return unknown
}

// wellFormed returns the metadata fields that have the right type.
func wellFormed(meta map[string]any) map[string]any {
	out := make(map[string]any, len(meta))
	for name, v := range meta {
		if _, _, err := decodeMeta(map[string]any{name: v}); err == nil {
			out[name] = v
		}
	}
	return out
}

// validateEmbedded validates the apiVersion, kind and metadata of embedded resources. Old is nil on create. An invalid value that
// old has too is allowed, because earlier releases stored such values. They did require an apiVersion and a kind.
func validateEmbedded(n *node, base *field.Path, v, old any) (errs field.ErrorList) {
	eachEmbedded(n, v, func(_ *node, at trail, object map[string]any) {
		if len(errs) < maxValueErrors {
			errs = append(errs, validateResource(at.path(base), object)...)
		}
	})
	if len(errs) == 0 || old == nil {
		return errs
	}
	stored := map[string]bool{}
	for _, e := range validateEmbedded(n, base, old, nil) {
		stored[e.Error()] = (e.Type != field.ErrorTypeRequired && e.BadValue != "") || strings.Contains(e.Field, ".metadata.")
	}
	return slices.DeleteFunc(errs, func(e *field.Error) bool { return stored[e.Error()] })
}

func validateResource(at *field.Path, object map[string]any) (errs field.ErrorList) {
	for _, name := range []string{"apiVersion", "kind"} {
		v, ok := object[name]
		text, isString := v.(string)
		switch {
		case !ok:
			errs = append(errs, field.Required(at.Child(name), ""))
		case !isString:
			errs = append(errs, field.Invalid(at.Child(name), v, "must be a string"))
		case text == "":
			errs = append(errs, field.Invalid(at.Child(name), text, "must not be empty"))
		case name == "apiVersion":
			if _, err := schema.ParseGroupVersion(text); err != nil {
				errs = append(errs, field.Invalid(at.Child(name), text, err.Error()))
			}
		default:
			if msgs := utilvalidation.IsDNS1035Label(strings.ToLower(text)); len(msgs) > 0 {
				errs = append(errs, field.Invalid(at.Child(name), text, "may have mixed case, but should otherwise match: "+strings.Join(msgs, ",")))
			}
		}
	}
	sent, ok := object["metadata"]
	if !ok {
		return errs
	}
	meta, _, err := decodeMeta(sent)
	if err != nil {
		return append(errs, field.Invalid(at.Child("metadata"), sent, err.Error()))
	}
	if meta.Name == "" {
		meta.Name = "unnamed" // an embedded resource needs no name
	}
	return append(errs, validation.ValidateObjectMeta(meta, meta.Namespace != "", pathSegment, at.Child("metadata"))...)
}

// pathSegment checks that a name, or its prefix, can be a segment of a URL path.
func pathSegment(name string, prefix bool) []string {
	if prefix {
		return apicontent.IsPathSegmentPrefix(name)
	}
	return apicontent.IsPathSegmentName(name)
}
