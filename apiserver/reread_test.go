package apiserver_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

type (
	voyageSpec struct {
		Start  metav1.Time       `json:"start"`
		Leg    time.Time         `json:"leg"`
		Stops  []string          `json:"stops,omitempty"`
		Crew   []string          `json:"crew"`
		Notes  map[string]any    `json:"notes,omitempty"`
		Labels map[string]string `json:"labels,omitempty"`
		Plan   func()            `json:"-"`
		Fuel   resource.Quantity `json:"fuel"`
		length int
	}
	voyageStatus struct {
		Seen *metav1.MicroTime `json:"seen,omitempty"`
	}
)

// TestReadAsStored checks that the writer of an object reads the same object as a server that loads it from the store.
func TestReadAsStored(t *testing.T) {
	voyages := kind.Must(kind.Define[voyageSpec, voyageStatus]("ships.example.com/v1", "Voyage"))
	things, err := kind.Dynamic(kind.Kind{Group: "ships.example.com", Version: "v1", Name: "Thing", Namespaced: true})
	require.NoError(t, err)
	more := func(cfg *apiserver.Config) {
		cfg.Kinds = append(cfg.Kinds, voyages.Kind(), things.Kind(), kind.Deployment.Kind(), kind.Lease.Kind(), kind.ControllerRevision.Kind())
	}
	s, c := start(t, more)
	meta := metav1.ObjectMeta{Namespace: "default", Name: "a", Labels: map[string]string{}}
	at := time.Date(2026, 1, 2, 3, 4, 5, 123456789, time.FixedZone("", 3600))
	micro := metav1.NewMicroTime(at)
	objects := map[*kind.Kind]kind.Instance{
		voyages.Kind(): &kind.Object[voyageSpec, voyageStatus]{ObjectMeta: meta, Spec: voyageSpec{
			Start: metav1.NewTime(at), Leg: at, Stops: []string{}, Crew: []string{}, Notes: map[string]any{"ports": []string{"a"}, "n": 1},
			Labels: map[string]string{}, Plan: func() {}, Fuel: *resource.NewMilliQuantity(1000, resource.DecimalSI), length: 1,
		}},
		things.Kind(): &unstructured.Unstructured{Object: map[string]any{
			"metadata": map[string]any{"namespace": "default", "name": "a", "labels": map[string]string{"a": "b"}},
			"spec":     map[string]any{"ports": []string{"a"}, "n": 1, "whole": 2.0, "part": 2.5, "list": []any{3.0, map[string]any{"x": 4.0}}, "at": metav1.NewTime(at)},
		}},
		kind.Deployment.Kind(): &appsv1.Deployment{ObjectMeta: meta, Spec: appsv1.DeploymentSpec{Template: corev1.PodTemplateSpec{Spec: corev1.PodSpec{
			Containers: []corev1.Container{{Name: "a", Args: []string{}, Resources: corev1.ResourceRequirements{
				Requests: corev1.ResourceList{"cpu": *resource.NewMilliQuantity(1000, resource.DecimalSI), "memory": resource.MustParse("1024Mi")}}}},
			NodeSelector: map[string]string{},
		}}}},
		kind.Lease.Kind():              &coordinationv1.Lease{ObjectMeta: meta, Spec: coordinationv1.LeaseSpec{RenewTime: &micro}},
		kind.ControllerRevision.Kind(): &appsv1.ControllerRevision{ObjectMeta: meta, Data: runtime.RawExtension{Object: &corev1.ConfigMap{Data: map[string]string{"a": "b"}}}},
	}
	made := map[*kind.Kind]kind.Instance{}
	for k, obj := range objects {
		made[k], err = client.For(c, kind.Untyped(k)).Create(t.Context(), obj)
		require.NoError(t, err, k)
	}
	_, again := startOn(t, s.Store(), more)
	for k, obj := range made {
		written, err := client.For(c, kind.Untyped(k)).Get(t.Context(), "default", "a")
		require.NoError(t, err, k)
		read, err := client.For(again, kind.Untyped(k)).Get(t.Context(), "default", "a")
		require.NoError(t, err, k)
		require.Equal(t, read, written, k)
		require.Equal(t, read, obj, "%s: what create answers", k)
		same := k.Copy(objects[k])
		same.SetResourceVersion(read.GetResourceVersion())
		same, err = client.For(c, kind.Untyped(k)).Update(t.Context(), same)
		require.NoError(t, err, k)
		require.Equal(t, read.GetResourceVersion(), same.GetResourceVersion(), "%s: the same again is no change", k)
	}
}
