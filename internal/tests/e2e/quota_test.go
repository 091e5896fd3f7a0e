package e2e_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// A tenant fills the quota with idle ReplicaSets and then scales them, which takes no space. Their controller reports why that fails.
func TestStatusesLeaveTheAdministratorsReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const quota = 2 << 20
		cluster, err := keelson.New(keelson.Config{StorageQuota: quota})
		require.NoError(t, err)
		ctx, stop := context.WithCancel(t.Context())
		stopped := make(chan error, 1)
		go func() { stopped <- cluster.Run(ctx) }()
		defer func() {
			stop()
			require.NoError(t, <-stopped)
		}()
		require.NoError(t, cluster.Ready(ctx))
		meta := func(name string) metav1.ObjectMeta { return metav1.ObjectMeta{Namespace: "default", Name: name} }
		_, err = client.For(cluster.Client(), kind.RoleBinding).Create(ctx, &rbacv1.RoleBinding{
			ObjectMeta: meta("tenant"),
			RoleRef:    rbacv1.RoleRef{Kind: "ClusterRole", Name: "edit"}, Subjects: []rbacv1.Subject{{Kind: "User", Name: "tenant"}},
		})
		require.NoError(t, err)
		time.Sleep(time.Second)

		tenant := client.For(cluster.ClientFor(authn.User{Name: "tenant"}), kind.ReplicaSet)
		var names []string
		for err == nil && len(names) < 1000 {
			name := fmt.Sprint("idle", len(names))
			if _, err = tenant.Create(ctx, &appsv1.ReplicaSet{ObjectMeta: meta(name), Spec: idleReplicaSet()}); err == nil {
				names = append(names, name)
			}
			synctest.Wait()
		}
		require.ErrorContains(t, err, "storage quota exceeded")
		for _, name := range names {
			_, err = tenant.Mutate(ctx, "default", name, func(set *appsv1.ReplicaSet) error {
				set.Spec.Replicas = new(int32(1))
				return nil
			})
			require.NoError(t, err)
		}
		time.Sleep(time.Second)

		_, err = client.For(cluster.Client(), kind.ConfigMap).Create(ctx, &corev1.ConfigMap{
			ObjectMeta: meta("admin"), Data: map[string]string{"a": strings.Repeat("x", quota/40)}, // most of a sixteenth, stored and decoded
		})
		require.NoError(t, err)
	})
}

func idleReplicaSet() appsv1.ReplicaSetSpec {
	labels := map[string]string{"app": "a"}
	return appsv1.ReplicaSetSpec{
		Replicas: new(int32(0)), Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{
			ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "i"}}},
		},
	}
}
