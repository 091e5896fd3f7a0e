package controlplane_test

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestMemberTokensOverHTTPS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, f := t.Context(), newFleet(t)
		var events strings.Builder
		f.adjust = func(host string, cfg *controlplane.Config) {
			if host == first {
				cfg.Audit = &audit.Config{Writer: &events}
				cfg.Tokens = map[string]authn.User{"secret": {Name: "robot"}}
			}
		}
		a := f.start(first, controlplane.JoinConfig{})
		admin, err := a.Kubeconfig(ctx)
		require.NoError(t, err)
		robot := https.Kubeconfig{Server: admin.Server, CAData: admin.CAData, Token: "secret"}
		const tokens = "/keelson/v1/member-tokens"
		call := func(want int, method, path, body string) string {
			t.Helper()
			code, body := f.call(robot, method, path, body)
			require.Equal(t, want, code, body)
			return body
		}
		call(403, "GET", tokens, "")
		call(403, "POST", tokens, `{"ttl":"1h"}`)
		_, err = client.For(a.Client(), kind.ClusterRoleBinding).Create(ctx, &rbacv1.ClusterRoleBinding{
			ObjectMeta: metav1.ObjectMeta{Name: "robot"}, RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: "cluster-admin"},
			Subjects: []rbacv1.Subject{{Kind: "User", Name: "robot"}},
		})
		require.NoError(t, err)

		type token struct{ ID, Token, CAHash string }
		create := func() (created token) {
			require.NoError(t, json.Unmarshal([]byte(call(200, "POST", tokens, `{"ttl":"1h"}`)), &created))
			return created
		}
		valid := func(tk token) bool {
			expires, err := a.MemberTokenExpiry(ctx, tk.Token)
			require.NoError(t, err)
			return !expires.IsZero()
		}
		for _, bad := range []string{"", "{}", `{"ttl":"-1h"}`, `{"ttl":60}`, `{"ttl":"1h","uses":1}`} {
			call(400, "POST", tokens, bad)
		}
		one, two := create(), create()
		list := call(200, "GET", tokens, "")
		require.Contains(t, list, `{"id":"`+one.ID+`","expires":"2000-01-01T01:`)
		require.NotContains(t, list, one.Token)
		call(404, "DELETE", tokens+"/"+one.ID[:4], "")
		call(404, "DELETE", tokens+"/", "")
		call(405, "PUT", tokens, "")
		call(200, "DELETE", tokens+"/"+one.ID, "")
		require.False(t, valid(one))
		require.NoError(t, f.start("b", controlplane.JoinConfig{Servers: []string{a.URL()}, CAHash: two.CAHash, Token: two.Token}).ready())
		call(200, "DELETE", tokens, "")
		require.JSONEq(t, `{"items":[]}`, call(200, "GET", tokens, ""))

		three := create()
		_, err = a.KubeconfigFor(ctx, authn.User{Name: "somebody"})
		require.NoError(t, err)
		call(200, "POST", "/keelson/v1/revoke", `{"user":"somebody"}`)
		for _, step := range []string{"trust", "issue", "retire"} {
			require.True(t, valid(three), step)
			call(200, "POST", "/keelson/v1/ca", `{"step":"`+step+`"}`)
			time.Sleep(time.Second)
		}
		require.False(t, valid(three))

		require.NoError(t, a.stop())
		require.Regexp(t, `"verb":"delete".*"username":"robot".*"keelson.dev/token":"`+one.ID, events.String())
		require.Contains(t, events.String(), `"keelson.dev/step":"retire"`)
		require.NotContains(t, events.String(), one.Token)
	})
}
