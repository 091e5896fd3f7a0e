package fake_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestCRDsBringTheirRules(t *testing.T) {
	c, s := builder(t).WithCRDs("testdata/crds").Build(), site()
	require.NoError(t, c.Create(t.Context(), s))
	require.Equal(t, 1, s.Spec.Replicas, "a default")

	s.Spec.Host = "other.example.com"
	require.ErrorContains(t, c.Update(t.Context(), s), "host is immutable")
	s = stored(t, c, s)
	s.Status.Phase = "Lost"
	require.ErrorContains(t, c.Status().Update(t.Context(), s), `Unsupported value: "Lost"`)

	scale := &autoscalingv1.Scale{Spec: autoscalingv1.ScaleSpec{Replicas: 3}}
	require.NoError(t, c.SubResource("scale").Update(t.Context(), s, client.WithSubResourceBody(scale)))
	require.Equal(t, 3, stored(t, c, s).Spec.Replicas)

	region := object(t, `{apiVersion: example.com/v1, kind: Region, metadata: {name: a, namespace: ignored}, unknown: 1}`)
	require.NoError(t, c.Create(t.Context(), region))
	require.Empty(t, region.GetNamespace())
	require.NotContains(t, region.Object, "unknown")
	namespaced, err := c.IsObjectNamespaced(region)
	require.NoError(t, err)
	require.False(t, namespaced)

	region.SetAPIVersion("example.com/v2")
	require.ErrorContains(t, c.Get(t.Context(), client.ObjectKeyFromObject(region), region), "calls no conversion webhook")
	region.SetAPIVersion("example.com/v3")
	require.True(t, meta.IsNoMatchError(c.Get(t.Context(), client.ObjectKeyFromObject(region), region)))
}

func TestAFixtureNeedNotFitItsCRD(t *testing.T) {
	s := &Site{Namespace: "default", Name: "a", Generation: 4, Spec: SiteSpec{Replicas: 2}, Status: SiteStatus{Phase: "Lost"}}
	c := builder(t, s).WithCRDs("testdata/crds").Build()
	require.Equal(t, s, stored(t, c, s))

	s.Spec.Replicas = 3
	require.NoError(t, c.Update(t.Context(), s))
	require.EqualValues(t, 5, s.Generation)
	s.Spec.Replicas = -1
	require.True(t, apierrors.IsInvalid(c.Update(t.Context(), s)))
}

func TestApplyMergesByTheSchemaOfACRD(t *testing.T) {
	apply := func(c client.Client, port string) (any, error) {
		u := object(t, `{apiVersion: example.com/v1, kind: Site, metadata: {name: a}, spec: {host: a, ports: [{name: `+port+`}]}}`)
		err := c.Apply(t.Context(), client.ApplyConfigurationFromUnstructured(u), client.FieldOwner(port))
		return u.Object["spec"].(map[string]any)["ports"], err
	}
	converter := managedfields.NewDeducedTypeConverter()
	c := builder(t).WithCRDs("testdata/crds").WithTypeConverters(converter).Build()
	_, err := apply(c, "http")
	require.NoError(t, err)
	ports, err := apply(c, "https")
	require.NoError(t, err)
	require.Len(t, ports, 2)

	_, err = apply(builder(t).WithTypeConverters(converter).Build(), "http")
	require.ErrorContains(t, err, "pass the CRD to WithCRDs")
}

func TestBadCRDFiles(t *testing.T) {
	good, err := os.ReadFile("testdata/crds/sites.yaml")
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "crd.yaml") // The same path must be read again each time.
	for want, edit := range map[string][2]string{
		"undeclared reference to 'elf'":                 {"rule: self", "rule: elf"},
		"want apiextensions.k8s.io/v1":                  {"k8s.io/v1", "k8s.io/v1beta1"},
		"document 1: ":                                  {"group: example.com", "group: ["},
		"regions.example.com has a name of another CRD": {"kind: Region", "kind: Site"},
	} {
		require.NoError(t, os.WriteFile(file, []byte(strings.Replace(string(good), edit[0], edit[1], 1)), 0o600))
		err := buildError(builder(t).WithCRDs(file))
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, file)
	}
}

func TestDerivedKinds(t *testing.T) {
	t.Run("the status subresource is the builder's choice", func(t *testing.T) {
		s := site()
		require.True(t, apierrors.IsNotFound(builder(t, s).Build().Status().Update(t.Context(), s)))

		c := builder(t, s).WithStatusSubresource(s).Build()
		s.Spec.Replicas, s.Status.Phase = 2, "Ready"
		require.NoError(t, c.Status().Update(t.Context(), s))
		require.Equal(t, SiteStatus{Phase: "Ready"}, s.Status)
		require.Equal(t, site().Spec, s.Spec)
	})

	t.Run("versions share their objects", func(t *testing.T) {
		c := builder(t, site()).Build()
		u := stored(t, c, object(t, `{apiVersion: example.com/v2, kind: Site, metadata: {namespace: default, name: shop}}`))
		u.SetLabels(map[string]string{"by": "v2"})
		require.NoError(t, c.Update(t.Context(), u))
		require.Equal(t, "1000", u.GetResourceVersion())
		require.Equal(t, u.GetLabels(), stored(t, c, site()).Labels)
	})

	t.Run("the scope is the mapper's, or either", func(t *testing.T) {
		mapper := meta.NewDefaultRESTMapper(nil)
		mapper.Add(schema.GroupVersionKind{Group: "example.com", Version: "v1", Kind: "Site"}, meta.RESTScopeRoot)
		require.Empty(t, stored(t, builder(t, site()).WithRESTMapper(mapper).Build(), site()).Namespace)

		c, s := builder(t).Strict().Build(), &Site{Name: "a"}
		require.NoError(t, c.Create(t.Context(), s))
		require.Empty(t, s.Namespace)
		require.NoError(t, c.DeleteAllOf(t.Context(), &Site{}))
		require.False(t, exists(t, c, s))
	})
}
