package crd

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/internal/collection/memo"
)

func schemaFrom(t *testing.T, text string) (p *JSONSchemaProps) {
	require.NoError(t, json.Unmarshal([]byte(text), &p))
	return p
}

func TestOnlyIdenticalSchemasShareADigest(t *testing.T) {
	seen := map[memo.Key]string{}
	for _, text := range []string{
		`null`, `{}`, `{"required": []}`, `{"required": [""]}`, `{"required": ["a", "b"]}`, `{"required": ["ab"]}`, `{"properties": {}}`,
		`{"maximum": 0}`, `{"minimum": 0}`, `{"maximum": 0.5}`, `{"maxItems": 1}`, `{"maxItems": 2}`, `{"default": 1}`, `{"default": 2}`,
		`{"nullable": true}`, `{"additionalProperties": false}`, `{"additionalProperties": true}`, `{"additionalProperties": {}}`,
		`{"properties": {"a": {}, "b": {"type": "string"}, "c": {}}}`, `{"properties": {"a": {"type": "string"}, "b": {}, "c": {}}}`,
		`{"items": {"x-kubernetes-validations": [{"rule": "true"}]}}`, `{"items": {"x-kubernetes-validations": [{"rule": "false"}]}}`,
	} {
		key, _ := digest(schemaFrom(t, text))
		again, _ := digest(schemaFrom(t, text))
		require.Equal(t, key, again, text)
		require.Empty(t, seen[key], text)
		seen[key] = text
	}
}

func TestAValidSchemaIsCheckedAgainForAStatusSubresource(t *testing.T) {
	p := schemaFrom(t, `{"type": "object", "minProperties": 1}`)
	for range 2 {
		require.Empty(t, validateSchemaOnce(expr.NewStrictEnv, p, false, field.NewPath("schema")))
		require.NotEmpty(t, validateSchemaOnce(expr.NewStrictEnv, p, true, field.NewPath("schema")))
	}
}
