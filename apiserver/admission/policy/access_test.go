package policy_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/admission/policy"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
)

func TestAccessToParameters(t *testing.T) {
	p := start(t)
	const secrets, widgets = "paramKind: {apiVersion: v1, kind: Secret}", "paramKind: {apiVersion: example.com/v1, kind: Widget}"
	const rules = "matchConstraints: {resourceRules: [{apiGroups: [a], apiVersions: [v1], operations: [CREATE], resources: [a]}]}"
	for name, params := range map[string]string{"secrets": secrets, "widgets": widgets} {
		p.apply(fmt.Sprintf(`%sValidatingAdmissionPolicy
metadata: {name: %s}
spec: {%s, %s, validations: [{expression: "true"}]}`, head, name, rules, params))
		p.apply(fmt.Sprintf(`%sMutatingAdmissionPolicy
metadata: {name: %s}
spec: {%s, %s, reinvocationPolicy: Never, mutations: [{patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{}"}}]}`, head, name, rules, params))
	}
	plugin := policy.New(p.client)
	for _, c := range []struct{ kind, spec, old, needs, denial string }{
		{kind: "Policy"},
		{kind: "Policy", spec: secrets, old: secrets},
		{"Policy", secrets, "", "get /v1/secrets */*", `spec.paramKind: Forbidden: user &{bob  [dev] map[]} must have "get" permission on all objects`},
		{"Policy", widgets, secrets, "get example.com/v1/* */*", "(kind=Widget, apiVersion=example.com/v1)"},
		{kind: "PolicyBinding", spec: "policyName: secrets"},
		{"PolicyBinding", "policyName: secrets, paramRef: {namespace: shop, name: a}", "", "get /v1/secrets shop/a", `spec.paramRef: Forbidden: user &{bob  [dev] map[]} does not have "get"`},
		{"PolicyBinding", "policyName: secrets, paramRef: {selector: {}}", "policyName: secrets", "list /v1/secrets /", `does not have "list" permission on the object`},
		{"PolicyBinding", "policyName: widgets, paramRef: {name: a}", "", "get example.com/v1/* /a", "unable to resolve paramKind &{example.com/v1 Widget}"},
		{"PolicyBinding", "policyName: missing, paramRef: {name: a}", "", "get */*/* /a", "unable to get policy missing"},
	} {
		for _, prefix := range []string{"ValidatingAdmission", "MutatingAdmission"} {
			t.Run(prefix+c.kind+" "+c.spec, func(t *testing.T) {
				r := p.write(prefix+c.kind, c.spec, c.old)
				granted := c.needs
				r.User = authn.User{Name: "bob", Groups: []string{"dev"}}
				r.Authorizer = authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
					return authz.Decision{Allowed: granted == fmt.Sprintf("%s %s/%s/%s %s/%s", a.Verb, a.Group, a.Version, a.Resource, a.Namespace, a.Name)}, nil
				})
				require.NoError(t, plugin.Validate(t.Context(), r))
				if c.needs == "" {
					return
				}
				granted = ""
				err := plugin.Validate(t.Context(), r)
				require.True(t, apierrors.IsInvalid(err), err)
				require.ErrorContains(t, err, c.denial)
				r.User.Groups = []string{authn.GroupMasters}
				require.NoError(t, plugin.Validate(t.Context(), r))
			})
		}
	}
}

// write returns the request to create an object with a spec, or to update one if old is not empty.
func (p *plane) write(kindName, spec, old string) *admission.Request {
	p.t.Helper()
	manifest := func(spec string) string { return head + kindName + "\nmetadata: {name: x}\nspec: {" + spec + "}" }
	list, err := p.server.Kinds().DecodeManifest([]byte(manifest(spec) + "\n---\n" + manifest(old)))
	require.NoError(p.t, err)
	r := &admission.Request{Verb: client.Create, Kind: list[0].Kind, Name: "x", Object: list[0].Object, Kinds: p.server.Kinds()}
	if old != "" {
		r.Verb, r.Old = client.Update, list[1].Object
	}
	return r
}
