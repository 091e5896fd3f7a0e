package e2e_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const manifestWorkload = `{apiVersion: apps/v1, kind: %s, metadata: {name: web}, spec: {%s replicas: 0, selector: {matchLabels: {app: web}},
 template: {metadata: {labels: {app: web}}, spec: {containers: [{name: main, image: any, env: [%s]}]}}}}
`

func TestManifestLeavesTheDefaultStrategy(t *testing.T) {
	manifest := func(deployment, statefulSet string) string {
		return fmt.Sprintf(manifestWorkload+"---\n"+manifestWorkload, "Deployment", deployment, "", "StatefulSet", statefulSet, "")
	}
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		whileReady(t, keelson.Config{DataDir: dir, Manifest: manifest("", "")}, func(*keelson.Cluster) {})
		changed := manifest("strategy: {type: Recreate},", "updateStrategy: {type: OnDelete},")
		for range 2 {
			whileReady(t, keelson.Config{DataDir: dir, Manifest: changed}, func(c *keelson.Cluster) {
				require.NoError(t, c.Health())
				d, err := client.For(c.Client(), kind.Deployment).Get(t.Context(), "default", "web")
				require.NoError(t, err)
				require.Equal(t, appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}, d.Spec.Strategy)
				s, err := client.For(c.Client(), kind.StatefulSet).Get(t.Context(), "default", "web")
				require.NoError(t, err)
				require.Equal(t, appsv1.StatefulSetUpdateStrategy{Type: appsv1.OnDeleteStatefulSetStrategyType}, s.Spec.UpdateStrategy)
			})
		}
	})
}

func TestManifestAcceptsOverriddenVariables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		overridden := fmt.Sprintf(manifestWorkload, "Deployment", "", "{name: A, value: a}, {name: B, value: b}, {name: A, value: c}")
		want := []corev1.EnvVar{{Name: "B", Value: "b"}, {Name: "A", Value: "c"}}
		requireEnv := func(c *keelson.Cluster) {
			d, err := client.For(c.Client(), kind.Deployment).Get(t.Context(), "default", "web")
			require.NoError(t, err)
			require.Equal(t, want, d.Spec.Template.Spec.Containers[0].Env)
		}
		whileReady(t, keelson.Config{DataDir: dir, Manifest: overridden}, requireEnv)

		extended := fmt.Sprintf(manifestWorkload, "Deployment", "", `{name: A, value: a}, {name: A, value: "$(A):d"}`)
		whileReady(t, keelson.Config{DataDir: dir, Manifest: extended}, func(c *keelson.Cluster) {
			require.ErrorContains(t, c.Health(), "duplicate entries", "dropping the first would change the value")
			requireEnv(c)
		})
	})
}

// An exported role has the rules that it had collected then, which may have been revoked since.
func TestManifestDoesNotGrantTheRulesOfAnAggregatedRole(t *testing.T) {
	const exported = `{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: readers},
 aggregationRule: {clusterRoleSelectors: [{matchLabels: {reads: "true"}}]}, rules: [{apiGroups: [""], resources: [secrets], verbs: [list]}]}`
	synctest.Test(t, func(t *testing.T) {
		whileReady(t, keelson.Config{Manifest: exported, Without: keelson.Controllers}, func(c *keelson.Cluster) {
			role, err := client.For(c.Client(), kind.ClusterRole).Get(t.Context(), "", "readers")
			require.NoError(t, err)
			require.NotNil(t, role.AggregationRule)
			require.Empty(t, role.Rules)
		})
	})
}
