package audit_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1beta1 "k8s.io/api/networking/v1beta1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const configMaps = "/api/v1/namespaces/default/configmaps"

// everything records all requests in full, and returns the events of completed requests and started watches.
func everything(t *testing.T, use func(s *apiserver.Server), change ...func(*apiserver.Config)) []audit.Event {
	p := &audit.Policy{Rules: []audit.Rule{{Level: audit.LevelRequestResponse}}, OmitStages: []audit.Stage{audit.StageRequestReceived}}
	return served(t, audit.Config{Policy: p}, use, append(change, func(c *apiserver.Config) {
		c.Authorizer = authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			allowed := a.User.Name != "quiet" || a.Verb == "impersonate"
			return authz.Decision{Allowed: allowed, Reason: a.User.Name + " " + a.Verb}, nil
		})
	})...)
}

// respond sends a request with pairs of header names and values, and returns the body of the response.
func respond(s http.Handler, token, method, path, body string, header ...string) string {
	r := httptest.NewRequest(method, "http://api"+path, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+token)
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w.Body.String()
}

func TestDecision(t *testing.T) {
	events := everything(t, func(s *apiserver.Server) {
		respond(s, "a", "POST", configMaps, `{"metadata":{"name":"m"}}`)
		respond(s, "a", "GET", configMaps+"/m", "")
		respond(s, "a", "GET", configMaps, "")
		respond(s, "a", "GET", configMaps+"?limit=many", "")
		respond(s, "a", "GET", configMaps+"?watch=1&timeoutSeconds=1", "")
		respond(s, "q", "GET", configMaps, "")
	})
	var got []string
	for _, e := range events {
		got = append(got, e.Annotations["authorization.k8s.io/decision"]+": "+e.Annotations["authorization.k8s.io/reason"])
	}
	require.Equal(t, []string{
		"allow: system:admin create", "allow: system:admin get", "allow: system:admin list", "allow: system:admin list",
		"allow: system:admin watch", "allow: system:admin watch", "forbid: quiet list",
	}, got)
}

func TestBodies(t *testing.T) {
	var responses []string
	events := everything(t, func(s *apiserver.Server) {
		for _, r := range [][4]string{
			{"a", "POST", "", `{"metadata":{"name":"m"}}`},
			{"a", "POST", "", `{"metadata":{"name":"n"}}`},
			{"a", "POST", "", `{"metadata":{"name":"m"}}`},
			{"a", "DELETE", "/m", `{"propagationPolicy":"Sideways"}`},
			{"q", "DELETE", "/m"},
			{"a", "GET", "?limit=1"},
			{"a", "DELETE", "/m", `{"propagationPolicy":"Background"}`},
			{"a", "DELETE", "/m?gracePeriodSeconds=0"},
			{"bad", "GET", "/m"},
		} {
			responses = append(responses, respond(s, r[0], r[1], configMaps+r[2], r[3]))
		}
	})
	require.Len(t, events, len(responses))
	for i, code := range map[int]int32{2: 409, 3: 422, 4: 403, 6: 200, 7: 404, 8: 401} {
		require.Equal(t, code, events[i].ResponseStatus.Code)
		require.JSONEq(t, responses[i], string(events[i].ResponseObject))
	}
	require.Contains(t, string(events[3].RequestObject), "Sideways")
	require.JSONEq(t, `{"kind":"DeleteOptions","apiVersion":"meta.k8s.io/__internal","propagationPolicy":"Background"}`, string(events[6].RequestObject))
	require.Nil(t, events[7].RequestObject)

	var sent, logged corev1.ConfigMapList
	require.NoError(t, json.Unmarshal([]byte(responses[5]), &sent))
	require.NoError(t, json.Unmarshal(events[5].ResponseObject, &logged))
	require.NotEmpty(t, logged.ResourceVersion)
	require.Equal(t, sent.ListMeta, logged.ListMeta)
}

func TestImpersonationConstraint(t *testing.T) {
	events := everything(t, func(s *apiserver.Server) {
		respond(s, "a", "GET", configMaps, "", "Impersonate-User", "jane")
		respond(s, "a", "GET", configMaps, "", "Impersonate-User", "system:node:n")
		respond(s, "q", "GET", configMaps, "", "Impersonate-User", "jane")
	})
	require.Equal(t, &audit.AuthenticationMetadata{ImpersonationConstraint: "impersonate:user-info"}, events[0].AuthenticationMetadata)
	require.Equal(t, &audit.AuthenticationMetadata{ImpersonationConstraint: "impersonate:arbitrary-node"}, events[1].AuthenticationMetadata)
	require.Equal(t, "jane", events[2].ImpersonatedUser.Username)
	require.Nil(t, events[2].AuthenticationMetadata)
}

func TestIssuedCredentialID(t *testing.T) {
	const accounts = "/api/v1/namespaces/default/serviceaccounts"
	events := everything(t, func(s *apiserver.Server) {
		respond(s, "a", "POST", accounts, `{"metadata":{"name":"robot"}}`)
		var issued authenticationv1.TokenRequest
		require.NoError(t, json.Unmarshal([]byte(respond(s, "a", "POST", accounts+"/robot/token", `{}`)), &issued))
		respond(s, issued.Status.Token, "GET", configMaps, "")
	}, func(c *apiserver.Config) {
		k := *kind.ServiceAccount.Kind()
		k.Subresources = []string{"token"}
		c.Kinds = append(c.Kinds, &k)
	})
	require.Equal(t, authenticationv1.ExtraValue{events[1].Annotations["authentication.kubernetes.io/issued-credential-id"]},
		events[2].User.Extra["authentication.kubernetes.io/credential-id"])
}

func TestDeprecatedAPIs(t *testing.T) {
	const classes, things = "/apis/example.com/v1beta1/classes", "/apis/example.com/v1/things"
	series := regexp.MustCompile(`(?m)^apiserver_requested_deprecated_apis.*`)
	events := everything(t, func(s *apiserver.Server) {
		respond(s, "q", "GET", classes, "")
		respond(s, "a", "GET", configMaps, "")
		require.Empty(t, series.FindAllString(respond(s, "a", "GET", "/metrics", ""), -1))
		respond(s, "a", "GET", classes, "")
		respond(s, "a", "GET", things+"/missing", "")
		respond(s, "a", "GET", things+"/missing/chosen", "")
		require.Equal(t, []string{
			`apiserver_requested_deprecated_apis{group="example.com",removed_release="",resource="things",subresource="",version="v1"} 1`,
			`apiserver_requested_deprecated_apis{group="example.com",removed_release="1.22",resource="classes",subresource="",version="v1beta1"} 1`,
		}, series.FindAllString(respond(s, "a", "GET", "/metrics", ""), -1))
	}, func(c *apiserver.Config) {
		for _, k := range []*kind.Kind{
			{Version: "v1beta1", Name: "Class", Plural: "classes", New: func() kind.Instance { return &networkingv1beta1.IngressClass{} }},
			{Version: "v1", Name: "Thing", Plural: "things", New: func() kind.Instance { return &corev1.PodTemplate{} }},
		} {
			k.Group, k.Deprecation = "example.com", "use another version"
			require.NoError(t, k.Complete())
			c.Kinds = append(c.Kinds, k)
		}
	})
	var got []string
	for _, e := range events[:5] {
		got = append(got, e.Annotations["k8s.io/deprecated"]+" "+e.Annotations["k8s.io/removed-release"])
	}
	require.Equal(t, []string{" ", " ", " ", "true 1.22", "true "}, got)
}
