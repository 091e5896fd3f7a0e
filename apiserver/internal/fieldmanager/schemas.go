package fieldmanager

import (
	"reflect"

	"k8s.io/kube-openapi/pkg/schemaconv"
	smdschema "sigs.k8s.io/structured-merge-diff/v6/schema"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/openapi"
)

// typesFromSchemas converts the OpenAPI schemas of some kinds to merge types.
func typesFromSchemas(kinds *kind.Set) ([]smdschema.TypeDef, error) {
	converted, err := schemaconv.ToSchemaFromOpenAPI(openapi.Schemas(kinds), false)
	if err != nil {
		return nil, err
	}
	// kube-openapi returns the types of its own major version of structured-merge-diff, which depends on the Kubernetes release.
	var types []smdschema.TypeDef
	transcribe(reflect.ValueOf(&types).Elem(), reflect.ValueOf(converted.Types))
	return types, nil
}

// transcribe sets to, which is zero, from a value of the same structure whose types may be those of another package.
func transcribe(to, from reflect.Value) {
	switch {
	case from.IsZero():
	case from.Type() == to.Type():
		to.Set(from)
	case to.Kind() == reflect.Pointer:
		to.Set(reflect.New(to.Type().Elem()))
		transcribe(to.Elem(), from.Elem())
	case to.Kind() == reflect.Slice:
		to.Set(reflect.MakeSlice(to.Type(), from.Len(), from.Len()))
		for i := range from.Len() {
			transcribe(to.Index(i), from.Index(i))
		}
	case to.Kind() == reflect.Struct:
		for i := range to.NumField() {
			if f := to.Type().Field(i); f.IsExported() {
				transcribe(to.Field(i), from.FieldByName(f.Name))
			}
		}
	default:
		to.Set(from.Convert(to.Type()))
	}
}
