package e2e_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
)

// TestManifestWithItsDefinition applies a CRD and objects of its kind at once, in-process and over HTTPS.
func TestManifestWithItsDefinition(t *testing.T) {
	cluster := start(t, keelson.Config{Listen: "127.0.0.1:0", Without: keelson.Scheduler})
	config, err := cluster.Kubeconfig(t.Context())
	require.NoError(t, err)
	remote, err := https.New(https.Config{Server: config.Server, CAData: config.CAData, CertData: config.CertData, KeyData: config.KeyData})
	require.NoError(t, err)
	defer remote.Close()
	for group, c := range map[string]client.Client{"a.example.com": cluster.Client(), "b.example.com": remote} {
		manifest := []byte(`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ships.` + group + `}
spec:
  group: ` + group + `
  scope: Namespaced
  names: {plural: ships, kind: Ship}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {size: {type: integer, default: 3}}}}}]
---
{apiVersion: ` + group + `/v1, kind: Ship, metadata: {name: mary}}
`)
		for range 2 {
			out, err := client.Apply(t.Context(), c, cluster.Kinds(), manifest)
			require.NoError(t, err, group)
			require.Len(t, out, 2)
			require.Equal(t, "mary", out[1].GetName())
		}
	}
}

// BenchmarkDefinitions applies large CRDs, one after the other. Each must cost as much as the first.
//
//	go test ./internal/tests/e2e -run xxx -bench Definitions -benchtime 1000x
func BenchmarkDefinitions(b *testing.B) {
	cluster := start(b, keelson.Config{})
	kinds := cluster.Kinds()
	words := strings.Repeat("what it is for ", 5)
	var fields strings.Builder
	for i := range 60 {
		fmt.Fprintf(&fields, "field%d: {type: object, description: %s, properties: {", i, words)
		for j := range 10 {
			fmt.Fprintf(&fields, "part%d: {type: string, description: %s, maxLength: 100}, ", j, words)
		}
		fields.WriteString("}}, ")
	}
	made := 0
	for b.Loop() {
		_, err := client.Apply(b.Context(), cluster.Client(), kinds, fmt.Appendf(nil, `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: things.g%[1]d.example.com}
spec:
  group: g%[1]d.example.com
  scope: Namespaced
  names: {plural: things, kind: Thing}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {%[2]s}}}}}}]
---
{apiVersion: g%[1]d.example.com/v1, kind: Thing, metadata: {name: first}}
`, made, fields.String()))
		require.NoError(b, err)
		made++
	}
}
