package e2e_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/store"
)

// TestStoredVersionMoves lets the next release of an application store its kind in another version.
func TestStoredVersionMoves(t *testing.T) {
	type oldSpec struct {
		Count string `json:"count"`
	}
	type newSpec struct {
		Count int `json:"count"`
	}
	type status struct{}
	type older = kind.Object[oldSpec, status]
	type newer = kind.Object[newSpec, status]
	v1 := kind.Must(kind.Define[oldSpec, status]("example.com/v1", "Squad"))
	v2 := kind.Must(kind.Define[newSpec, status]("example.com/v2", "Squad"))

	cfg := keelson.Config{DataDir: t.TempDir(), Kinds: []*kind.Kind{v1.Kind()}}
	cluster, stop := startStoppable(t, cfg)
	made := v1.New()
	made.Namespace, made.Name, made.Spec.Count = "default", "a", "xxx"
	_, err := client.For(cluster.Client(), v1).Create(t.Context(), made)
	require.NoError(t, err)
	stop()

	further := v1.Version(kind.Conversions(v2,
		func(o *older) (*newer, error) {
			return &newer{ObjectMeta: o.ObjectMeta, Spec: newSpec{len(o.Spec.Count)}}, nil
		},
		func(n *newer) (*older, error) {
			return &older{ObjectMeta: n.ObjectMeta, Spec: oldSpec{"xxxxxxxx"[:n.Spec.Count]}}, nil
		}))
	cfg.Kinds = []*kind.Kind{v2.Kind(), further.Kind()}
	cluster = start(t, cfg)
	n, err := client.For(cluster.Client(), v2).Get(t.Context(), "default", "a")
	require.NoError(t, err)
	require.Equal(t, 3, n.Spec.Count)
	o, err := client.For(cluster.Client(), further).Get(t.Context(), "default", "a")
	require.NoError(t, err)
	require.Equal(t, "xxx", o.Spec.Count)
}

// TestConversionInTrouble has a conversion that fails for some objects, and a controller of a kind that is not served. The rest of the
// cluster is unaffected.
func TestConversionInTrouble(t *testing.T) {
	type none struct{}
	type squad = kind.Object[none, none]
	v1 := kind.Must(kind.Define[none, none]("example.com/v1", "Squad"))
	v2 := kind.Must(kind.Define[none, none]("example.com/v2", "Squad"))
	strays := kind.Must(kind.Define[none, none]("example.com/v1", "Stray"))

	cfg := keelson.Config{DataDir: t.TempDir(), Kinds: []*kind.Kind{v1.Kind()}}
	cluster, stop := startStoppable(t, cfg)
	for _, name := range []string{"error", "nil", "panic", "forgetful"} {
		made := v1.New()
		made.Namespace, made.Name, made.Labels, made.Finalizers = "default", name, map[string]string{"a": "b"}, []string{"example.com/held"}
		_, err := client.For(cluster.Client(), v1).Create(t.Context(), made)
		require.NoError(t, err)
	}
	stop()

	further := v1.Version(kind.Conversions(v2,
		func(o *squad) (*squad, error) {
			switch o.Name {
			case "error":
				return nil, errors.New("no way")
			case "nil":
				return nil, nil
			case "panic":
				panic("no way")
			}
			return &squad{ObjectMeta: metav1.ObjectMeta{Namespace: o.Namespace, Name: o.Name, UID: o.UID}}, nil
		},
		func(n *squad) (*squad, error) { return &squad{ObjectMeta: n.ObjectMeta}, nil }))
	cfg.Kinds = []*kind.Kind{v2.Kind(), further.Kind()}
	cfg.Controllers = []func(*controller.Manager) error{func(m *controller.Manager) error {
		_, err := controller.New(m, "strays", controller.ReconcilerFunc(func(context.Context, controller.Key) (controller.Result, error) {
			return controller.Result{}, nil
		}), controller.Config{}, controller.For(strays))
		return err
	}}
	cluster = start(t, cfg)
	squads := client.For(cluster.Client(), v2)
	for name, why := range map[string]string{"error": "no way", "nil": "default/nil became nil: want an object or an error", "panic": "panic: no way"} {
		_, err := squads.Get(t.Context(), "default", name)
		require.ErrorContains(t, err, why)
	}
	kept, err := squads.Get(t.Context(), "default", "forgetful")
	require.NoError(t, err)
	require.Equal(t, map[string]string{"a": "b"}, kept.Labels)
	require.Equal(t, []string{"example.com/held"}, kept.Finalizers)
	require.False(t, kept.CreationTimestamp.IsZero())

	_, err = client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), []byte(`
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: web, namespace: default}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: a, image: a}]}}`))
	require.NoError(t, err)
	pods, err := client.For(cluster.Client(), kind.Pod).Watch(t.Context(), client.InNamespace("default"))
	require.NoError(t, err)
	defer func() { require.NoError(t, pods.Close()) }()
	first, err := pods.Next(t.Context())
	require.NoError(t, err)
	require.Equal(t, client.Added, first.Type)
}

// TestImportedInAFormerVersion reads objects that a Kubernetes cluster may have stored as protobuf, in a version that is not the stored one
// here.
func TestImportedInAFormerVersion(t *testing.T) {
	cluster := start(t, keelson.Config{})
	require.NoError(t, cluster.Ready(t.Context()))
	st, err := cluster.Store(t.Context())
	require.NoError(t, err)
	v1, ok := cluster.Kinds().ByKind(autoscalingv1.SchemeGroupVersion.WithKind("HorizontalPodAutoscaler"))
	require.True(t, ok)
	data, err := v1.EncodeProtobuf(&autoscalingv1.HorizontalPodAutoscaler{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "a"},
		Spec:       autoscalingv1.HorizontalPodAutoscalerSpec{MaxReplicas: 3, TargetCPUUtilizationPercentage: new(int32(70))},
	})
	require.NoError(t, err)
	_, err = st.Put(t.Context(), store.PutRequest{Key: []byte("/registry/horizontalpodautoscalers/default/a"), Value: data})
	require.NoError(t, err)
	v2, ok := cluster.Kinds().ByKind(autoscalingv2.SchemeGroupVersion.WithKind("HorizontalPodAutoscaler"))
	require.True(t, ok)
	got, err := client.For(cluster.Client(), kind.Untyped(v2)).Get(t.Context(), "default", "a")
	require.NoError(t, err)
	require.Equal(t, int32(70), *got.(*autoscalingv2.HorizontalPodAutoscaler).Spec.Metrics[0].Resource.Target.AverageUtilization)
}

// TestStartsWithDamagedObjects corrupts the objects that the control plane itself needs when it starts.
func TestStartsWithDamagedObjects(t *testing.T) {
	cfg := keelson.Config{DataDir: t.TempDir(), Listen: "127.0.0.1:0"}
	cluster, stop := startStoppable(t, cfg)
	require.NoError(t, cluster.Ready(t.Context()))
	st, err := cluster.Store(t.Context())
	require.NoError(t, err)
	for _, key := range []string{"clusterrolebindings/cluster-admin", "services/specs/default/kubernetes", "configmaps/kube-system/extension-apiserver-authentication", "namespaces/default"} {
		_, err := st.Put(t.Context(), store.PutRequest{Key: []byte("/registry/" + key), Value: []byte("{")})
		require.NoError(t, err)
	}
	stop()

	cluster = start(t, cfg)
	require.NoError(t, cluster.Ready(t.Context()))
	binding, err := client.For(cluster.Client(), kind.ClusterRoleBinding).Get(t.Context(), "", "cluster-admin")
	require.NoError(t, err)
	require.Equal(t, []rbacv1.Subject{{Kind: "Group", APIGroup: "rbac.authorization.k8s.io", Name: "system:masters"}}, binding.Subjects)
	_, err = client.For(cluster.Client(), kind.Service).Get(t.Context(), "default", "kubernetes")
	require.NoError(t, err)
}
