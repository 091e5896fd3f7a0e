package wire_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

// only allows a user some permissions, each written as "verb group/resource/subresource namespace/name", and others everything.
func only(user authn.User, permissions []string) func(*wire.Config) {
	return func(c *wire.Config) {
		c.Authenticator = authn.Func(func(*http.Request) (authn.User, bool, error) { return user, true, nil })
		c.Authorizer = authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			asked := a.Verb + " " + a.Group + "/" + a.Resource + "/" + a.Subresource + " " + a.Namespace + "/" + a.Name
			return authz.Decision{Allowed: a.User.Name != user.Name || slices.Contains(permissions, asked)}, nil
		})
	}
}

const impersonatedPath = "/api/v1/namespaces/a/configmaps/x"

func agentOnN1() authn.User {
	return authn.User{Name: authn.ServiceAccount("ns", "agent"), Extra: map[string][]string{authn.ExtraNodeName: {"n1"}}}
}

func TestImpersonationNeedsEachPermission(t *testing.T) {
	const account, everybody = "User: system:serviceaccount:ns:robot", authn.GroupAuthenticated
	accountGroups := []string{"system:serviceaccounts", "system:serviceaccounts:ns", everybody}
	for _, tt := range []struct{ headers, needs, groups []string }{
		{[]string{"User: jane"}, []string{"impersonate /users/ /jane"}, []string{everybody}},
		{[]string{account}, []string{"impersonate /serviceaccounts/ ns/robot"}, accountGroups},
		{[]string{"User: system:serviceaccount:ns"}, []string{"impersonate /users/ /system:serviceaccount:ns"}, []string{everybody}},
		{[]string{"User: system:serviceaccount:a:b:c"}, []string{"impersonate /users/ /system:serviceaccount:a:b:c"}, []string{everybody}},
		{[]string{"User: system:anonymous"}, []string{"impersonate /users/ /system:anonymous"}, []string{authn.GroupUnauthenticated}},
		{[]string{"User: system:node:n1"}, []string{"impersonate /users/ /system:node:n1"}, []string{everybody}},
		{
			[]string{"User: jane", "Group: g", "Uid: 1", "Extra-Example.com%2Fteam: blue"},
			[]string{
				"impersonate /users/ /jane", "impersonate /groups/ /g", "impersonate authentication.k8s.io/uids/ /1",
				"impersonate authentication.k8s.io/userextras/example.com/team /blue",
			},
			[]string{"g", everybody},
		},
		{
			[]string{"User: jane", "Group: g", "Extra-Example.com%2Fteam: blue"},
			[]string{
				"impersonate-on:user-info:get /configmaps/ a/x", "impersonate:user-info authentication.k8s.io/users/ /jane",
				"impersonate:user-info authentication.k8s.io/groups/ /g", "impersonate:user-info authentication.k8s.io/userextras/example.com/team /blue",
			},
			[]string{"g", everybody},
		},
		{
			[]string{account},
			[]string{"impersonate-on:serviceaccount:get /configmaps/ a/x", "impersonate:serviceaccount authentication.k8s.io/serviceaccounts/ ns/robot"},
			accountGroups,
		},
		{
			[]string{"User: system:node:n2"},
			[]string{"impersonate-on:arbitrary-node:get /configmaps/ a/x", "impersonate:arbitrary-node authentication.k8s.io/nodes/ /n2"},
			[]string{authn.GroupNodes, everybody},
		},
		{
			[]string{"User: system:node:n1"},
			[]string{"impersonate-on:associated-node:get /configmaps/ a/x", "impersonate:associated-node authentication.k8s.io/nodes/ /*"},
			[]string{authn.GroupNodes, everybody},
		},
	} {
		var headers []string
		for _, h := range tt.headers {
			headers = append(headers, "Impersonate-"+h)
		}
		f := &fake{}
		w := ask(handler(t, f, only(agentOnN1(), tt.needs)), "GET", impersonatedPath, "", headers...)
		require.Equal(t, http.StatusOK, w.Code, w.Body)
		require.Equal(t, strings.TrimPrefix(tt.headers[0], "User: "), f.user.Name)
		require.Equal(t, tt.groups, f.user.Groups)
		if len(headers) > 2 {
			require.Equal(t, map[string][]string{"example.com/team": {"blue"}}, f.user.Extra)
		}
		for i, lacking := range tt.needs {
			h := handler(t, &fake{}, only(agentOnN1(), slices.Delete(slices.Clone(tt.needs), i, i+1)))
			require.Equal(t, http.StatusForbidden, ask(h, "GET", impersonatedPath, "", headers...).Code, lacking)
		}
	}
}

func TestConstrainedImpersonationHasLimits(t *testing.T) {
	h := handler(t, &fake{}, func(c *wire.Config) {
		only(agentOnN1(), nil)(c)
		c.Authorizer = authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			return authz.Decision{Allowed: a.Verb != "impersonate" && !strings.Contains(a.Verb, "arbitrary-node")}, nil
		})
	})
	const jane = "Impersonate-User: jane"
	require.Equal(t, http.StatusOK, ask(h, "GET", impersonatedPath, "", jane).Code)
	for _, headers := range [][]string{
		{jane, "Impersonate-Group: system:masters"},
		{jane, "Impersonate-Extra-Team: blue"},
		{jane, wellknown.FenceHeader + ": any"},
		{"Impersonate-User: system:serviceaccount:ns:robot", "Impersonate-Group: g"},
		{"Impersonate-User: system:node:n1", "Impersonate-Uid: 1"},
		{"Impersonate-User: system:node:n2"},
	} {
		require.Equal(t, http.StatusForbidden, ask(h, "GET", impersonatedPath, "", headers...).Code, headers)
	}
	require.Equal(t, http.StatusForbidden, ask(h, "GET", impersonatedPath+"?explain", "", jane).Code)
	require.Equal(t, http.StatusForbidden, ask(h, "POST", wellknown.TransactionPath, "{}", jane).Code)
}

func TestConstrainedImpersonationCanBeTurnedOff(t *testing.T) {
	constrained := []string{"impersonate-on:user-info:get /configmaps/ a/x", "impersonate:user-info authentication.k8s.io/users/ /jane"}
	for _, tt := range []struct {
		on          bool
		permissions []string
		code        int
	}{
		{true, constrained, http.StatusOK},
		{false, constrained, http.StatusForbidden},
		{false, []string{"impersonate /users/ /jane"}, http.StatusOK},
	} {
		h := handler(t, &fake{}, func(c *wire.Config) {
			only(agentOnN1(), tt.permissions)(c)
			c.FeatureGates = map[string]bool{"ConstrainedImpersonation": tt.on}
		})
		require.Equal(t, tt.code, ask(h, "GET", impersonatedPath, "", "Impersonate-User: jane").Code, "%+v", tt)
	}
}

func TestStreamsOverGETNeedBothVerbs(t *testing.T) {
	const get, create = "get /pods/exec a/p", "create /pods/exec a/p"
	for _, tt := range []struct {
		method      string
		permissions []string
		allowed     bool
	}{{"GET", []string{get}, false}, {"GET", []string{create}, false}, {"GET", []string{get, create}, true}, {"POST", []string{create}, true}} {
		w := ask(handler(t, &fake{}, only(agentOnN1(), tt.permissions)), tt.method, "/api/v1/namespaces/a/pods/p/exec?command=ls&stdout=1", "")
		require.Equal(t, tt.allowed, w.Code != http.StatusForbidden, "%+v: %s", tt, w.Body)
	}
}
