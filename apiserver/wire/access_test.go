package wire_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	rbacv1 "k8s.io/api/rbac/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/wire"
)

// telling allows what reviews need, gets of pods to admin, lists by selectors, and tells what it was asked.
type telling struct{ asked *authz.Attributes }

func (t telling) Authorize(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	if strings.HasSuffix(a.Resource, "reviews") {
		return authz.Decision{Allowed: a.Namespace != "closed"}, nil
	}
	*t.asked = a
	switch a.Verb {
	case "get":
		return authz.Decision{Allowed: a.Resource == "pods" && a.User.Name == "admin", Reason: "because"}, nil
	case "delete":
		return authz.Decision{Denied: true, Reason: "never"}, nil
	case "patch":
		return authz.Decision{}, errors.New("broken")
	}
	return authz.Decision{}, nil
}

func (telling) Rules(_ context.Context, user authn.User, namespace string) (authz.Rules, error) {
	return authz.Rules{Incomplete: true, Rules: []rbacv1.PolicyRule{
		{Verbs: []string{"get"}, APIGroups: []string{""}, Resources: []string{namespace}, ResourceNames: []string{user.Name}},
		{Verbs: []string{"get"}, NonResourceURLs: []string{"/x"}},
	}}, errors.New("one is missing")
}

func TestReviews(t *testing.T) {
	var asked authz.Attributes
	h := handler(t, &fake{}, func(c *wire.Config) { c.Authorizer = telling{&asked} })
	const self, other, local, rules = "selfsubjectaccessreviews", "subjectaccessreviews", "namespaces/shop/localsubjectaccessreviews", "selfsubjectrulesreviews"
	for _, tt := range []struct{ path, spec, want, asked string }{
		{self, `{resourceAttributes: {verb: get, resource: pods}}`, `"status":{"allowed":true,"reason":"because"}`, "admin get pods"},
		{self, `{resourceAttributes: {verb: list, resource: pods}}`, `"status":{"allowed":false}`, "admin list pods"},
		{self, `{nonResourceAttributes: {verb: delete, path: /x}}`, `"status":{"allowed":false,"denied":true,"reason":"never"}`, "admin delete /x"},
		{self, `{resourceAttributes: {verb: patch}}`, `"status":{"allowed":false,"evaluationError":"broken"}`, ""},
		{self, `{}`, `spec: Invalid value: null: exactly one of nonResourceAttributes or resourceAttributes must be specified`, ""},
		{self, `{resourceAttributes: {verb: list, resource: pods, fieldSelector: {rawSelector: 'a=b,c!=d'}, labelSelector: {requirements: [{key: k, operator: In, values: [v]}]}}}`,
			`"status":{"allowed":false}`, "admin list pods a=b c!=d k in (v)"},
		{self, `{resourceAttributes: {verb: list, resource: pods, fieldSelector: {requirements: [{key: a, operator: In, values: [b]}, {key: c, operator: Exists}]}}}`,
			`"evaluationError":"spec.resourceAttributes.fieldSelector partially ignored due to parse error"`, "admin list pods a=b"},
		{self, `{resourceAttributes: {verb: list, resource: pods, labelSelector: {rawSelector: 'a in'}}}`,
			`"evaluationError":"spec.resourceAttributes.labelSelector ignored due to parse error"`, "admin list pods"},
		{self, `{resourceAttributes: {verb: list, resource: pods, labelSelector: {}}}`, `requirements or rawSelector is required`, ""},
		{other, `{user: jane, resourceAttributes: {verb: get, resource: pods}}`, `"status":{"allowed":false,"reason":"because"}`, "jane get pods"},
		{other, `{resourceAttributes: {verb: get, resource: pods}}`, `at least one of user or group must be specified`, ""},
		{local, `{user: jane, resourceAttributes: {verb: get, resource: pods, namespace: shop}}`, `"metadata":{"namespace":"shop"}`, "jane get pods"},
		{local, `{user: jane, resourceAttributes: {verb: get, resource: pods}}`, `must match metadata.namespace`, ""},
		{local, `{user: jane, nonResourceAttributes: {verb: get, path: /x}}`, `disallowed on this kind of request`, ""},
		{"namespaces/closed/localsubjectaccessreviews", `{user: jane, resourceAttributes: {verb: get, namespace: closed}}`, `Forbidden`, ""},
		{"localsubjectaccessreviews", `{user: jane}`, `NotFound`, ""},
		{rules, `{namespace: shop}`, `"status":{"resourceRules":[{"verbs":["get"],"apiGroups":[""],"resources":["shop"],"resourceNames":["admin"]}],` +
			`"nonResourceRules":[{"verbs":["get"],"nonResourceURLs":["/x"]}],"incomplete":true,"evaluationError":"one is missing"}`, ""},
		{rules, `{}`, `no namespace on request`, ""},
	} {
		t.Run(tt.path+tt.spec, func(t *testing.T) {
			asked = authz.Attributes{}
			w := ask(h, "POST", "/apis/authorization.k8s.io/v1/"+tt.path, "spec: "+tt.spec, "Content-Type: application/yaml")
			require.Contains(t, strings.ReplaceAll(w.Body.String(), `\"`, `"`), tt.want)
			if tt.asked != "" {
				text := fmt.Sprint(asked.User.Name, " ", asked.Verb, " ", asked.Resource, asked.Path)
				for _, r := range asked.Fields {
					text += fmt.Sprint(" ", r.Field, r.Operator, r.Value)
				}
				for _, r := range asked.Labels {
					text += " " + r.String()
				}
				require.Equal(t, tt.asked, text)
			}
		})
	}
	require.Contains(t, ask(h, "POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", `{}`).Body.String(), `"username":"admin"`)
}

func TestReviewsDoNotParseLongStrings(t *testing.T) {
	var asked authz.Attributes
	h := handler(t, &fake{}, func(c *wire.Config) { c.Authorizer = telling{&asked} })
	longest := strings.Repeat("a=b,", 16_383) + "a=bc"
	for _, name := range []string{"labelSelector", "fieldSelector"} {
		review := func(selector string) string {
			body := fmt.Sprintf(`{"spec":{"resourceAttributes":{%q:{"rawSelector":%q}}}}`, name, selector)
			return ask(h, "POST", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", body).Body.String()
		}
		review(longest)
		require.Equal(t, 16_384, len(asked.Labels)+len(asked.Fields))
		require.True(t, strings.Contains(review(longest+"d"), name+" ignored due to parse error"))
		require.Zero(t, len(asked.Labels)+len(asked.Fields))
	}
	w := ask(h, "POST", "/apis/authentication.k8s.io/v1/tokenreviews", `{"spec":{"token":"`+strings.Repeat("a", 256<<10+1)+`"}}`)
	require.True(t, strings.Contains(w.Body.String(), "the token has 262145 bytes"), "%.300s", w.Body)
}

func TestReviewsReportFewErrors(t *testing.T) {
	body := `{"spec":{"resourceAttributes":{"labelSelector":{"requirements":[` + strings.Repeat("{},", 100) + `{}]}}}}`
	w := ask(handler(t, &fake{}), "POST", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", body)
	require.Equal(t, 64, strings.Count(w.Body.String(), `"field":`))
}

// TestPathsHaveOneReading puts paths together from pieces that readers of paths disagree about. Each is refused before anybody is asked, or
// what the authorizer is asked about is what is then written.
func TestPathsHaveOneReading(t *testing.T) {
	var asked []authz.Attributes
	f := &fake{}
	h := handler(t, f, func(c *wire.Config) {
		c.Authorizer = authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			asked = append(asked, a)
			return authz.Decision{Allowed: true}, nil
		})
	})
	pieces := []string{"a", ".", "..", "", "%2e%2e", "%2E", "a%2fb", "a%2Fpods", "%61", "a%00", "a%252fb", "a%5cb", "a;b", "status", "watch", "namespaces"}
	written, refused := 0, 0
	for _, namespace := range pieces {
		for _, name := range pieces {
			for _, sub := range []string{"", "/status", "/%73tatus", "/..", "/%2e%2e/b"} {
				path := "/api/v1/namespaces/" + namespace + "/pods/" + name + sub
				asked = nil
				f.mu.Lock()
				f.last = nil
				f.mu.Unlock()
				w := ask(h, "PATCH", path, `{}`, "Content-Type: application/merge-patch+json")
				req := f.request()
				if req == nil {
					refused++
					require.GreaterOrEqual(t, w.Code, 400, path)
					continue
				}
				written++
				require.Len(t, asked, 1, path)
				a := asked[0]
				require.Equal(t, []string{string(req.Verb), req.Kind.Plural, req.Namespace, req.Name, req.Subresource}, []string{a.Verb, a.Resource, a.Namespace, a.Name, a.Subresource}, path)
				for _, part := range []string{req.Namespace, req.Name} {
					require.NotContains(t, part, "/", path)
					require.NotContains(t, []string{"", ".", ".."}, part, path)
				}
			}
		}
	}
	require.Greater(t, written, 50)
	require.Greater(t, refused, 500)
}

func TestANameMayHaveABackslash(t *testing.T) {
	for escaped, want := range map[string]string{"corp%5Calice": `corp\alice`, "a%5C..%5Cb": "", "..%5Cb": ""} {
		f := &fake{}
		w := ask(handler(t, f), "PATCH", "/api/v1/namespaces/a/pods/"+escaped, `{}`, "Content-Type: application/merge-patch+json")
		if want == "" {
			require.Equal(t, 400, w.Code, escaped)
			continue
		}
		require.NotNil(t, f.request(), w.Body)
		require.Equal(t, want, f.request().Name)
	}
}
