package definitions

import (
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	v1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	structural "k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/defaulting"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/objectmeta"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/pruning"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/validation"
	"k8s.io/apiextensions-apiserver/pkg/registry/customresource"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// upstreamObject returns a new object as kube-apiserver would store it, and its validation errors.
func upstreamObject(t *testing.T, d *v1.CustomResourceDefinition, v v1.CustomResourceDefinitionVersion, object map[string]any) (map[string]any, []string) {
	t.Helper()
	var props apiextensions.JSONSchemaProps
	require.NoError(t, v1.Convert_v1_JSONSchemaProps_To_apiextensions_JSONSchemaProps(v.Schema.OpenAPIV3Schema, &props, nil))
	s, err := structural.NewStructural(&props)
	require.NoError(t, err)
	validator, _, err := validation.NewSchemaValidator(&props)
	require.NoError(t, err)
	var status *apiextensions.CustomResourceSubresourceStatus
	if v.Subresources != nil && v.Subresources.Status != nil {
		status = &apiextensions.CustomResourceSubresourceStatus{}
	}
	kind := schema.GroupVersionKind{Group: d.Spec.Group, Version: v.Name, Kind: d.Spec.Names.Kind}
	strategy := customresource.NewStrategy(nil, d.Spec.Scope == v1.NamespaceScoped, kind, validator, nil, s, status, nil, nil)

	u := &unstructured.Unstructured{Object: object}
	defaulting.Default(u.Object, s)
	pruning.Prune(u.Object, s, true)
	defaulting.PruneNonNullableNullsWithoutDefaults(u.Object, s)
	if err := objectmeta.Coerce(nil, u.Object, s, false, false); err != nil {
		return nil, []string{err.Error()}
	}
	strategy.PrepareForCreate(t.Context(), u)
	if u.GetName() == "" && u.GetGenerateName() != "" {
		u.SetName(u.GetGenerateName() + "x")
	}
	if errs := strategy.Validate(t.Context(), u); len(errs) > 0 {
		return nil, causes(apierrors.NewInvalid(kind.GroupKind(), u.GetName(), errs).ErrStatus)
	}
	defaulting.Default(u.Object, s) // as it is read from the store: status may have defaults
	delete(u.Object, "metadata")
	return u.Object, nil
}
