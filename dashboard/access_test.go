package dashboard_test

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	authenticationv1 "k8s.io/api/authentication/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/dashboard"
)

func TestLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{Without: keelson.Controllers, AllowAnonymous: true})
		stranger := &tab{t: t, ui: f.ui}
		require.Contains(t, stranger.source("?kind=namespaces", http.StatusUnauthorized), `type="password"`)
		for _, token := range []string{"", "wrong-token", "admin-token\r\nImpersonate-User: x", strings.Repeat("long", 1<<16)} {
			w := stranger.post("?", url.Values{"token": {token}})
			require.Equal(t, http.StatusUnauthorized, w.Code)
			require.Empty(t, w.Header().Get("Set-Cookie"))
			require.NotContains(t, w.Body.String(), "-token")
		}

		w := stranger.post("?kind=pods", url.Values{"token": {" admin-token\n"}})
		require.Equal(t, "?kind=pods", w.Header().Get("Location"))
		require.Regexp(t, `^keelson-session-\w+=[A-Z2-7]{26}; HttpOnly; SameSite=Lax$`, w.Header().Get("Set-Cookie"))

		r := httptest.NewRequest(http.MethodPost, "https://example.com/?", strings.NewReader("token=admin-token"))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header.Set("Sec-Fetch-Site", "cross-site")
		require.Equal(t, http.StatusForbidden, stranger.send(r).Code)
		r.Header.Set("Sec-Fetch-Site", "same-origin")
		require.Contains(t, stranger.send(r).Header().Get("Set-Cookie"), "Secure")

		r = httptest.NewRequest(http.MethodGet, "/?kind=namespaces", nil)
		r.Header.Set("Authorization", "Bearer admin-token")
		require.Contains(t, stranger.send(r).Body.String(), "kube-system")

		ann := logIn(t, f.ui, "admin-token")
		require.Equal(t, http.StatusMethodNotAllowed, ann.send(httptest.NewRequest(http.MethodDelete, "/?kind=namespaces&object=default", nil)).Code)
		ann.post("?", url.Values{"logout": {"true"}})
		require.Contains(t, ann.source("?", http.StatusUnauthorized), "Your session has ended")

		ann = logIn(t, f.ui, "admin-token")
		first := logIn(t, f.ui, "bob-token")
		advance(time.Second)
		for range 32 {
			logIn(t, f.ui, "bob-token")
		}
		first.source("?", http.StatusUnauthorized)
		ann.source("?", http.StatusOK)
		advance(12 * time.Hour)
		ann.source("?", http.StatusUnauthorized)
	})
}

// accountToken creates a ServiceAccount, and returns a token that lasts ten minutes.
func (f *fixture) accountToken(name string) string {
	f.apply(`{apiVersion: v1, kind: ServiceAccount, metadata: {name: ` + name + `, namespace: default}}`)
	r := httptest.NewRequest(http.MethodPost, "/api/v1/namespaces/default/serviceaccounts/"+name+"/token", strings.NewReader(`{"spec":{"expirationSeconds":600}}`))
	r.Header = http.Header{"Authorization": {"Bearer admin-token"}, "Content-Type": {"application/json"}}
	w := httptest.NewRecorder()
	f.ServeHTTP(w, r)
	var response authenticationv1.TokenRequest
	require.NoError(f.t, json.Unmarshal(w.Body.Bytes(), &response), w.Body)
	return response.Status.Token
}

func TestLoginNeedsAListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, err := keelson.New(keelson.Config{Without: keelson.Controllers})
		require.NoError(t, err)
		run(t, cluster)
		w := (&tab{ui: dashboard.New(cluster)}).post("?", url.Values{"token": {"admin-token"}})
		require.Equal(t, http.StatusServiceUnavailable, w.Code)
		require.Contains(t, w.Body.String(), "does not listen")
	})
}

func TestRevokedAndExpiredTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{Without: keelson.Controllers})
		revoked, expiring := logIn(t, f.ui, f.accountToken("revoked")), logIn(t, f.ui, f.accountToken("expiring"))
		require.Equal(t, "?ns=default", (&tab{ui: f.ui}).post("?", url.Values{"token": {f.accountToken("limited")}}).Header().Get("Location"))
		revoked.source("?", http.StatusOK)
		_, err := f.Client().Do(t.Context(), &client.Request{Verb: client.Delete, Kind: kind.ServiceAccount.Kind(), Namespace: "default", Name: "revoked"})
		require.NoError(t, err)
		advance(15 * time.Second)
		require.Contains(t, revoked.source("?", http.StatusUnauthorized), "expired or was revoked")
		expiring.source("?", http.StatusOK)
		advance(12 * time.Minute)
		require.Contains(t, expiring.source("?", http.StatusUnauthorized), "expired or was revoked")
	})
}

func TestPermissions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		f.apply(smallNode + "---\n" + largeDeployment)
		advance(5 * time.Second)
		ann, bob := logIn(t, f.ui, "admin-token"), logIn(t, f.ui, "bob-token")
		name := ann.names("?kind=pods")[0]
		replicaSet := name[:strings.LastIndex(name, "-")]
		pod, deployment := "?kind=pods&object=default/"+name, "?kind=deployments.apps&object=default/web"
		for _, query := range []string{"?kind=pods", "?kind=pods&ns=default", pod, pod + "&tab=YAML", pod + "&tab=History", pod + "&tab=Logs", pod + "&tab=Owners"} {
			require.Contains(t, bob.source(query, http.StatusForbidden), "You do not have permission")
		}
		overview := bob.source("?", http.StatusOK)
		for _, private := range []string{"web-", ">small<", "kube-system", `class="card tile"`} {
			require.Contains(t, ann.source("?", http.StatusOK), private)
			require.NotContains(t, overview, private)
		}

		f.grant(`{apiGroups: [apps], resources: [deployments], verbs: [get, list, explain]}`)
		require.Contains(t, bob.text("?ns=default"), "Deployments 1")
		require.Contains(t, ann.text(deployment), "ReplicaSet "+replicaSet)
		require.NotContains(t, bob.text(deployment), name)
		require.NotContains(t, bob.text(deployment+"&tab=Owners"), replicaSet)
		require.Contains(t, bob.text(deployment+"&tab=Owners"), "Dependents may be missing")
		bob.source(deployment+"&tab=History", http.StatusForbidden)
		bob.source(deployment+"&tab=Events", http.StatusForbidden)

		f.grant(`{apiGroups: [""], resources: [pods], verbs: [get]}`)
		require.Contains(t, bob.text(pod), "you need the verb explain on pods")
		require.NotContains(t, bob.text(pod), "Why it is")
		require.NotContains(t, bob.text(pod+"&tab=Owners"), "Deployment")
		bob.source(pod+"&tab=Logs", http.StatusForbidden)
		f.grant(`{apiGroups: [""], resources: [pods], verbs: [get, explain]}`)
		require.Contains(t, bob.text(pod), "Why it is not scheduled")
		require.NotContains(t, bob.text(pod), "small", "bob cannot list nodes")
	})
}

func TestSecretValuesAreHidden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{Without: keelson.Controllers})
		f.apply(`{apiVersion: v1, kind: Secret, stringData: {password: swordfish, same: swordtail}, metadata: {name: db, namespace: default, annotations: {
  kubectl.kubernetes.io/last-applied-configuration: '{"stringData":{"password":"swordfish"}}', example.com/original: swordfish}}}
---
{apiVersion: apps/v1, kind: ControllerRevision, metadata: {name: db, namespace: default, annotations: {kubectl.kubernetes.io/last-applied-configuration: swordfish}},
 revision: 1, data: {items: [{apiVersion: v1, kind: Secret, stringData: {password: swordfish}}]}}`)
		f.apply(`{apiVersion: v1, kind: Secret, stringData: {password: swordplay, added: swordsman}, metadata: {name: db, namespace: default, annotations: {
  kubectl.kubernetes.io/last-applied-configuration: '{"stringData":{"password":"swordplay"}}'}}}`)
		ann := logIn(t, f.ui, "admin-token")
		for _, resource := range []string{"secrets", "controllerrevisions.apps"} {
			for _, rest := range []string{"&wide=true", "&object=default/db", "&object=default/db&tab=YAML", "&object=default/db&tab=History", "&object=default/db&tab=Owners"} {
				page := strings.ReplaceAll(ann.source("?kind="+resource+rest, http.StatusOK), "password", "")
				require.NotContains(t, page, "sword")
				require.NotContains(t, page, base64.StdEncoding.EncodeToString([]byte("swo")))
			}
			require.Equal(t, []string{"db"}, ann.names("?kind="+resource+"&q=db"))
			require.Empty(t, ann.names("?kind="+resource+"&q=swordp"))
			require.Empty(t, ann.names("?kind="+resource+"&q=c3dv"))
		}
		history := ann.text("?kind=secrets&object=default/db&tab=History")
		require.Contains(t, history, "data.added (hidden) data.password (hidden) (hidden, change 1)")
		require.NotContains(t, history, "data.same")
	})
}

func TestBadInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{Without: keelson.Controllers})
		f.apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: markup, namespace: default, annotations: {note: "<img src=x>"}}, data: {a: "</pre><img src=x>"}}`)
		f.apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: markup, namespace: default}, data: {a: "<img src=x>"}}`, client.ManagedBy("<img src=x>"))
		f.apply(`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: "<img src=x>?a#b"}}`)
		var methods []string
		f.intercept.Store(new(func(_ http.ResponseWriter, r *http.Request) bool {
			if r.Method != http.MethodGet && !strings.Contains(r.URL.Path, "/selfsubject") {
				methods = append(methods, r.Method)
			}
			return false
		}))
		ann := logIn(t, f.ui, "admin-token")
		markup := url.QueryEscape(`"><img src=x>`)
		for query, code := range map[string]int{
			"?kind=configmaps&object=default/markup":                                                    200,
			"?kind=configmaps&object=default/markup&tab=YAML":                                           200,
			"?kind=configmaps&object=default/markup&tab=History":                                        200,
			"?kind=clusterroles.rbac.authorization.k8s.io&object=" + url.QueryEscape("<img src=x>?a#b"): 200,
			"?kind=configmaps&page=99999999999999999999&q=" + markup:                                    200,
			"?kind=configmaps&sort=" + markup:                                                           400,
			"?kind=configmaps&object=default/markup&tab=" + markup:                                      400,
			"?kind=" + markup: 404,
		} {
			page := ann.source(query, code)
			require.NotContains(t, page, "<img src=x", query)
			require.Contains(t, page, "&lt;img src=x", query)
		}
		for _, query := range []string{"object=default/markup/history", "object=markup", "object=../markup", "object=default/..", "object=default/a%252fb", "ns=a/secrets"} {
			ann.source("?kind=configmaps&"+query, http.StatusBadRequest)
		}
		require.Contains(t, ann.source("?kind=configmaps&object=default/missing", http.StatusNotFound), "Not found")
		ann.source("?asset=../templates/list.html", http.StatusNotFound)
		require.Empty(t, methods, "the dashboard only reads")

		policy := ann.send(httptest.NewRequest(http.MethodGet, "/", nil)).Header().Get("Content-Security-Policy")
		require.Contains(t, policy, "default-src 'none'")
		require.NotContains(t, policy, "unsafe")
	})
}
