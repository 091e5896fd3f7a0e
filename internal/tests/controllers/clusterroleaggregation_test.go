package controllers_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	rbacv1 "k8s.io/api/rbac/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/clusterroleaggregation"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

const roles = `
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: all}
aggregationRule: {clusterRoleSelectors: [{matchLabels: {to: all}}, {matchExpressions: [{key: to, operator: In, values: [some, all]}]}]}
rules: [{apiGroups: [''], resources: [mine], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: some, labels: {to: all}}
aggregationRule: {clusterRoleSelectors: [{matchLabels: {to: some}}]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: b, labels: {to: some}}
rules: [{apiGroups: [''], resources: [b], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: a, labels: {to: all}}
rules: [{apiGroups: [''], resources: [a], verbs: [get]}, {apiGroups: [''], resources: [b], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: other}
rules: [{apiGroups: [''], resources: [other], verbs: [get]}]
`

func TestClusterRoleAggregation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		require.NoError(t, clusterroleaggregation.New(cp.Manager, clusterroleaggregation.Config{}))
		conflicts := cp.Faults.Inject(controllertest.Fault{Verb: client.Patch, Kind: kind.ClusterRole.Kind(), Count: 2, LoseReply: true})
		cp.Start()
		resources := func(name string) string {
			cp.Idle()
			var out []string
			for _, r := range controllertest.Get(cp, kind.ClusterRole, "", name).Rules {
				out = append(out, r.Resources...)
			}
			return strings.Join(out, " ")
		}
		cp.Apply(roles)
		require.Equal(t, "b", resources("some"))
		require.Equal(t, "a b", resources("all"), "by name, each rule once, and what it had itself is gone")
		require.Positive(t, conflicts.Hits())

		controllertest.Mutate(cp, kind.ClusterRole, "", "some", func(r *rbacv1.ClusterRole) { r.Finalizers = []string{"example.com/hold"} })
		controllertest.Delete(cp, kind.ClusterRole, "", "some") // it is still in force, so it has to stay current
		controllertest.Mutate(cp, kind.ClusterRole, "", "other", func(r *rbacv1.ClusterRole) { r.Labels = map[string]string{"to": "some"} })
		require.Equal(t, "b other", resources("some"))
		require.Equal(t, "a b other", resources("all"), "through another one")
		controllertest.Delete(cp, kind.ClusterRole, "", "a")
		require.Equal(t, "b other", resources("all"))
		controllertest.Mutate(cp, kind.ClusterRole, "", "all", func(r *rbacv1.ClusterRole) { r.AggregationRule = nil })
		controllertest.Delete(cp, kind.ClusterRole, "", "b")
		require.Equal(t, "b other", resources("all"), "it is made of nothing any more")
	})
}
