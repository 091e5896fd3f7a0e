package policy_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// mutating replaces the named policy for Deployments and its binding. An expression that starts with a bracket is a JSON patch.
func (p *plane) mutating(name, expression, spec string) {
	p.t.Helper()
	require.NoError(p.t, client.IgnoreNotFound(client.For(p.client, kind.MutatingAdmissionPolicy).Delete(p.t.Context(), "", name)))
	require.NoError(p.t, client.IgnoreNotFound(client.For(p.client, kind.MutatingAdmissionPolicyBinding).Delete(p.t.Context(), "", name)))
	how := "ApplyConfiguration, applyConfiguration"
	if expression[0] == '[' {
		how = "JSONPatch, jsonPatch"
	}
	if !strings.Contains(spec, "reinvocationPolicy") {
		spec = "reinvocationPolicy: Never, " + spec
	}
	p.apply(fmt.Sprintf(`%sMutatingAdmissionPolicy
metadata: {name: %s}
spec: {mutations: [{patchType: %s: {expression: %q}}],
  matchConstraints: {resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments, deployments/scale]}]}, %s}
---
%[1]sMutatingAdmissionPolicyBinding
metadata: {name: %[2]s}
spec: {policyName: %[2]s}`, head, name, how, expression, spec))
}

// team creates and deletes a Deployment with the label team=a, and returns the value that was stored.
func (p *plane) team() (string, error) {
	resp, err := p.try(deployment("web", "1"))
	if err != nil {
		return "", err
	}
	require.NoError(p.t, client.For(p.client, kind.Deployment).Delete(p.t.Context(), "shop", "web"))
	return resp.Object.GetLabels()["team"], nil
}

func TestMutationResults(t *testing.T) {
	p := start(t)
	add := func(path, value string) string {
		return fmt.Sprintf("[JSONPatch{op: 'add', path: '%s', value: %s}]", path, value)
	}
	label := func(value string) string { return "Object{metadata: Object.metadata{labels: {'team': " + value + "}}}" }
	const team, set = "/metadata/labels/team", "JSONPatch{op: 'add', path: '/metadata/labels/team', value: 'b'}]"
	for _, c := range []struct {
		expression string
		code       int32  // under failurePolicy Fail; 0 means success
		want       string // the label, or a part of the error
	}{
		{add("/spec/nope", "1"), 500, `strict decoding error: unknown field "spec.nope"`},
		{add("spec/paused", "true"), 500, `strict decoding error: unknown field "paused"`},
		{add(team, "1"), 500, "cannot unmarshal number"},
		{add(team, "duration('90s')"), 0, "90s"},
		{add(team, "quantity('1')"), 403, "could not marshal to JSON"},
		{add("/spec/strategy", "Object.spec.strategy{type: null}"), 403, "could not marshal to JSON"},
		{add("/spec/strategy", "Object.spec.strategy{rollingUpdate: Object.wrong{}}"), 403, "type mismatch: unexpected type name"},
		{add("/spec/template/spec/containers", "[Object.any{name: 'c', image: 'i', resources: Object.other{}}]"), 0, "a"},
		{"[JSONPatch{op: 'test', path: '/spec/nope', value: null}, " + set, 0, "a"},
		{"[JSONPatch{op: 'test', path: '/spec/nope'}, " + set, 0, "b"},
		{"[JSONPatch{op: 'add', path: '/spec/paused'}, " + set, 0, "b"},
		{"[JSONPatch{op: 'copy', from: '/spec/nope', path: '/spec/paused'}, " + set, 0, "b"},
		{"[JSONPatch{op: 'bad', path: '/a'}]", 403, "JSON Patch: Unexpected kind: bad"},
		{"[JSONPatch{op: 'add', path: dyn(1)}]", 403, "unexpected type int64 for JSONPatchType 'path' field"},
		{"[JSONPatch{op: 'add', path: '/spec/x', value: lists.range(2000)}] + lists.range(40).map(i, JSONPatch{op: 'copy', from: '/spec', path: '/spec/x' + string(i)})", 403, "the patched object has"},
		{label("optional.of('b')"), 0, "b"},
		{label("null"), 403, ".metadata.labels.team: expected string"},
		{label("b'b'"), 403, ".metadata.labels.team: expected string"},
		{label("quantity('1')"), 403, ".metadata.labels.team: expected string"},
		{label("timestamp('2020-01-01T00:00:00Z')"), 403, ".metadata.labels.team: expected string"},
		{"Object{spec: Object.spec{replicas: 5u}}", 403, "expected numeric (int or float), got uint64"},
		{"Object{spec: {'replicas': 5}}", 0, "a"},
		{"Object{metadata: {'labels': {'team': 'b'}}}", 403, ".metadata.labels: expected map"},
		{"Object{metadata: Object.metadata{ownerReferences: [{'uid': 'u'}]}}", 403, "associative list with keys may not have non-map elements"},
		{"Object{spec: Object.spec{template: object.spec.template}}", 0, "a"},
	} {
		for _, policy := range []string{"Fail", "Ignore"} {
			p.mutating("m", c.expression, "failurePolicy: "+policy)
			got, err := p.team()
			switch {
			case c.code == 0:
				require.NoError(t, err, c.expression)
				require.Equal(t, c.want, got, c.expression)
			case c.code == 403 && policy == "Ignore":
				require.NoError(t, err, c.expression)
				require.Equal(t, "a", got, c.expression)
			default:
				require.ErrorContains(t, err, c.want, c.expression)
				require.Equal(t, c.code, err.(apierrors.APIStatus).Status().Code, c.expression)
			}
		}
	}
}

func TestReinvocation(t *testing.T) {
	p := start(t)
	const grow = "Object{metadata: Object.metadata{labels: {'team': object.metadata.labels.team + 'x'}}}"
	expect := func(want, why string) {
		t.Helper()
		got, err := p.team()
		require.NoError(t, err, why)
		require.Equal(t, want, got, why)
	}
	p.mutating("a", grow, "")
	expect("ax", "Never")
	p.mutating("a", grow, "reinvocationPolicy: IfNeeded")
	expect("axx", "a policy is reinvoked after its own mutation")

	p.mutating("a", grow, `reinvocationPolicy: IfNeeded, matchConditions: [{name: c, expression: "has(object.metadata.labels.late)"}]`)
	p.mutating("b", "Object{metadata: Object.metadata{labels: {'late': 'x'}}}", "")
	expect("a", "the second round invokes no policy for the first time")

	p.mutating("a", "Object{}", "")
	p.mutating("b", "[JSONPatch{op: 'remove', path: '/metadata/labels/team'}]", `matchConditions: [{name: c, expression: "object.metadata.labels.team == 'a'"}]`)
	_, err := p.team()
	require.ErrorContains(t, err, "policy 'b' with binding 'b' denied request: expression 'object.metadata.labels.team == 'a''", "conditions are evaluated in both rounds")
}

func TestAllFailuresAreReported(t *testing.T) {
	p := start(t)
	p.mutating("a", "Object{spec: object.nope}", "")
	p.mutating("b", "Object{}", "paramKind: {apiVersion: v1, kind: Nothing}")
	_, err := p.team()
	require.ErrorContains(t, err, "failed to configure policy")
	require.True(t, apierrors.IsForbidden(err), err)
	require.Len(t, err.(apierrors.APIStatus).Status().Details.Causes, 2)
}

func TestMutatingScale(t *testing.T) {
	p := start(t)
	p.apply(deployment("web", "1"))
	scale := func() error {
		_, err := p.client.Do(t.Context(), &client.Request{
			Verb: client.Patch, Kind: kind.Deployment.Kind(), Namespace: "shop", Name: "web", Subresource: "scale",
			PatchType: "application/merge-patch+json", PatchData: []byte(`{"spec": {"replicas": 2}}`),
		})
		return err
	}
	p.mutating("m", "Object{spec: Object.spec{replicas: 4}}", "")
	require.ErrorContains(t, scale(), "no corresponding type for autoscaling/v1, Kind=Scale")
	p.mutating("m", "[JSONPatch{op: 'replace', path: '/spec/replicas', value: 4}]", "")
	require.NoError(t, scale())
	stored, err := client.For(p.client, kind.Deployment).Get(t.Context(), "shop", "web")
	require.NoError(t, err)
	require.EqualValues(t, 4, *stored.Spec.Replicas)
}
