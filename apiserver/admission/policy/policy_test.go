package policy_test

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	registration "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/admission/policy"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type plane struct {
	t      testing.TB
	server *apiserver.Server
	client client.Client
	notes  map[string]string // of the last write that was accepted
}

func start(t testing.TB, more ...*kind.Kind) *plane {
	p := &plane{t: t}
	st, err := store.Open(context.Background(), store.Config{})
	require.NoError(t, err)
	p.server, err = apiserver.New(st, apiserver.Config{
		Kinds: append(builtin.Kinds(), more...),
		Authorizer: authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			return authz.Decision{Allowed: a.Verb != "break" && !strings.HasPrefix(a.User.Name, "system:serviceaccount:"), Reason: "because"}, nil
		}),
		AdmissionFrom: func(c client.Client) []admission.Plugin {
			return []admission.Plugin{policy.New(c), {Name: "notes", Validate: func(_ context.Context, r *admission.Request) error {
				p.notes = r.Notes
				return nil
			}}}
		},
	})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- p.server.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-done)
		require.NoError(t, st.Close())
	})
	p.client = p.server.Client(authn.User{Name: "ann", Groups: []string{"dev"}})
	p.apply(`{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {stage: test}}}`)
	return p
}

func (p *plane) try(manifest string) (*client.Response, error) {
	p.t.Helper()
	list, err := p.server.Kinds().DecodeManifest([]byte(manifest))
	require.NoError(p.t, err)
	var resp *client.Response
	for _, d := range list {
		if resp, err = p.client.Do(p.t.Context(), &client.Request{Verb: client.Create, Kind: d.Kind, Object: d.Object}); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

func (p *plane) apply(manifest string) *client.Response {
	p.t.Helper()
	resp, err := p.try(manifest)
	require.NoError(p.t, err)
	return resp
}

const head = "apiVersion: admissionregistration.k8s.io/v1\nkind: "

// validating puts a policy about Deployments into force, under one name; binding is what its binding says beside the policy's name.
func (p *plane) validating(spec, binding string) {
	p.t.Helper()
	for name, k := range map[string]*kind.Kind{"p": kind.ValidatingAdmissionPolicy.Kind(), "b": kind.ValidatingAdmissionPolicyBinding.Kind()} {
		_, err := p.client.Do(p.t.Context(), &client.Request{Verb: client.Delete, Kind: k, Name: name})
		require.NoError(p.t, client.IgnoreNotFound(err))
	}
	p.apply(head + `ValidatingAdmissionPolicy
metadata: {name: p}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments]}]}
` + spec + "\n---\n" + head + `ValidatingAdmissionPolicyBinding
metadata: {name: b}
spec: {policyName: p` + binding + `}`)
}

func deployment(name string, replicas string) string {
	return `{apiVersion: apps/v1, kind: Deployment, metadata: {name: ` + name + `, namespace: shop, labels: {team: a}}, spec: {replicas: ` + replicas + `, selector: {matchLabels: {a: b}},
  template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: "example.com/i:1"}]}}}}`
}

const deny = ", validationActions: [Deny]"

// TestExpressions holds what expressions can see and do: each refuses the write with the text that is wanted, or (empty) accepts it.
func TestExpressions(t *testing.T) {
	p := start(t)
	p.apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: limits, namespace: shop, labels: {for: limits}}, data: {max: "2"}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: strict, namespace: shop, labels: {for: limits}}, data: {max: "1"}}`)
	const by = `deployments.apps "web" is forbidden: ValidatingAdmissionPolicy 'p' with binding 'b' denied request: `
	for _, c := range []struct{ spec, binding, want string }{
		{"  validations: [{expression: object.spec.replicas <= 5}]", deny, ""},
		{"  validations: [{expression: object.spec.replicas <= 2}]", deny, by + "failed expression: object.spec.replicas <= 2"},
		{"  validations: [{expression: object.spec.replicas <= 2, message: too many}]", deny, by + "too many"},
		{`  validations: [{expression: object.spec.replicas <= 2, message: "no", messageExpression: "'at most 2, not ' + string(object.spec.replicas)"}]`, deny, by + "at most 2, not 3"},
		{`  validations: [{expression: "false", message: "no", messageExpression: "object.nothing"}]`, deny, "must evaluate to string but got dyn"},
		{`  validations: [{expression: "false", message: "no", messageExpression: "string(object.nothing)"}]`, deny, by + "no"},
		{`  validations: [{expression: "request.operation == 'CREATE' && request.userInfo.username == 'ann' && request.resource.resource == 'deployments' && oldObject == null"}]`, deny, ""},
		{`  validations: [{expression: "namespaceObject.metadata.labels.stage == 'live'"}]`, deny, "failed expression: namespaceObject"},
		{`  validations: [{expression: "authorizer.requestResource.check('create').allowed() && !authorizer.group('').resource('pods').check('break').allowed()"}]`, deny, ""},
		{`  validations: [{expression: "authorizer.serviceAccount('shop', 'robot').path('/healthz').check('get').reason() != 'because'"}]`, deny, by},
		{"  variables: [{name: one, expression: object.spec.replicas}, {name: twice, expression: variables.one * 2}]\n  validations: [{expression: variables.twice == 7}]", deny, by + "failed expression: variables.twice == 7"},
		{`  validations: [{expression: "object.spec.nothing == 1"}]`, deny, by + "expression 'object.spec.nothing == 1' resulted in error: no such key: nothing"},
		{"  failurePolicy: Ignore\n" + `  validations: [{expression: "object.spec.nothing == 1"}]`, deny, ""},
		{`  validations: [{expression: "[1,2,3,4,5,6,7,8,9,10].all(a, [1,2,3,4,5,6,7,8,9,10].all(b, [1,2,3,4,5,6,7,8,9,10].all(c, [1,2,3,4,5,6,7,8,9,10].all(d, [1,2,3,4,5,6,7,8,9,10].all(e, [1,2,3,4,5,6,7,8,9,10].all(f, a+b+c+d+e+f > 0))))))"}]`, deny, "actual cost limit exceeded"},
		{"  matchConditions: [{name: big, expression: object.spec.replicas > 10}]\n  validations: [{expression: \"false\"}]", deny, ""},
		{"  paramKind: {apiVersion: v1, kind: ConfigMap}\n  validations: [{expression: object.spec.replicas <= int(params.data.max)}]", deny + ", paramRef: {name: limits, parameterNotFoundAction: Deny}", by + "failed expression"},
		{"  paramKind: {apiVersion: v1, kind: ConfigMap}\n  validations: [{expression: \"params.data.max != '1'\"}]", deny + ", paramRef: {selector: {matchLabels: {for: limits}}, parameterNotFoundAction: Deny}", by + "failed expression"},
		{"  paramKind: {apiVersion: v1, kind: ConfigMap}\n  validations: [{expression: \"false\"}]", deny + ", paramRef: {name: other, parameterNotFoundAction: Deny}", "failed to configure binding: no params found for policy binding with `Deny` parameterNotFoundAction"},
		{"  paramKind: {apiVersion: v1, kind: ConfigMap}\n  validations: [{expression: \"false\"}]", deny + ", paramRef: {name: other, parameterNotFoundAction: Allow}", ""},
		{"  paramKind: {apiVersion: v1, kind: Nothing}\n  validations: [{expression: \"false\"}]", deny, "failed to find resource referenced by paramKind: '/v1, Kind=Nothing'"},
		{"  validations: [{expression: \"false\"}]", deny + ", matchResources: {namespaceSelector: {matchLabels: {stage: live}}}", ""},
		{"  validations: [{expression: \"false\"}]", deny + ", matchResources: {excludeResourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [\"*\"], resources: [deployments], resourceNames: [web]}]}", ""},
	} {
		var err error
		if strings.Contains(c.want, "must evaluate") {
			_, err = p.try(head + "ValidatingAdmissionPolicy\nmetadata: {name: q}\nspec:\n  matchConstraints: {resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE], resources: [deployments]}]}\n" + c.spec)
		} else {
			p.validating(c.spec, c.binding)
			_, err = p.try(deployment("web", "3"))
		}
		if c.want == "" {
			require.NoError(t, err, c.spec)
			require.NoError(t, client.For(p.client, kind.Deployment).Delete(t.Context(), "shop", "web"))
		} else {
			require.ErrorContains(t, err, c.want, c.spec)
			require.True(t, apierrors.IsInvalid(err), "%s: %v", c.spec, err)
		}
	}
}

func TestActions(t *testing.T) {
	p := start(t)
	p.validating("  validations: [{expression: \"false\", message: hm, reason: Forbidden}]\n  auditAnnotations: [{key: size, valueExpression: string(object.spec.replicas)}, {key: none, valueExpression: \"''\"}]", ", validationActions: [Warn, Audit]")
	resp := p.apply(deployment("web", "3"))
	require.Equal(t, []string{"Validation failed for ValidatingAdmissionPolicy 'p' with binding 'b': hm"}, resp.Warnings)
	require.Equal(t, map[string]string{
		"p/size": "3",
		"validation.policy.admission.k8s.io/validation_failure": `[{"message":"hm","policy":"p","binding":"b","expressionIndex":0,"validationActions":["Warn","Audit"]}]`,
	}, p.notes)
	p.validating("  validations: [{expression: \"false\", message: hm, reason: Forbidden}]", deny)
	_, err := p.try(deployment("other", "3"))
	require.True(t, apierrors.IsForbidden(err), err)
	require.EqualValues(t, 403, err.(apierrors.APIStatus).Status().Code)
}

// TestWhatDoesNotCompile is refused when it is written, with the place of each mistake.
func TestWhatDoesNotCompile(t *testing.T) {
	p := start(t)
	rules := `{resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]}`
	for _, c := range []struct{ manifest, want string }{
		{"ValidatingAdmissionPolicy\nmetadata: {name: x}\nspec: {matchConstraints: " + rules + `, validations: [{expression: "objekt.x"}]}`, `spec.validations[0].expression: Invalid value: "objekt.x": compilation failed: ERROR: <input>:1:1: undeclared reference to 'objekt'`},
		{"ValidatingAdmissionPolicy\nmetadata: {name: x}\nspec: {matchConstraints: " + rules + `, validations: [{expression: "1"}]}`, `must evaluate to bool but got int`},
		{"ValidatingAdmissionPolicy\nmetadata: {name: x}\nspec: {matchConstraints: " + rules + `, validations: [{expression: "params.x == 1"}]}`, `undeclared reference to 'params'`},
		{"MutatingAdmissionPolicy\nmetadata: {name: x}\nspec: {reinvocationPolicy: Never, matchConstraints: " + rules + `, mutations: [{patchType: JSONPatch, jsonPatch: {expression: "[1]"}}]}`, `spec.mutations[0].jsonPatch.expression: Invalid value: "[1]": must evaluate to list(JSONPatch) but got list(int)`},
		{"ValidatingWebhookConfiguration\nmetadata: {name: x}\nwebhooks: [{name: a.b.c, sideEffects: None, admissionReviewVersions: [v1], clientConfig: {url: \"https://x/\"}, matchConditions: [{name: a, expression: \"x\"}]}]", `webhooks[0].matchConditions[0].expression: Invalid value: "x": compilation failed`},
	} {
		_, err := p.try(head + c.manifest)
		require.True(t, apierrors.IsInvalid(err), err)
		require.ErrorContains(t, err, c.want)
	}

	hooks := kind.MutatingWebhookConfiguration.New() // as somebody else's server may have stored it
	hooks.Webhooks = []registration.MutatingWebhook{{MatchConditions: []registration.MatchCondition{{Name: "a", Expression: "x"}}}}
	update := &admission.Request{Verb: client.Update, Kind: kind.MutatingWebhookConfiguration.Kind(), Object: hooks, Old: hooks}
	require.NoError(t, policy.New(p.client).Validate(t.Context(), update), "what is there already can be changed otherwise")
	update.Old = kind.MutatingWebhookConfiguration.New()
	require.True(t, apierrors.IsInvalid(policy.New(p.client).Validate(t.Context(), update)))
}

func TestMutations(t *testing.T) {
	p := start(t)
	mutate := func(name, again, mutations string) {
		p.apply(head + "MutatingAdmissionPolicy\nmetadata: {name: " + name + "}\nspec:\n  reinvocationPolicy: " + again + "\n  matchConstraints: {resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE], resources: [deployments]}]}\n" +
			"  mutations:\n" + mutations + "\n---\n" + head + "MutatingAdmissionPolicyBinding\nmetadata: {name: " + name + "}\nspec: {policyName: " + name + "}")
	}
	mutate("a", "IfNeeded", `  - {patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{metadata: Object.metadata{labels: {'size': string(object.spec.replicas)}}}"}}`)
	mutate("b", "Never", `  - {patchType: JSONPatch, jsonPatch: {expression: "[JSONPatch{op: 'test', path: '/spec/replicas', value: 1}, JSONPatch{op: 'replace', path: '/spec/replicas', value: 4}]"}}
  - {patchType: JSONPatch, jsonPatch: {expression: "[JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('example.com/by'), value: 'b'}]"}}
  - {patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{spec: Object.spec{template: Object.spec.template{spec: Object.spec.template.spec{containers: [Object.spec.template.spec.containers{name: 'side', image: 'example.com/side'}]}}}}"}}`)
	made := p.apply(deployment("one", "1")).Object.(*appsv1.Deployment)
	require.Equal(t, map[string]string{"team": "a", "size": "4", "example.com/by": "b"}, made.Labels, "a sees in a second round what b has changed")
	require.Len(t, made.Spec.Template.Spec.Containers, 2, "lists are merged by their keys")
	require.Equal(t, "example.com/i:1", made.Spec.Template.Spec.Containers[0].Image)
	require.EqualValues(t, 3, *p.apply(deployment("three", "3")).Object.(*appsv1.Deployment).Spec.Replicas, "the test failed, and the patch with it")

	for name, c := range map[string]struct{ expression, want string }{
		"wrong place": {"Object{spec: Object.metadata{}}", `type mismatch: unexpected type name "Object.metadata", expected "Object.spec"`},
		"atomic":      {"Object{spec: Object.spec{selector: Object.spec.selector{matchLabels: {'a': 'c'}}}}", "may not mutate atomic arrays, maps or structs: .spec.selector"},
		"unknown":     {"Object{spec: Object.spec{nothing: 1}}", ".spec.nothing: field not declared in schema"},
	} {
		mutate("wrong", "Never", `  - {patchType: ApplyConfiguration, applyConfiguration: {expression: "`+c.expression+`"}}`)
		_, err := p.try(deployment("never", "1"))
		require.ErrorContains(t, err, "policy 'wrong' with binding 'wrong' denied request: ", name)
		require.ErrorContains(t, err, c.want, name)
		require.Equal(t, metav1.StatusReasonInvalid, apierrors.ReasonForError(err), name)
		require.NoError(t, client.For(p.client, kind.MutatingAdmissionPolicy).Delete(t.Context(), "", "wrong"))
		require.NoError(t, client.For(p.client, kind.MutatingAdmissionPolicyBinding).Delete(t.Context(), "", "wrong"))
	}
}

// TestTypes holds what a checker finds, and that it says so in the policy's status.
func TestTypes(t *testing.T) {
	p := start(t)
	p.validating(`  validations: [{expression: "object.spec.replicas > 0 && object.metadata.labels['a'] == 'b' && object.spec.template.spec.containers.all(c, c.image != '')"}, {expression: "object.spec.replicsa > 1", messageExpression: "string(object.kind) + object.x"}]`, deny)
	c, err := policy.NewChecker(p.client, p.server.Kinds, nil)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	defer func() {
		cancel()
		require.NoError(t, <-done)
	}()
	view, err := client.Open(ctx, p.client, &client.Request{Verb: client.List, Kind: kind.ValidatingAdmissionPolicy.Kind()})
	require.NoError(t, err)
	defer func() { _ = view.Watcher.Close() }()
	found := view.Items[0].(*registration.ValidatingAdmissionPolicy)
	for found.Status.ObservedGeneration != found.Generation {
		e, err := view.Watcher.Next(ctx)
		require.NoError(t, err)
		found = e.Object.(*registration.ValidatingAdmissionPolicy)
	}
	require.Equal(t, []registration.ExpressionWarning{
		{FieldRef: "spec.validations[1].expression", Warning: "apps/v1, Kind=Deployment: ERROR: <input>:1:12: undefined field 'replicsa'\n | object.spec.replicsa > 1\n | ...........^\n"},
		{FieldRef: "spec.validations[1].messageExpression", Warning: "apps/v1, Kind=Deployment: ERROR: <input>:1:29: undefined field 'x'\n | string(object.kind) + object.x\n | ............................^\n"},
	}, found.Status.TypeChecking.ExpressionWarnings)
}
