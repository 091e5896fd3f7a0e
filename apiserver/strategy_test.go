package apiserver_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestRulesOfKindsHoldWithoutPackageBuiltin(t *testing.T) {
	_, c := start(t, func(cfg *apiserver.Config) {
		cfg.Kinds = []*kind.Kind{
			kind.Namespace.Kind(), kind.IPAddress.Kind(), kind.PriorityClass.Kind(), kind.ClusterRole.Kind(),
			kind.Node.With(kind.Strategy{Status: true}).Kind(),
		}
	})
	ctx, named := t.Context(), metav1.ObjectMeta{Name: "a"}

	node, err := client.For(c, kind.Node).Create(ctx, &corev1.Node{ObjectMeta: named, Status: corev1.NodeStatus{Phase: corev1.NodeRunning}})
	require.NoError(t, err)
	require.Equal(t, corev1.NodeRunning, node.Status.Phase)

	generated := metav1.ObjectMeta{GenerateName: "10.0.0.1"}
	address, err := client.For(c, kind.IPAddress).Create(ctx, &networkingv1.IPAddress{ObjectMeta: generated})
	require.NoError(t, err)
	require.Equal(t, "10.0.0.1", address.Name)

	_, err = client.For(c, kind.ClusterRole).Create(ctx, &rbacv1.ClusterRole{ObjectMeta: metav1.ObjectMeta{Name: "system:a"}})
	require.NoError(t, err)

	classes := client.For(c, kind.PriorityClass)
	_, err = classes.Create(ctx, &schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: "system-node-critical"}})
	require.NoError(t, err)
	err = classes.Delete(ctx, "", "system-node-critical")
	require.True(t, apierrors.IsForbidden(err), err)

	namespaces := client.For(c, kind.Namespace)
	_, err = namespaces.Create(ctx, &corev1.Namespace{ObjectMeta: named})
	require.NoError(t, err)
	require.NoError(t, namespaces.Delete(ctx, "", "a"))
	deleted, err := namespaces.Get(ctx, "", "a")
	require.NoError(t, err)
	require.Equal(t, corev1.NamespaceTerminating, deleted.Status.Phase)
}
