package managertest_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

const operatorRoles = `
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: manager}
rules:
- {apiGroups: [""], resources: [pods], verbs: [get]}
- {apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: manager, namespace: system}
rules: [{apiGroups: [""], resources: [configmaps], verbs: [list]}]
`

func TestRBAC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := managertest.New(t, managertest.Config{RBAC: []string{tempFile(t, operatorRoles)}})
		ctx, operator := t.Context(), dynamic.NewForConfigOrDie(cp.REST)

		_, err := secretsOf(operator).List(ctx, metav1.ListOptions{})
		require.ErrorContains(t, err, `+kubebuilder:rbac:groups="",resources=secrets,verbs=list`)
		_, err = secretsOf(dynamic.NewForConfigOrDie(cp.Test)).List(ctx, metav1.ListOptions{})
		require.NoError(t, err)

		configMaps := operator.Resource(corev1.SchemeGroupVersion.WithResource("configmaps"))
		_, err = configMaps.Namespace("default").List(ctx, metav1.ListOptions{})
		require.NoError(t, err)
		_, err = configMaps.List(ctx, metav1.ListOptions{})
		require.ErrorContains(t, err, "forbidden")

		for verb, held := range map[string]bool{"get": true, "delete": false} {
			role := &unstructured.Unstructured{Object: map[string]any{
				"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": map[string]any{"name": verb},
				"rules": []any{map[string]any{"apiGroups": []any{""}, "resources": []any{"pods"}, "verbs": []any{verb}}},
			}}
			_, err = operator.Resource(rbacv1.SchemeGroupVersion.WithResource("clusterroles")).Create(ctx, role, metav1.CreateOptions{})
			require.Equal(t, held, err == nil, "granting %s: %v", verb, err)
		}

		denied := make(chan error, 1)
		cp.Deploy(managertest.Controllers(controller.ManagerConfig{}, func(m *controller.Manager) error {
			_, err := client.For(m.Client(), kind.Secret).Get(context.Background(), "default", "a")
			denied <- err
			return nil
		}))
		require.ErrorContains(t, <-denied, "forbidden")
	})
}
