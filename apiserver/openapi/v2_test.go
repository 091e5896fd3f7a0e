package openapi_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"

	openapi_v2 "github.com/google/gnostic-models/openapiv2"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"k8s.io/kube-openapi/pkg/validation/spec"
	kjson "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/openapi"
)

// everyKeyword uses each keyword that a CRD may have.
const everyKeyword = `{"type": "object", "title": "t", "description": "<é>", "externalDocs": {"description": "d", "url": "https://example.com"}, "required": ["spec"],
"x-kubernetes-validations": [{"rule": "self.a < 1 && true", "message": "no: 'yes'\n"}], "properties": {"spec": {"type": "object", "minProperties": 1, "maxProperties": 9, "properties": {
  "number": {"type": "number", "format": "double", "minimum": -1.5, "maximum": 1000000, "exclusiveMinimum": true, "exclusiveMaximum": true, "multipleOf": 0.5, "example": 2, "default": 1},
  "text": {"type": "string", "minLength": 1, "maxLength": 5, "pattern": "^a\\d$", "enum": ["true", "1", "a"]},
  "list": {"type": "array", "minItems": 1, "maxItems": 2, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"], "items": {"type": "object", "properties": {"k": {"type": "string"}}}},
  "map": {"type": "object", "additionalProperties": {"type": "integer", "nullable": true}},
  "open": {"type": "object", "additionalProperties": true},
  "port": {"x-kubernetes-int-or-string": true, "anyOf": [{"type": "integer"}, {"type": "string"}]}}}}}`

// crdKind returns the kind of a CRD, and counts in reads how often its schema is read.
func crdKind(group, name, schema string, reads *atomic.Int64) *kind.Kind {
	return kind.Must(kind.Dynamic(kind.Kind{Group: group, Version: "v1", Name: name, Namespaced: true, Schema: func() []byte {
		reads.Add(1)
		return []byte(schema)
	}, Strategy: kind.Strategy{Status: true, Scale: &kind.Scale{}}})).Kind()
}

func with(t testing.TB, kinds *kind.Set, more ...*kind.Kind) *kind.Set {
	out, err := kinds.Replace(nil, more)
	require.NoError(t, err)
	return out
}

// requireWhole checks that both forms of a v2 document are single gzip members with the same content, without duplicate keys or dangling
// references, and returns the document.
func requireWhole(t *testing.T, doc *openapi.Document) *spec.Swagger {
	t.Helper()
	inflate := func(f openapi.Form) []byte {
		compressed, err := doc.Gzip(f)
		require.NoError(t, err)
		z, err := gzip.NewReader(bytes.NewReader(compressed))
		require.NoError(t, err)
		z.Multistream(false)
		data, err := io.ReadAll(z)
		require.NoError(t, err)
		return data
	}
	text := inflate(openapi.JSON)
	duplicates, err := kjson.UnmarshalStrict(text, new(any))
	require.NoError(t, err)
	require.Empty(t, duplicates)
	var parsed spec.Swagger
	require.NoError(t, json.Unmarshal(text, &parsed))
	for _, rest := range strings.Split(string(text), `"$ref":"#/definitions/`)[1:] {
		name, _, _ := strings.Cut(rest, `"`)
		_, ok := parsed.Definitions[name]
		require.True(t, ok, "no definition of %s", name)
	}

	want, err := openapi_v2.ParseDocument(text)
	require.NoError(t, err)
	got := &openapi_v2.Document{}
	require.NoError(t, proto.Unmarshal(inflate(openapi.Protobuf), got))
	normalizeYAML(t, want.ProtoReflect())
	normalizeYAML(t, got.ProtoReflect())
	require.Len(t, got.GetPaths().GetPath(), len(parsed.Paths.Paths))
	for i, path := range want.GetPaths().GetPath() {
		require.True(t, proto.Equal(path, got.GetPaths().GetPath()[i]), "want %v\ngot %v", path, got.GetPaths().GetPath()[i])
	}
	for i, s := range want.GetDefinitions().GetAdditionalProperties() {
		require.True(t, proto.Equal(s, got.GetDefinitions().GetAdditionalProperties()[i]), "want %v\ngot %v", s, got.GetDefinitions().GetAdditionalProperties()[i])
	}
	require.True(t, proto.Equal(want, got))
	return &parsed
}

// normalizeYAML rewrites the free-form values in a message as canonical JSON.
func normalizeYAML(t *testing.T, m protoreflect.Message) {
	if value, ok := m.Interface().(*openapi_v2.Any); ok {
		data, err := yaml.YAMLToJSON([]byte(value.GetYaml()))
		require.NoError(t, err)
		value.Yaml = string(data)
		return
	}
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.Message() == nil:
		case field.IsList():
			for i := range v.List().Len() {
				normalizeYAML(t, v.List().Get(i).Message())
			}
		default:
			normalizeYAML(t, v.Message())
		}
		return true
	})
}

func TestV2IsAssembledFromParts(t *testing.T) {
	var old, added atomic.Int64
	kinds := with(t, set(t), crdKind("a.example.com", "Ship", everyKeyword, &old), crdKind("garden.example.com", "Bush", everyKeyword, &old))
	before := openapi.New(kinds, "v1.37.2")
	requireWhole(t, before.V2())
	firstHash, err := before.V2().Hash()
	require.NoError(t, err)

	old.Store(0)
	more := with(t, kinds, crdKind("a.example.com", "Boat", everyKeyword, &added), crdKind("b.example.com", "Ship", everyKeyword, &added))
	after := before.Follow(more)
	parsed := requireWhole(t, after.V2())
	require.Zero(t, old.Load(), "the parts of unchanged CRDs are reused")
	for _, path := range []string{"/api/v1/pods", "/apis/b.example.com/", "/apis/b.example.com/v1/", "/apis/a.example.com/v1/namespaces/{namespace}/boats/{name}/scale"} {
		require.NotNil(t, parsed.Paths.Paths[path].Get, path)
	}
	require.Contains(t, parsed.Definitions["io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions"].Extensions["x-kubernetes-group-version-kind"],
		map[string]any{"group": "b.example.com", "version": "v1", "kind": "DeleteOptions"})

	hashes := map[string]*openapi.Documents{}
	for _, docs := range []*openapi.Documents{after, openapi.New(more, "v1.37.2"), after.Follow(kinds)} {
		hash, err := docs.V2().Hash()
		require.NoError(t, err)
		hashes[hash] = docs
	}
	require.Len(t, hashes, 2, "the hash depends on the kinds alone")
	require.Contains(t, hashes, firstHash)

	alone, err := kind.NewSet(crdKind("a.example.com", "Ship", everyKeyword, &old))
	require.NoError(t, err)
	requireWhole(t, after.Follow(alone).V2())
}

func TestV2MergesOtherServers(t *testing.T) {
	var reads atomic.Int64
	docs := openapi.New(with(t, set(t), crdKind("far.example.com", "Replaced", everyKeyword, &reads)), "v1.37.2")
	others := []openapi.Other{
		{Path: "/apis/broken.example.com/v1", Document: []byte(`{"paths": {"/apis/broken.example.com/v1/x": {"get": {"parameters": [{"in": "nowhere"}]}}}}`)},
		{Path: "/apis/far.example.com/v1", Document: []byte(`{"swagger": "2.0", "parameters": {"pretty": {"name": "pretty", "in": "query", "type": "string"}},
"paths": {"/api/v1/pods": {}, "/apis/far.example.com/v1/plums": {"parameters": [{"$ref": "#/parameters/pretty"}], "get": {"responses": {"200": {"description": "OK", "schema": {"$ref": "#/definitions/com.example.a.v1.Ship"}}}}}},
"definitions": {"com.example.a.v1.Ship": {"description": "theirs", "properties": {"pod": {"$ref": "#/definitions/io.k8s.api.core.v1.Pod"}}}, "io.k8s.api.core.v1.Pod": {"description": "an older Pod"}}}`)},
	}
	parsed := requireWhole(t, docs.Merged(others))
	require.Contains(t, parsed.Parameters, "pretty")
	require.NotNil(t, parsed.Paths.Paths["/api/v1/pods"].Get)
	require.Nil(t, parsed.Paths.Paths["/apis/far.example.com/v1/replaceds"].Get)
	require.Nil(t, parsed.Paths.Paths["/apis/broken.example.com/v1/x"].Get)
	require.Equal(t, "an older Pod", parsed.Definitions["io.k8s.api.core.v1.Pod_v2"].Description)
	require.Equal(t, "theirs", parsed.Definitions["com.example.a.v1.Ship"].Description)

	// Equal definitions are shared.
	same, err := docs.V2().Bytes(openapi.JSON)
	require.NoError(t, err)
	parsed = requireWhole(t, docs.Merged([]openapi.Other{{Path: "/apis/far.example.com/v1", Document: same}}))
	require.NotNil(t, parsed.Paths.Paths["/apis/far.example.com/v1/replaceds"].Get)
	for name := range parsed.Definitions {
		require.NotContains(t, name, "_v2")
	}
	requireWhole(t, docs.Merged(others))

	// A new CRD takes the name of one of their definitions.
	parsed = requireWhole(t, docs.Follow(with(t, set(t), crdKind("a.example.com", "Ship", everyKeyword, &reads))).Merged(others))
	require.Equal(t, "t", parsed.Definitions["com.example.a.v1.Ship"].Title)
	schema := parsed.Paths.Paths["/apis/far.example.com/v1/plums"].Get.Responses.StatusCodeResponses[200].Schema
	require.Equal(t, "#/definitions/com.example.a.v1.Ship_v2", schema.Ref.String())
}

// BenchmarkV2WithCRDs measures the response that kubectl asks for: the first one, and the first after a new CRD. Each CRD has a
// group of its own and 100 fields.
func BenchmarkV2WithCRDs(b *testing.B) {
	var fields []string
	for i := range 100 {
		fields = append(fields, fmt.Sprintf(`"field%d": {"type": "string", "maxLength": 100, "description": "Field %[1]d %s"}`, i, strings.Repeat("has a purpose. ", 10)))
	}
	schema := `{"type": "object", "properties": {"spec": {"type": "object", "properties": {` + strings.Join(fields, ",") + `}}}}`
	var reads atomic.Int64
	theirs, err := openapi.New(set(b), "v1.37.2").V2().Bytes(openapi.JSON)
	require.NoError(b, err)
	request := func(docs *openapi.Documents) {
		doc := docs.Merged([]openapi.Other{{Path: "/apis/garden.example.com/v1", Document: theirs}}) // a cluster has metrics.k8s.io
		_, err := doc.Hash()
		require.NoError(b, err)
		_, err = doc.Gzip(openapi.Protobuf)
		require.NoError(b, err)
	}
	for _, n := range []int{0, 750} {
		var crds []*kind.Kind
		for i := range n {
			crds = append(crds, crdKind(fmt.Sprintf("g%d.example.com", i), "Thing", schema, &reads))
		}
		kinds := with(b, builtins(b), crds...)
		b.Run(fmt.Sprintf("first/%d", n), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				request(openapi.New(kinds, "v1.37.2"))
			}
		})
		b.Run(fmt.Sprintf("new/%d", n), func(b *testing.B) {
			b.ReportAllocs()
			docs := openapi.New(kinds, "v1.37.2")
			request(docs)
			for b.Loop() {
				request(docs.Follow(with(b, kinds, crdKind("new.example.com", "Thing", schema, &reads))))
			}
		})
	}
}
