package crd_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/crd"
)

// The expected results in this file are those of kube-apiserver 1.37.

func (p *plane) patch(path, body string) (int, map[string]any) {
	p.t.Helper()
	return p.send("PATCH", path, body, "Content-Type", "application/merge-patch+json")
}

func (p *plane) apply(version, manager, spec string) (int, map[string]any) {
	p.t.Helper()
	inVersion := strings.NewReplacer("/v1", "/"+version)
	return p.send("PATCH", inVersion.Replace(all)+"/a?fieldManager="+manager, inVersion.Replace(game("a", spec)), "Content-Type", "application/apply-patch+yaml")
}

// redefine replaces the spec of the CRD of games.
func (p *plane) redefine(manifest string) {
	p.t.Helper()
	code, out := p.patch(definitions+"/games.example.com", manifest)
	require.Equal(p.t, 200, code, "%v", out)
}

// versioned is a CRD of games with the given versions.
func versioned(versions ...string) string {
	manifest, _, _ := strings.Cut(games(""), "  versions:")
	return manifest + "  versions: [" + strings.Join(versions, ", ") + "]"
}

func version(name, options, properties string) string {
	return fmt.Sprintf("{name: %s, %s, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {%s}}}}}}", name, options, properties)
}

func TestApplyAcrossVersions(t *testing.T) {
	p := start(t, crd.Config{})
	beta := version("v1beta1", "served: true", "a: {type: string}, c: {type: string, default: beta}")
	stable := version("v1", "served: true, storage: true, subresources: {status: {}}", "a: {type: string}, b: {type: string, default: d}")
	p.define(versioned(beta, stable))
	code, out := p.apply("v1beta1", "m", `{a: "1"}`)
	require.Equal(t, 201, code)
	require.Equal(t, map[string]any{"a": "1"}, out["spec"], "the storage version prunes c, and a read does not default it")
	require.Equal(t, map[string]any{"a": "1", "b": "d"}, p.ok("GET", all+"/a", "")["spec"])
	p.bad(404, "GET", strings.Replace(all, "v1", "v1beta1", 1)+"/a/status", "")

	for _, served := range []string{"served: true", "served: false"} {
		p.redefine(versioned(strings.Replace(beta, "served: true", served, 1), stable))
		code, out = p.apply("v1", "m", `{a: "1"}`)
		require.Equal(t, 500, code)
		require.Equal(t, ".spec.b: field not declared in schema", out["message"])
	}

	p.redefine(versioned(stable))
	code, out = p.apply("v1", "m", `{a: "1"}`)
	require.Equal(t, 500, code)
	require.Equal(t, "request to convert CR to an invalid group/version: example.com/v1beta1", out["message"])
	code, _ = p.patch(all+"/a", `{spec: {a: "2"}}`)
	require.Equal(t, 200, code, "the object can still be updated")
	code, _ = p.patch(all+"/a", `{metadata: {managedFields: [{}]}}`)
	require.Equal(t, 200, code)
	code, _ = p.apply("v1", "m", `{a: "2"}`)
	require.Equal(t, 200, code, "and applied once the stale entry is gone")
}

func TestStatusApplyIgnoresTheSpecOfOtherVersions(t *testing.T) {
	p := start(t, crd.Config{})
	const served, fields = "served: true, subresources: {status: {}}", "a: {type: string}"
	p.define(versioned(version("v1beta1", served, fields), version("v1", served+", storage: true", fields)))
	code, _ := p.apply("v1beta1", "user", `{a: "1"}`)
	require.Equal(t, 201, code)
	code, out := p.send("PATCH", all+"/a/status?fieldManager=controller", game("a", `{a: "2"}`), "Content-Type", "application/apply-patch+yaml")
	require.Equal(t, 200, code, "%v", out)
	require.Equal(t, map[string]any{"a": "1"}, out["spec"])
}

func TestScaleThatTheStorageVersionLacks(t *testing.T) {
	p := start(t, crd.Config{})
	const scaled, fields = "served: true, subresources: {scale: {specReplicasPath: .spec.a, statusReplicasPath: .status.a}}", "a: {type: integer}"
	p.define(versioned(version("v1", scaled, fields), version("v2", "served: true, storage: true", fields)))
	p.ok("POST", all, game("a", "{a: 1}"))
	p.ok("GET", all+"/a/scale", "")
	code, out := p.patch(all+"/a/scale", "{spec: {replicas: 2}}")
	require.Equal(t, 200, code, "%v", out)
	require.EqualValues(t, 2, p.ok("GET", allV2+"/a", "")["spec"].(map[string]any)["a"])
}

func TestObjectInAFormerStorageVersionKeepsItsFields(t *testing.T) {
	p := start(t, crd.Config{})
	const old, next = "a: {type: string}, c: {type: string}", "a: {type: string}, b: {type: string, default: d}"
	p.define(versioned(version("v1", "served: true, storage: true", old)))
	p.ok("POST", all, game("a", "{a: x, c: z}"))
	p.redefine(versioned(version("v1", "served: true", old), version("v2", "served: true, storage: true", next)))
	require.Equal(t, map[string]any{"a": "x", "c": "z"}, p.ok("GET", all+"/a", "")["spec"])
	require.Equal(t, map[string]any{"a": "x"}, p.ok("GET", allV2+"/a", "")["spec"])
}

func TestRuleErrorsNameTheMessage(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(withRules(`{rule: "10 / self.min > 0", message: min must be small}`))
	require.Contains(t, p.bad(422, "POST", all, game("a", "{}")), `spec: Invalid value: "object": no such key: min evaluating rule: min must be small`)
	require.Contains(t, p.bad(422, "POST", all, game("a", "{min: 0}")), `division by zero evaluating rule: min must be small`)
}

func TestRatchetingOfRules(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(withRules(`{rule: "true"}`))
	p.ok("POST", all, game("a", "{min: 1}"))
	p.redefine(withRules(`{rule: "self.min > 1", message: too small}`))
	for _, path := range []string{"/a", "/a/status"} {
		code, out := p.patch(all+path, "{metadata: {labels: {a: b}}, status: {a: b}}")
		require.Equal(t, 200, code)
		require.Contains(t, out["$warnings"], "spec: Invalid value: too small")
	}
	p.redefine(withRules(`{rule: "self.max > 1"}`))
	code, out := p.patch(all+"/a", "{metadata: {labels: {a: c}}}")
	require.Equal(t, 422, code, "a rule that cannot be evaluated is not ratcheted")
	require.Contains(t, out["message"], "no such key: max")
}

func TestEmbeddedResources(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(games("pod: {type: object, x-kubernetes-embedded-resource: true, properties: {spec: {type: object}}}"))
	pod := func(meta string) string { return "{pod: {apiVersion: v1, kind: Pod, metadata: " + meta + "}}" }
	require.Contains(t, p.bad(400, "POST", all+"?fieldValidation=Strict", game("b", pod("{other: x}"))), `unknown field "spec.pod.metadata.other"`)
	require.Contains(t, p.bad(400, "POST", all, game("b", pod("{labels: 1}"))), `spec.pod.metadata: Invalid value`)
	require.Contains(t, p.bad(422, "POST", all, game("b", pod("{labels: {a: '?'}}"))), `spec.pod.metadata.labels: Invalid value: "?"`)
	code, out := p.apply("v1", "m", pod("{name: x, labels: {}}"))
	require.Equal(t, 201, code, "%v", out)
	require.Equal(t, map[string]any{"name": "x"}, out["spec"].(map[string]any)["pod"].(map[string]any)["metadata"])
}

func TestStoredEmbeddedResourceStaysUpdatable(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(games("pod: {type: object, x-kubernetes-preserve-unknown-fields: true}"))
	p.ok("POST", all, game("a", "{pod: {apiVersion: v1, kind: Pod, metadata: {name: a/b, labels: 1}}}"))
	p.redefine(games("pod: {type: object, x-kubernetes-preserve-unknown-fields: true, x-kubernetes-embedded-resource: true}"))
	code, out := p.patch(all+"/a", "{spec: {replicas: 1}}")
	require.Equal(t, 200, code, "%v", out)
	require.Equal(t, map[string]any{"name": "a/b"}, out["spec"].(map[string]any)["pod"].(map[string]any)["metadata"])
}

func TestEmbeddedResourceOfTheStorageVersion(t *testing.T) {
	p := start(t, crd.Config{})
	const free = "pod: {type: object, x-kubernetes-preserve-unknown-fields: true"
	p.define(versioned(version("v1", "served: true", free+"}"), version("v2", "served: true, storage: true", free+", x-kubernetes-embedded-resource: true}")))
	require.Contains(t, p.bad(422, "POST", all, game("a", "{pod: {apiVersion: v1, kind: 1}}")), "spec.pod.kind: Invalid value: 1: must be a string")
	p.ok("POST", all, game("a", `{pod: {apiVersion: v1, kind: ""}}`))
	code, out := p.patch(allV2+"/a", "{metadata: {labels: {a: b}}}")
	require.Equal(t, 422, code, "an empty kind is not ratcheted")
	require.Contains(t, out["message"], `spec.pod.kind: Invalid value: "": must not be empty`)
}

func TestNullsInEmbeddedMetadataArePruned(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(games("pod: {type: object, x-kubernetes-embedded-resource: true, properties: {metadata: {type: object, properties: {labels: {type: object, additionalProperties: {type: string}}}}}}"))
	out := p.ok("POST", all, game("a", "{pod: {apiVersion: v1, kind: Pod, metadata: {labels: {a: null, b: c}, annotations: {a: null}}}}"))
	want := map[string]any{"labels": map[string]any{"b": "c"}, "annotations": map[string]any{"a": ""}}
	require.Equal(t, want, out["spec"].(map[string]any)["pod"].(map[string]any)["metadata"])
}

func TestIncompleteMetadataSuppressesRules(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(withRules(`{rule: "self.min > 0", message: too small}`))
	p.ok("POST", all, game("a", "{min: 1}"))
	for meta, want := range map[string]string{
		"{ownerReferences: [{apiVersion: v1, kind: Pod, name: a}]}": "some validation rules were not checked",
		"{annotations: {a: " + strings.Repeat("b", 256<<10) + "}}":  "some validation rules were not checked",
		"{labels: {a: '?'}}": "too small",
	} {
		code, out := p.patch(all+"/a", "{spec: {min: 0}, metadata: "+meta+"}")
		require.Equal(t, 422, code)
		require.Contains(t, out["message"], want)
	}
}

func TestRulesOfItemsAreCheckedInAnInvalidList(t *testing.T) {
	p := start(t, crd.Config{})
	message := p.bad(422, "POST", definitions, games(`list: {type: array, x-kubernetes-list-type: map, items: {type: string, x-kubernetes-validations: [{rule: "1"}]}}`))
	require.Contains(t, message, "items.type: Invalid value")
	require.Contains(t, message, "must evaluate to a bool")
}

func TestScaleWithoutReplicas(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(games(""))
	p.ok("POST", all, game("a", "{}"))
	require.Contains(t, p.bad(500, "GET", all+"/a/scale", ""), `the spec replicas field ".spec.replicas" does not exist`)
	code, _ := p.patch(all+"/a/scale", "{metadata: {labels: {a: b}}}")
	require.Equal(t, 400, code)
	code, _ = p.patch(all+"/a/scale", "{spec: {replicas: 1}}")
	require.Equal(t, 200, code)
}

func TestDefaultIgnoresClosedAlternatives(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(games("x: {type: object, properties: {a: {type: string}}, anyOf: [{additionalProperties: false}], default: {a: b}}"))
	require.Contains(t, p.bad(422, "POST", all, game("a", "{x: {a: b}}")), "forbidden property", "objects are still held to them")
}
