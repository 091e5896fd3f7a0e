package vary

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestHas(t *testing.T) {
	for schema, paths := range map[*Schema]map[string]bool{
		schemaOf(t, kind.Service.Kind()): {
			"spec.ports[].port": true, "status.conditions": true, "spec.ports.port": false, "spec.ports[0]": false,
			"spec.ports[].targetPort.x": false, "spec[]": false, "spec.": false, "": false,
		},
		schemaOf(t, kind.ConfigMap.Kind()): {"data.app.conf": true, "data.a[]": false, "status.observedGeneration": false},
		custom(t, "a: {x-kubernetes-preserve-unknown-fields: true}, b: {type: object, additionalProperties: false}"): {
			"spec.a.b[].c": true, "spec.b.c": false, "metadata.labels.a.b/c": true,
		},
	} {
		for path, want := range paths {
			require.Equal(t, want, schema.Has(path), path)
		}
	}
}
