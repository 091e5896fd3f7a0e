package crd_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/crd"
)

// TestInvalidCABundle uses the placeholder that manifests have until a controller injects the bundle.
func TestInvalidCABundle(t *testing.T) {
	const name, version = "things.example.com", "/apis/example.com/v1"
	p := start(t, crd.Config{})
	p.ok("POST", definitions, `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: `+name+`}
spec:
  group: example.com
  scope: Cluster
  names: {kind: Thing, plural: things}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
  conversion:
    strategy: Webhook
    webhook: {conversionReviewVersions: [v1], clientConfig: {caBundle: Cg==, service: {namespace: default, name: absent}}}`)
	require.False(t, crd.InForce(p.waitFor(name, crd.NamesAccepted)))
	p.ok("POST", version+"/things", `{apiVersion: example.com/v1, kind: Thing, metadata: {name: a}}`)
	p.bad(http.StatusNotFound, "GET", version, "")
	require.NotContains(t, fmt.Sprint(p.ok("GET", "/openapi/v3", "")), "example.com")

	p.ok("PATCH", definitions+"/"+name, `{spec: {conversion: null}}`, "Content-Type", "application/merge-patch+json")
	p.waitFor(name, crd.Established)
	p.ok("GET", version+"/things/a", "")
	p.ok("GET", version, "")
	require.Contains(t, fmt.Sprint(p.ok("GET", "/openapi/v3", "")), "example.com")
}
