package dashboard_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
)

func TestSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		f.apply(largeDeployment + `
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: web, namespace: default, labels: {app: web}}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: web-old, namespace: default, labels: {app: old}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: web-key, namespace: default}, stringData: {a: swordfish}}`)
		advance(5 * time.Second)
		ann := logIn(t, f.ui, "admin-token")
		for query, want := range map[string][]string{
			"name:WEB":      {"web", "web-old"},
			`name:"web"`:    {"web"},
			`name:"web-`:    {"web-old"},
			"web app!=web":  {"web-old"},
			"app==web":      {"web"},
			"namespace:def": {"web", "web-old"},
		} {
			require.Equal(t, want, ann.names("?kind=configmaps&q=web+"+url.QueryEscape(query)), query)
		}
		require.Contains(t, ann.text("?kind=configmaps&q=colour:red"), "You can search these columns: name: , data: , age:")
		require.Contains(t, ann.source("?kind=configmaps&q=is:broken", http.StatusBadRequest), "want is:healthy or is:unhealthy")

		all := ann.text("?view=search&q=web")
		for _, want := range []string{"ConfigMap web-old default", "Secret web-key default", "Deployment web default", "Pod web-"} {
			require.Contains(t, all, want)
		}
		require.Contains(t, ann.text("?view=search&q=swordfish"), "Nothing matches")
		require.NotContains(t, ann.text("?view=search&q=is:unhealthy"), "ConfigMap")
		require.NotContains(t, ann.text("?view=search&ns=kube-public&q=web-"), "web-old")

		f.grant(`{apiGroups: [""], resources: [configmaps], verbs: [list]}`)
		bob := logIn(t, f.ui, "bob-token")
		require.Equal(t, []string{"web", "web-old"}, bob.names("?view=search&ns=default&q=web"))
		require.Contains(t, bob.text("?view=search&q=web"), "Matches may be missing")
	})
}

func TestSidebar(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		for i := range 15 {
			f.apply(crd(fmt.Sprintf("g%d.example.com", i%3), fmt.Sprintf("Thing%d", i)))
		}
		advance(5 * time.Second)
		sidebar := func(b *tab, query string) string {
			before, _, _ := strings.Cut(b.source(query, http.StatusOK), "</nav>")
			return before
		}
		all := sidebar(logIn(t, f.ui, "admin-token"), "?kind=thing4s.g1.example.com")
		require.Less(t, strings.Index(all, ">Pods<"), strings.Index(all, "<details"))
		require.Len(t, links(all, `<details data-key="([^"]*)"`), 3)
		require.Equal(t, []string{"g1.example.com"}, links(all, `<details data-key="([^"]*)" open`))

		f.grant(`{apiGroups: ["", g0.example.com], resources: [pods, thing0s], verbs: [list]}`)
		own := sidebar(logIn(t, f.ui, "bob-token"), "?ns=default")
		require.Equal(t, []string{"Thing0s", "Pods"}, links(own, `href="\?kind=[^>]*>([^<]*)`))
	})
}

func TestServiceAccountSeesItsNamespace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		token := f.accountToken("viewer")
		f.apply(largeDeployment + `
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: viewer, namespace: default},
 roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view},
 subjects: [{kind: ServiceAccount, name: viewer, namespace: default}]}`)
		advance(5 * time.Second)
		require.Contains(t, logIn(t, f.ui, token).text("?"), "Deployments 1 0 healthy")
	})
}
