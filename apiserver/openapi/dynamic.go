package openapi

import (
	"encoding/json"
	"reflect"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

var objectMetaType = reflect.TypeFor[metav1.ObjectMeta]()

// dynamic adds the schema of a kind without a Go type, as the kind gives it, with the fields that every object has.
func (b *builder) dynamic(k *kind.Kind, name string) {
	s := object("")
	if k.Schema != nil {
		given := &spec.Schema{}
		if err := json.Unmarshal(k.Schema(), given); err == nil { // who makes the kind has checked it
			s = given
		}
	} else {
		s.AddExtension(preserveUnknown, true)
	}
	b.addObjectFields(s)
	b.complete(s)
	b.made[name] = s
	b.given[name] = true
}

// addObjectFields adds apiVersion, kind and metadata to a schema.
func (b *builder) addObjectFields(s *spec.Schema) {
	s.SetProperty("apiVersion", described(*spec.StringProperty(), typeMetaDoc["apiVersion"]))
	s.SetProperty("kind", described(*spec.StringProperty(), typeMetaDoc["kind"]))
	s.SetProperty("metadata", b.reference(objectMetaType, objectDoc["metadata"]))
}

// complete adds what the extensions in a schema imply: the types of an int-or-string, and the fields of an embedded resource.
func (b *builder) complete(s *spec.Schema) {
	for name, p := range s.Properties {
		b.complete(&p)
		s.Properties[name] = p
	}
	if s.Items != nil && s.Items.Schema != nil {
		b.complete(s.Items.Schema)
	}
	if s.AdditionalProperties != nil && s.AdditionalProperties.Schema != nil {
		b.complete(s.AdditionalProperties.Schema)
	}
	if either, _ := s.Extensions.GetBool(intOrString); either {
		allowIntOrString(s)
	}
	if embedded, _ := s.Extensions.GetBool("x-kubernetes-embedded-resource"); !embedded {
		return
	}
	b.addObjectFields(s)
	for _, name := range []string{"kind", "apiVersion"} {
		if !slices.Contains(s.Required, name) {
			s.Required = append(s.Required, name)
		}
	}
}

// allowIntOrString names both types in an anyOf, unless the schema does so already.
func allowIntOrString(s *spec.Schema) {
	types := []spec.Schema{{SchemaProps: spec.SchemaProps{Type: []string{"integer"}}}, {SchemaProps: spec.SchemaProps{Type: []string{"string"}}}}
	switch {
	case reflect.DeepEqual(s.AnyOf, types), len(s.AllOf) > 0 && reflect.DeepEqual(s.AllOf[0].AnyOf, types):
	case len(s.AnyOf) == 0:
		s.AnyOf = types
	default:
		s.AllOf = slices.Insert(s.AllOf, 0, spec.Schema{SchemaProps: spec.SchemaProps{AnyOf: types}})
	}
}

// copySelectableFields gives a schema the selectable fields of another, if that has any.
func copySelectableFields(to, from *spec.Schema) {
	if from != nil && from.Extensions[selectableFields] != nil {
		to.AddExtension(selectableFields, from.Extensions[selectableFields])
	}
}

const (
	preserveUnknown  = "x-kubernetes-preserve-unknown-fields"
	intOrString      = "x-kubernetes-int-or-string"
	selectableFields = "x-kubernetes-selectable-fields"
)

// customToV2 is the schema of a custom resource without what OpenAPI v2 does not have, as kube-apiserver publishes it: a client that reads v2
// then knows less, and refuses nothing that the server accepts. Of an object that may have any fields it says no more than that it is
// one, because clients take the fields that are named for all that there are.
func customToV2(s *spec.Schema) *spec.Schema {
	if keep, _ := s.Extensions.GetBool(preserveUnknown); keep {
		out := &spec.Schema{SchemaProps: spec.SchemaProps{Type: []string{"object"}}}
		out.AddExtension(extensionGVK, s.Extensions[extensionGVK])
		copySelectableFields(out, s)
		return out
	}
	toV2(s)
	return s
}

func toV2(s *spec.Schema) {
	if len(s.AllOf) == 1 && s.AllOf[0].Ref.String() != "" { // the metadata
		s.Ref = s.AllOf[0].Ref
	}
	s.OneOf, s.AnyOf, s.AllOf, s.Not = nil, nil, nil, nil
	if keep, _ := s.Extensions.GetBool(preserveUnknown); keep || s.Nullable {
		s.Type, s.Items, s.Properties, s.AdditionalProperties, s.Required = nil, nil, nil, nil, nil
	}
	if either, _ := s.Extensions.GetBool(intOrString); either {
		s.Type = nil
	}
	s.Required = slices.DeleteFunc(s.Required, func(name string) bool { return s.Properties[name].Nullable }) // to clients of v2, null is nothing
	s.Nullable = false
	s.Default = nil
	if s.Items != nil && s.Items.Schema != nil {
		toV2(s.Items.Schema)
	}
	if s.AdditionalProperties != nil && s.AdditionalProperties.Schema != nil {
		toV2(s.AdditionalProperties.Schema)
	}
	for name, p := range s.Properties {
		toV2(&p)
		s.Properties[name] = p
	}
}
